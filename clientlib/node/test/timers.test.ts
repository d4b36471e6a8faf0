// The client under the fake timers of a test runner. The example application also uses those of Vitest.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { shared } from "./clients.js";

const the = shared();

/** Runs `before`, loads the package, runs `after`, and prints the outcomes of a batch and of a wait that times out. */
async function outcomes(before: string, after: string): Promise<string> {
  const program = `
    const { mock } = require("node:test");
    ${before};
    const { Client } = require(${JSON.stringify(require.resolve("../src/index.js"))});
    ${after};
    Client.connect({ url: process.argv[1] }).then(async (client) => {
      await client.workBatch("batch" + process.pid, (inputs) => inputs, { size: 2, wait: 5 });
      console.log(await (await client.submit("batch" + process.pid, "done")).result());
      console.log(await (await client.submit("unserved", 1)).result({ timeout: 5 }).catch(({ code }) => code));
      await client.close();
    }).catch(({ message }) => console.log(message));`;
  return (await promisify(execFile)(process.execPath, ["-e", program, the.broker.url], { timeout: 30_000 })).stdout;
}

test("mock timers that are enabled after the import do not stop the client", async () => {
  assert.equal(await outcomes("", "mock.timers.enable()"), "done\nTIMEOUT\n");
});

test("fake timers that are installed before the import do not stop the client", async () => {
  const install = `
    const timers = require("node:timers"), clock = {};
    for (const name of ["setTimeout", "clearTimeout", "setImmediate", "clearImmediate"]) {
      clock["_" + name] = timers[name];
      globalThis[name] = timers[name] = Object.assign(() => ({ unref() {} }), { clock });
    }
    globalThis.performance = { now: () => 0 }`;
  assert.equal(await outcomes(install, ""), "done\nTIMEOUT\n");
});

test("mock timers that were enabled during the import are an error until they are reset", async () => {
  assert.match(await outcomes("mock.timers.enable()", ""), /import it before you enable them/);
  assert.equal(await outcomes("mock.timers.enable()", "mock.timers.reset()"), "done\nTIMEOUT\n");
});
