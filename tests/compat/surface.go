// Prints the public API of Go packages, one fact to a line. Each argument is IMPORT_PATH=EXPORT_FILE, from `go list -export`.
package main

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"log"
	"os"
	"regexp"
	"strings"
)

// A caller does not depend on the names of parameters and results.
var parameterName = regexp.MustCompile(`(\(|, )[a-z_]\w* `)

func describe(t types.Type) string {
	return parameterName.ReplaceAllString(types.TypeString(t, (*types.Package).Name), "$1")
}

func printType(name string, named *types.Named) {
	fmt.Printf("%s: type %s\n", name, describe(named))
	if fields, isStruct := named.Underlying().(*types.Struct); isStruct {
		for i := 0; i < fields.NumFields(); i++ {
			if field := fields.Field(i); field.Exported() {
				fmt.Printf("%s.%s: field %s\n", name, field.Name(), describe(field.Type()))
			}
		}
	} else {
		fmt.Printf("%s: is %s\n", name, describe(named.Underlying()))
	}

	for i := 0; i < named.NumMethods(); i++ {
		if method := named.Method(i); method.Exported() {
			receiver := method.Type().(*types.Signature).Recv().Type()
			fmt.Printf("%s.%s: (%s) %s\n", name, method.Name(), describe(receiver), describe(method.Type()))
		}
	}
}

func printObject(name string, object types.Object) {
	named, isNamed := object.Type().(*types.Named)
	if _, isType := object.(*types.TypeName); isType && isNamed {
		printType(name, named)
	} else if constant, isConstant := object.(*types.Const); isConstant && object.Name() != "Version" {
		fmt.Printf("%s: %s = %s\n", name, describe(object.Type()), constant.Val())
	} else {
		fmt.Printf("%s: %s\n", name, describe(object.Type()))
	}
}

func main() {
	for _, argument := range os.Args[1:] {
		path, file, _ := strings.Cut(argument, "=")
		open := func(string) (io.ReadCloser, error) { return os.Open(file) }
		imported, err := importer.ForCompiler(token.NewFileSet(), "gc", open).Import(path)
		if err != nil {
			log.Fatal(err)
		}

		for _, name := range imported.Scope().Names() {
			if object := imported.Scope().Lookup(name); object.Exported() {
				printObject(imported.Name()+"."+name, object)
			}
		}
	}
}
