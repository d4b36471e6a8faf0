// Prints the exports of the TypeScript library as JSON, in the form that api_pages.py describes. It runs in the library's folder.
import { createRequire } from "node:module";
import { resolve } from "node:path";

const ts = createRequire(resolve("package.json"))("typescript");
const printer = ts.createPrinter({ removeComments: true });

/** A program of the declaration files that users get. They have the inferred types, and nothing that is marked as internal. */
function declarationsOf(modules) {
  const { options } = ts.parseJsonConfigFileContent(ts.readConfigFile("tsconfig.json", ts.sys.readFile).config, ts.sys, resolve());
  const sources = ts.createProgram(modules.map((name) => resolve(`src/${name}.ts`)), { ...options, noCheck: true, incremental: false });
  const files = new Map();
  const { emitSkipped } = sources.emit(undefined, (path, text) => files.set(path, text), undefined, true);
  if (emitSkipped) throw new Error("the compiler has made no declarations; `npm run typecheck` shows why");

  // Only the library's own names are looked up from here on, so the types of JavaScript and Node.js are left out.
  const lookup = { module: options.module, target: options.target, noLib: true, types: [] };
  const host = { ...ts.createCompilerHost(lookup), directoryExists: () => true, fileExists: (path) => files.has(path) };
  host.getSourceFile = (path, version) => ts.createSourceFile(path, files.get(path), version, true);
  return ts.createProgram(modules.map((name) => resolve(options.outDir, `src/${name}.d.ts`)), lookup, host);
}

const program = declarationsOf(["index", "testing"]);
const checker = program.getTypeChecker();
const unaliased = (symbol) => (symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol);
const sortKey = ({ name }) => `${name.toLowerCase()} ${name}`;
const byName = (a, b) => (sortKey(a) < sortKey(b) ? -1 : 1); // localeCompare would depend on the machine

function exportsOf(path) {
  return checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(path))).map(unaliased).sort(byName);
}

const [library, testKit] = program.getRootFileNames().map(exportsOf);
const exported = new Set([...library, ...testKit]);

/** The symbol that a type or a base class names, if the library declares it and does not export it. */
function hiddenSymbolAt(name) {
  const found = checker.getSymbolAtLocation(name);
  const symbol = found && unaliased(found);
  const isTopLevel = symbol?.declarations?.some((node) => ts.isSourceFile(node.parent ?? node));
  return isTopLevel && !exported.has(symbol) ? symbol : undefined;
}

const hiddenBases = (node) => (node.heritageClauses ?? []).flatMap((clause) => clause.types)
  .map((base) => hiddenSymbolAt(base.expression)).filter(Boolean);

/** Users cannot name a base that is not exported, so its members are listed as those of the subclass. */
function membersOf(node) {
  const isPublic = (member) => !(ts.getCombinedModifierFlags(member) & ts.ModifierFlags.NonPublicAccessibilityModifier) &&
    !(member.name && ts.isPrivateIdentifier(member.name));
  const inherited = hiddenBases(node).flatMap((base) => membersOf(base.declarations[0]));
  return [...inherited, ...(node.members ?? []).filter(isPublic)];
}

function markdown(parts = []) {
  const text = (part) => (ts.isJSDocLinkLike(part) ? `[${part.name.getText()}](name:${part.name.getText()})` : part.text);
  return typeof parts === "string" ? parts : parts.map(text).join("");
}

function textOf(node) {
  const comment = ts.getJSDocCommentsAndTags(node).findLast(ts.isJSDoc);
  const parameters = (comment?.tags ?? []).filter(ts.isJSDocParameterTag);
  return [markdown(comment?.comment), ...parameters.map((tag) => `\`${tag.name.getText()}\`: ${markdown(tag.comment)}`)].join("\n\n");
}

function codeOf(node, print = (one) => printer.printNode(ts.EmitHint.Unspecified, one, one.getSourceFile())) {
  return print(node).replace(/^(export )?(declare )?/, "").replace(/;$/, "");
}

function propertyItem(member) {
  const text = textOf(member).trim().replaceAll("\n", "\n  ");
  return `- \`${codeOf(member).replace(/\s+/g, " ")}\`${text && `: ${text}`}`;
}

/** Overloads share a heading. */
function withoutRepeatedHeadings(entries) {
  return entries.map((entry, index) => (entry.heading === entries[index - 1]?.heading ? { ...entry, heading: undefined } : entry));
}

function classEntry(name, node) {
  const members = membersOf(node);
  const methods = members.filter((member) => ts.isMethodDeclaration(member) || ts.isMethodSignature(member));
  const constructors = members.filter(ts.isConstructorDeclaration);
  const properties = members.filter((member) => !methods.includes(member) && !constructors.includes(member));

  const parts = [
    ...constructors.map((member) => ({ heading: `new ${name}`, code: codeOf(member), text: textOf(member) })),
    ...methods.map((member) => ({ heading: `${name}.${member.name.getText()}`, code: codeOf(member), text: textOf(member) })),
  ];
  const header = (one) => one.getSourceFile().text.slice(one.getStart(), one.members.pos - "{".length).trim();
  const text = [textOf(node), properties.map(propertyItem).join("\n")].join("\n\n");
  return { heading: name, code: codeOf(node, header), text, parts: withoutRepeatedHeadings(parts) };
}

function entriesOf(symbols) {
  return withoutRepeatedHeadings(symbols.flatMap(({ name, declarations }) => declarations.map((node) => {
    if (node.members) return classEntry(name, node);

    // The comments of a type's members are part of its description, so it is shown as it is written.
    const statement = ts.isVariableDeclaration(node) ? node.parent.parent : node;
    return { heading: name, code: codeOf(statement, (one) => one.getText()), text: textOf(node) };
  })));
}

function section(heading, flags) {
  return { heading, parts: entriesOf(library.filter((symbol) => symbol.flags & flags)) };
}

console.log(JSON.stringify([
  section("Classes", ts.SymbolFlags.Class),
  section("Functions", ts.SymbolFlags.Function),
  section("Constants", ts.SymbolFlags.Variable),
  section("Interfaces", ts.SymbolFlags.Interface),
  section("Types", ts.SymbolFlags.TypeAlias),
  { heading: "hillock/testing", parts: entriesOf(testKit) },
]));
