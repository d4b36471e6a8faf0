// surface.mjs PROGRAM.ts...: compiles the programs in strict mode, and prints the public API of the hillock package, one fact to a line.
// It runs in a project that has the packages hillock and typescript. The facts are small, so that an addition keeps all of them true.

import { writeFileSync } from "node:fs";
import ts from "typescript";

const MODULES = ["hillock", "hillock/testing"];
writeFileSync("modules.ts", MODULES.map((name) => `import {} from "${name}";\n`).join(""));
const program = ts.createProgram(["modules.ts", ...process.argv.slice(2)], {
  strict: true, skipLibCheck: true, module: ts.ModuleKind.NodeNext, target: ts.ScriptTarget.ES2022,
  lib: ["lib.es2022.d.ts"], types: ["node"],
});
const errors = ts.getPreEmitDiagnostics(program);
if (errors.length) {
  console.error(ts.formatDiagnostics(errors, ts.createCompilerHost({})));
  process.exit(1);
}
program.emit();

const checker = program.getTypeChecker();
const describe = (type) => checker.typeToString(type, undefined, ts.TypeFormatFlags.NoTruncation);
const isOwn = (symbol) => symbol.declarations?.some((one) => one.getSourceFile().fileName.includes("/build/src/"));
const isPublic = (node) => !node || !(ts.getCombinedModifierFlags(node) & ts.ModifierFlags.NonPublicAccessibilityModifier);

// The compiler orders a union by when it first saw each member, so each member is a fact of its own.
function printType(subject, type) {
  for (const member of type.isUnion() ? type.types : [type]) console.log(`${subject}: ${describe(member)}`);
}

function printSignatures(subject, signatures) {
  signatures.filter((one) => isPublic(one.declaration)).forEach((signature, overload) => {
    const name = overload ? `${subject} overload ${overload}` : subject;
    console.log(`${name}: needs ${signature.minArgumentCount} arguments`);
    signature.parameters.forEach((one, place) => printType(`${name} parameter ${place}`, checker.getTypeOfSymbol(one)));
    printType(`${name} returns`, signature.getReturnType());
  });
}

function printValue(subject, type) {
  const signatures = checker.getNonNullableType(type).getCallSignatures();
  if (signatures.length) printSignatures(subject, signatures);
  else printType(subject, type);
}

function printMembers(subject, type) {
  for (const member of checker.getPropertiesOfType(type).filter((one) => isOwn(one) && isPublic(one.valueDeclaration))) {
    if (member.name.startsWith("#") || member.name.startsWith("__#")) continue;
    const name = `${subject}.${checker.symbolToString(member)}${member.flags & ts.SymbolFlags.Optional ? "?" : ""}`;
    printValue(name, checker.getTypeOfSymbol(member));
  }
}

function printExport(subject, symbol, isValue) {
  if (isValue) {
    const type = checker.getTypeOfSymbol(symbol);
    printValue(subject, type);
    printSignatures(`new ${subject}`, type.getConstructSignatures());
    if (symbol.flags & ts.SymbolFlags.Class) printMembers(`static ${subject}`, type);
  }

  if (symbol.flags & ts.SymbolFlags.Type) {
    const type = checker.getDeclaredTypeOfSymbol(symbol);
    printValue(`type ${subject}`, type);
    printMembers(subject, type);
    for (const base of type.isClass() ? type.getBaseTypes() : []) console.log(`${subject}: extends ${describe(base)}`);
  }
}

for (const { moduleSpecifier } of program.getSourceFile("modules.ts").statements) {
  const values = await import(moduleSpecifier.text);
  for (const one of checker.getExportsOfModule(checker.getSymbolAtLocation(moduleSpecifier))) {
    const symbol = one.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(one) : one;
    printExport(`${moduleSpecifier.text}.${one.name}`, symbol, one.name in values);
  }
}
