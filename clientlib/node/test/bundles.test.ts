// A program that esbuild has bundled runs without the package's files.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdir, rm, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { build } from "esbuild";
import { shared } from "./clients.js";

const the = shared();
const APP = `
  import { Client, PermanentError } from "hillock";
  import { StepTester } from "hillock/testing";
  import required from "./required.cjs";

  Client.connect({ url: process.argv[2] }).then(async (client) => {
    await client.work("bundled", (input) => input || new PermanentError("empty"));
    const outcome = async (input) => (await client.submit("bundled", input)).result().catch(({ exceptionClass }) => exceptionClass);
    console.log(await outcome("done"), await outcome(""), required.Client === Client, typeof StepTester);
    await client.close();
  });`;

test("a bundle needs no banner, keeps the names of errors, and has one copy of the package", async () => {
  const folder = join(the.broker.directory, "project");
  await mkdir(join(folder, "node_modules"), { recursive: true });
  await symlink(join(__dirname, "../.."), join(folder, "node_modules/hillock"));
  await writeFile(join(folder, "app.mjs"), APP);
  await writeFile(join(folder, "required.cjs"), 'exports.Client = require("hillock").Client;');

  const programs: string[] = [];
  for (const format of ["esm", "cjs"] as const) {
    for (const options of [{}, { minify: true }, { minify: true, keepNames: true }]) {
      const outfile = join(the.broker.directory, `bundle${programs.length}.${format === "esm" ? "mjs" : "cjs"}`);
      await build({ entryPoints: [join(folder, "app.mjs")], bundle: true, platform: "node", format, outfile, ...options });
      programs.push(outfile);
    }
  }

  const output = async (program: string): Promise<string> =>
    (await promisify(execFile)(process.execPath, [program, the.broker.url], { timeout: 60_000 })).stdout;
  const expected = "done PermanentError true function\n";
  assert.equal(await output(join(folder, "app.mjs")), expected);
  await rm(folder, { recursive: true });
  for (const program of programs) assert.equal(await output(program), expected, program);
});
