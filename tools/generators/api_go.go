// Prints the exported names of the Go library as JSON, in the form that api_pages.py describes. It runs in the library's folder.
package main

import (
	"encoding/json"
	"go/ast"
	"go/doc"
	"go/doc/comment"
	"go/format"
	"go/parser"
	"go/token"
	"log"
	"os"
	"path/filepath"
	"strings"
)

const module = "hillock.invalid/hillock"

type entry struct {
	Heading string   `json:"heading,omitempty"`
	Names   []string `json:"names,omitempty"`
	Code    string   `json:"code,omitempty"`
	Text    string   `json:"text,omitempty"`
	Parts   []entry  `json:"parts,omitempty"`
}

// reader makes the entries of one package.
type reader struct {
	files *token.FileSet
	pkg   *doc.Package
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func readPackage(folder string) reader {
	paths, err := filepath.Glob(filepath.Join(folder, "*.go"))
	check(err)

	files := token.NewFileSet()
	var parsed []*ast.File
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(files, path, nil, parser.ParseComments)
		check(err)
		parsed = append(parsed, file)
	}

	pkg, err := doc.NewFromFiles(files, parsed, filepath.Join(module, folder))
	check(err)
	return reader{files, pkg}
}

// qualified returns a name as the page has it. Those of the main package have no prefix.
func qualified(importPath string, parts ...string) string {
	if importPath != module {
		parts = append([]string{filepath.Base(importPath)}, parts...)
	}
	return strings.Join(strings.Fields(strings.Join(parts, " ")), ".")
}

func (r reader) linkTarget(link *comment.DocLink) string {
	importPath := link.ImportPath
	if importPath == "" {
		importPath = r.pkg.ImportPath
	}
	if !strings.HasPrefix(importPath, module) {
		return link.DefaultURL("https://pkg.go.dev")
	}
	return "name:" + qualified(importPath, link.Recv, link.Name)
}

func (r reader) markdown(text string) string {
	printer := r.pkg.Printer()
	printer.DocLinkURL = r.linkTarget
	printer.HeadingID = func(*comment.Heading) string { return "" } // GitHub would show the id as text
	return string(printer.Markdown(r.pkg.Parser().Parse(text)))
}

func (r reader) code(declaration ast.Decl) string {
	var text strings.Builder
	check(format.Node(&text, r.files, declaration))
	return text.String()
}

func (r reader) values(groups ...[]*doc.Value) (entries []entry) {
	for _, group := range groups {
		for _, value := range group {
			var names []string
			for _, name := range value.Names {
				names = append(names, qualified(r.pkg.ImportPath, name))
			}
			entries = append(entries, entry{Names: names, Code: r.code(value.Decl), Text: r.markdown(value.Doc)})
		}
	}
	return entries
}

func (r reader) functions(receiver string, functions []*doc.Func) (entries []entry) {
	for _, function := range functions {
		name := qualified(r.pkg.ImportPath, receiver, function.Name)
		entries = append(entries, entry{Heading: name, Code: r.code(function.Decl), Text: r.markdown(function.Doc)})
	}
	return entries
}

// types gives each type its constants, the functions that return it, and its methods, as `go doc` does.
func (r reader) types() (entries []entry) {
	for _, one := range r.pkg.Types {
		parts := r.values(one.Consts, one.Vars)
		parts = append(parts, r.functions("", one.Funcs)...)
		parts = append(parts, r.functions(one.Name, one.Methods)...)

		name := qualified(r.pkg.ImportPath, one.Name)
		entries = append(entries, entry{Heading: name, Code: r.code(one.Decl), Text: r.markdown(one.Doc), Parts: parts})
	}
	return entries
}

func main() {
	library, testKit := readPackage("."), readPackage("hillocktest")

	kitParts := testKit.values(testKit.pkg.Consts, testKit.pkg.Vars)
	kitParts = append(kitParts, testKit.functions("", testKit.pkg.Funcs)...)
	kitParts = append(kitParts, testKit.types()...)

	check(json.NewEncoder(os.Stdout).Encode([]entry{
		{Heading: "Overview", Text: library.markdown(library.pkg.Doc)},
		{Heading: "Constants and variables", Parts: library.values(library.pkg.Consts, library.pkg.Vars)},
		{Heading: "Functions", Parts: library.functions("", library.pkg.Funcs)},
		{Heading: "Types", Parts: library.types()},
		{Heading: "hillocktest", Text: testKit.markdown(testKit.pkg.Doc), Parts: kitParts},
	}))
}
