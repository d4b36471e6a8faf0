// Joins the compiled modules of each thread into one script, and writes that as a string into the build.
// A thread that starts from a string needs no file of its own, so the package also works inside a bundle.
//
// Node.js always loads the CommonJS build. Bundlers take the one in esm/, because an ESM bundle cannot `require` the modules of Node.js.

import { readFileSync, writeFileSync } from "node:fs";
import { posix } from "node:path";
import { URL } from "node:url";

const build = new URL("../build/src/", import.meta.url);

function add(modules, name) {
  if (modules.has(name)) return;
  modules.set(name, "");
  const code = readFileSync(new URL(name, build), "utf8");
  modules.set(name, code.replace(/\brequire\("(\.[^"]+)"\)/g, (_, relative) => {
    const other = posix.join(posix.dirname(name), relative);
    add(modules, other);
    return `loadModule(${JSON.stringify(other)})`;
  }));
}

/** The script as a string literal. */
function scriptOf(entry) {
  const modules = new Map();
  add(modules, entry);
  const functions = [...modules].map(([name, code]) => `${JSON.stringify(name)}(exports) {\n${code}\n}`);
  return JSON.stringify(`const modules = {${functions.join(",\n")}};
const loaded = {};
function loadModule(name) {
  if (!loaded[name]) modules[name](loaded[name] = {});
  return loaded[name];
}
loadModule(${JSON.stringify(entry)});
`);
}

const scripts = Object.entries({ source: scriptOf("thread/main.js"), healthSource: scriptOf("thread/health.js") });
const moduleWith = (prefix) => scripts.map(([name, script]) => `${prefix}${name} = ${script};\n`).join("");
writeFileSync(new URL("thread/source.js", build), moduleWith("exports."));
writeFileSync(new URL("esm/thread/source.js", build), moduleWith("export const "));
writeFileSync(new URL("esm/package.json", build), '{ "type": "module" }\n');
