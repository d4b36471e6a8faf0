#!/usr/bin/env python3
"""Packs the TypeScript library, installs it outside the checkout, and uses it from ES modules, CommonJS and strict TypeScript.

Usage: test_node_package.py BUILD_DIR. The installation needs no network, because the package has no dependencies."""

import os
import pathlib
import re
import shutil
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e"))
from toolchains import ROOT, node_package, run  # noqa: E402

# Compiled as an ES module and as CommonJS. Each @ts-expect-error fails the compilation if the type has become `any`.
TYPED = """
import { Client, defineEvent, defineTask } from "hillock";
import { startBroker } from "hillock/testing";
import { z } from "zod";

const length = defineTask("length", { input: z.object({ word: z.string().default("none") }), output: z.number() });
const letters = defineTask<{ word: string }, void, string>("letters");
const seen = defineEvent("seen", { schema: z.object({ id: z.number() }) });

export async function mistakes(client: Client): Promise<void> {
  // @ts-expect-error
  await client.submit(length, { word: 1 });
  // @ts-expect-error
  (await (await client.submit(length, {})).result()) satisfies string;
  // @ts-expect-error
  await client.work(length, ({ word }) => word);
  // @ts-expect-error
  await client.call(letters, {});
  // @ts-expect-error
  (await client.call(length, {})) satisfies string;
  // @ts-expect-error
  for await (const letter of client.stream(letters, { word: "a" })) letter satisfies number;
  // @ts-expect-error
  await client.schedules.upsert("name", { every: 1000 }, letters, { word: 1 });
  // @ts-expect-error
  await client.publish(seen, { id: "1" });
  // @ts-expect-error
  for await (const { data } of await client.subscribe(seen)) data.id satisfies string;
  // @ts-expect-error
  (await client.request("ScheduleList")).specs[0].digest;
}

void startBroker().then(async (broker) => {
  const client = new Client({ url: broker.url, timeout: 60_000 });
  await client.work(length, ({ word }) => word.length);
  const result: number = await (await client.submit(length, {})).result();
  const crons: string[] = (await client.request("ScheduleList")).specs.map(({ cron }) => cron);
  console.log(result, crons);
  await client.close();
  await broker.close();
});
"""

# Runs the README's example beside a broker, and checks that both module systems see the same exports.
DRIVER = """
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import * as imported from "hillock";
import { startBroker } from "hillock/testing";

for (const [name, value] of Object.entries(createRequire(import.meta.url)("hillock"))) assert.equal(imported[name], value, name);
const broker = await startBroker();
process.env.HILLOCK_URL = broker.url;
await import("./example.mjs");
await broker.close();
"""


def same(actual: object, expected: object, what: str) -> None:
    if actual != expected:
        sys.exit(f"{what}: expected {expected!r}, got {actual!r}")


def pack(package: pathlib.Path, scratch: pathlib.Path) -> pathlib.Path:
    """Packs a copy with the finished build, because other tests share the package and its prepack script would compile it again."""
    copy = shutil.copytree(package, scratch / "clientlib/node", ignore=shutil.ignore_patterns("node_modules", "*.tgz"))
    shutil.copy(ROOT / "LICENSE", scratch)
    run(["npm", "run", "license"], copy)
    run(["npm", "pack", "--ignore-scripts", "--pack-destination", scratch], copy)
    shutil.rmtree(copy)
    return next(scratch.glob("*.tgz"))


def check(build: pathlib.Path, scratch: pathlib.Path) -> None:
    package, project = node_package(), scratch / "project"
    typescript_5 = scratch / "typescript_5"
    run(["npm", "install", "--prefix", typescript_5, "--prefer-offline", "--no-audit", "--no-fund", "typescript@5.9.3"], scratch)

    for name in [name for name in os.environ if name.startswith("HILLOCK_")]:
        del os.environ[name]
    os.environ.update(HILLOCKD=str(build / "hillockd"), npm_config_cache=str(scratch / "cache"), npm_config_offline="true",
                      npm_config_update_notifier="false")
    archive, readme = pack(package, scratch), (package / "README.md").read_text()
    version = re.findall(r"project\(\w+ VERSION ([\d.]+)", (ROOT / "CMakeLists.txt").read_text())[0]
    same([archive.name], [f"hillock-{version}.tgz"], "the version in package.json")
    same(re.findall(r"hillock-[\d.]+tgz", readme), [archive.name], "the version in the README")

    project.mkdir()
    (project / "package.json").write_text("{}\n")
    run(["npm", "install", "--no-audit", "--no-fund", archive], project)
    modules = project / "node_modules"
    same([path.name for path in modules.glob("[!.]*")], ["hillock"], "the installed packages")
    same(sorted(path.name for pattern in ("*", "build/*") for path in (modules / "hillock").glob(pattern)),
         ["LICENSE", "README.md", "build", "package.json", "src"], "the installed files")

    (example, output), = re.findall(r'(?s)```js title="example.mjs"\n(.*?)```.*?```text\n(.*?)```', readme)
    for name, text in {"example.mjs": example, "driver.mjs": DRIVER, "typed.mts": TYPED, "typed.cts": TYPED}.items():
        (project / name).write_text(text)
    same(run(["node", "driver.mjs"], project), output, "the README's example")

    # Checking all libraries would take most of the time, so only this package's declarations are checked, as copies that end in .ts.
    declarations = shutil.copytree(modules / "hillock/build/src", project / "declarations", ignore=shutil.ignore_patterns("*js", "*.mts"))
    for path in list(declarations.rglob("*.d.ts")):
        path.rename(path.with_name(path.name.replace(".d.ts", ".ts")))
    for name in "@types", "zod":
        (modules / name).symlink_to(package / "node_modules" / name)

    # Programs for earlier releases were written with TypeScript 5, which must still understand what the newest compiler declares.
    for tools in typescript_5, package:
        run([tools / "node_modules/.bin/tsc", "--strict", "--exactOptionalPropertyTypes", "--skipLibCheck", "--module", "node16",
             "--lib", "es2022", "--types", "node", "typed.mts", "typed.cts", "declarations/index.ts", "declarations/testing.ts"], project)

    # Since version 6, the compiler loads the types of Node.js only if a setting or a declaration asks for them.
    for module in "hillock", "hillock/testing":
        (project / "alone.mts").write_text(f'import "{module}";\n')
        run([package / "node_modules/.bin/tsc", "--noEmit", "--module", "nodenext", "alone.mts"], project)

    for name in "typed.mjs", "typed.cjs":
        same(run(["node", name], project), "4 []\n", name)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory(prefix="hillock_node_") as folder:
        check(pathlib.Path(sys.argv[1]).resolve(), pathlib.Path(folder))
    print("ok")
