// Compiles the CommonJS build and the one for bundlers.
//
// Users run this when they install from a git URL. TypeScript 7 does not start on Node.js 20.5 to 20.9, or on a platform for which it has
// no binary. Version 6, whose command is tsc6, runs wherever Node.js does.

import { spawnSync } from "node:child_process";
import process from "node:process";

const newestStarts = spawnSync("tsc --version", { shell: true }).status === 0;
const compiler = newestStarts ? "tsc" : "tsc6";

for (const settings of ["tsconfig.json", "tsconfig.esm.json"]) {
  const { status } = spawnSync(`${compiler} -p ${settings}`, { shell: true, stdio: "inherit" });
  if (status !== 0) process.exit(status ?? 1);
}
