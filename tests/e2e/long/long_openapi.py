"""Other people's tools accept the OpenAPI document: Redocly's linter, and openapi-typescript with the TypeScript compiler.

npm installs them into ~/.cache/hillock once. Without npm or its registry the tests are skipped."""

import json
import os
import pathlib
import subprocess

import openapi
from broker import equal, main
from npm_tools import installed

PACKAGES = ["@redocly/cli@2.101.1", "openapi-typescript@7.13.0", "typescript@5.9.3"]  # the second needs TypeScript 5
QUIET = {"REDOCLY_TELEMETRY": "off", "REDOCLY_SUPPRESS_UPDATE_NOTICE": "true", "NO_UPDATE_NOTIFIER": "1"}
CLIENT = """
import type { components, operations } from "./api";
type Body<Id extends keyof operations> =
    operations[Id]["responses"] extends { 200: { content: { "application/json": infer T } } } ? T : never;
declare const queues: Body<"get_v1_queues">, task: Body<"get_v1_tasks_id">, failure: components["schemas"]["Error"];
export const lease: number = queues[0].settings.lease_ms;
export const digest: string | undefined = typeof task.result === "object" && "blob" in task.result ? task.result.blob : undefined;
export const retry: boolean = failure.error.retryable;
export const key: operations["post_v1_submit_type"]["parameters"]["header"] = { "Idempotency-Key": "k" };
// @ts-expect-error: an id is a number
export const id: string = task.id;
// @ts-expect-error: a task need not have a worker
export const worker: string = task.worker;
// @ts-expect-error: there is no such field
export const colour = task.colour;
"""


def tools() -> pathlib.Path:
    return installed("openapi", *PACKAGES) / "node_modules/.bin"


def run(folder: pathlib.Path, tool: str, *args: str) -> str:
    (folder / "openapi.json").write_text(json.dumps(openapi.document()))
    done = subprocess.run([tools() / tool, *args], cwd=folder, env=os.environ | QUIET, capture_output=True, text=True, timeout=600,
                          check=False)
    equal(done.returncode, 0, f"{tool}: {done.stdout[:3000]}{done.stderr[-1000:]}")
    return done.stdout


def redocly_finds_no_error(folder: pathlib.Path) -> None:
    report = json.loads(run(folder, "redocly", "lint", "--extends=recommended", "--format=json", "openapi.json"))
    equal(report["totals"]["errors"], 0, "errors")


def a_generated_client_has_useful_types(folder: pathlib.Path) -> None:
    run(folder, "openapi-typescript", "openapi.json", "--output", "api.ts")
    (folder / "client.ts").write_text(CLIENT)
    run(folder, "tsc", "--strict", "--noEmit", "--lib", "es2020", "client.ts")


if __name__ == "__main__":
    main([redocly_finds_no_error, a_generated_client_has_useful_types])
