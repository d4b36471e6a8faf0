"""In each library, the first operation after a pause works, and is quick even if a NAT has dropped the connection meanwhile.

Each program reads the words `submit` and `call`, does that, and prints `ok` or the error."""

import pathlib
import signal
import sys
import time

import toolchains
from broker import HILLOCK, Broker, Process, at_the_same_time, equal, main
from c_programs import Dialogue, compile_program
from proxy import Proxy

# Longer than the default, so that a slow machine cannot blur the difference to three heartbeats.
HEARTBEAT_S = 8
C = r"""
#include <hillock.h>
#include <stdio.h>

int main(void)
{
    const struct hlk_call_options call = { .service = "idle.Echo", .wait = true, .deadline_ms = 60000 };
    struct hlk *client;
    struct hlk_answer answer;
    char line[32];
    if (hlk_connect(NULL, 60000, &client, NULL) != HLK_OK)
        return 1;
    while (fgets(line, sizeof line, stdin)) {
        int code = line[0] == 's'
            ? hlk_submit_wait(client, &(struct hlk_submit_options){ .type = "idle.Task" }, "", 0, 60000, NULL, NULL)
            : hlk_call_wait(client, &call, "", 0, &answer);
        puts(code == HLK_OK ? "ok" : hlk_last_error(client)->text);
        fflush(stdout);
    }
    hlk_close(client, 0);
}
"""
PYTHON = """
import sys
from hillock import Error
from hillock.blocking import Client

with Client(timeout=60) as client:
    for line in sys.stdin:
        try:
            client.submit("idle.Task", b"") if line[0] == "s" else client.call("idle.Echo", b"", wait=True)
            print("ok", flush=True)
        except Error as error:
            print(error, flush=True)
"""
NODE = """
import { createInterface } from "node:readline";
import { Client, defineTask } from "hillock";

const client = await Client.connect({ timeout: 60_000 });
for await (const line of createInterface({ input: process.stdin })) {
  const done = line[0] === "s" ? client.submit(defineTask("idle.Task"), {}) : client.call(defineTask("idle.Echo"), {}, { wait: true });
  console.log(await done.then(() => "ok", (error) => error.message));
}
await client.close();
"""
GO = """
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"time"

	"hillock.invalid/hillock"
)

func main() {
	ctx := context.Background()
	c, err := hillock.Connect(ctx, hillock.Config{Timeout: time.Minute})
	if err != nil {
		panic(err)
	}
	defer c.Close()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if lines.Text() == "submit" {
			_, err = hillock.Define[struct{}, struct{}]("idle.Task").Submit(ctx, c, struct{}{})
		} else {
			_, err = hillock.Define[struct{}, struct{}]("idle.Echo").Call(ctx, c, struct{}{}, &hillock.CallOptions{Wait: true})
		}
		if err != nil {
			fmt.Println(err)
		} else {
			fmt.Println("ok")
		}
	}
}
"""


def build_programs(scratch: pathlib.Path) -> dict[str, list[object]]:
    toolchains.make_node_project(scratch)
    toolchains.make_go_project(scratch)
    for name, source in ("idle.py", PYTHON), ("idle.js", NODE), ("idle.go", GO):
        (scratch / name).write_text(source)
    toolchains.go("build", "-o", "idle_go", "idle.go", folder=scratch)
    return {"C": [compile_program(scratch, "idle_c", C)], "Python": [sys.executable, scratch / "idle.py"],
            "TypeScript": ["node", scratch / "idle.js"], "Go": [scratch / "idle_go"]}


def go_through_pauses(language: str, program: Dialogue, proxy: Proxy) -> None:
    def works_within(limit_s: float, operation: bytes, what: str) -> None:
        begun = time.monotonic()
        equal(program.ask(operation), b"ok", f"{language}, {what}")
        assert time.monotonic() - begun < limit_s, f"{language}, {what}: it took {time.monotonic() - begun:.1f} s"

    def suspend(seconds: float, drops: bool) -> None:
        """The NAT drops the connection only in the end, so that the socket has the broker's pings from before the loss."""
        program.process.send_signal(signal.SIGSTOP)
        time.sleep(seconds)
        if drops:
            proxy.silence()
        program.process.send_signal(signal.SIGCONT)

    works_within(60, b"call", "the first call")
    proxy.silence()
    works_within(2 * HEARTBEAT_S, b"submit", "a submission right after the loss")

    connections = proxy.connections
    suspend(HEARTBEAT_S + 2, drops=False)
    works_within(HEARTBEAT_S, b"call", "a call after a pause that the connection has survived")
    equal(proxy.connections, connections, f"{language}, the connections after that")

    for operation in b"submit", b"call":
        suspend(2 * HEARTBEAT_S + 1, drops=True)
        works_within(HEARTBEAT_S, operation, f"{operation!r} after a pause and a loss")

    suspend(4 * HEARTBEAT_S + 1, drops=False)
    works_within(HEARTBEAT_S, b"call", "a call after a pause in which the broker has closed the connection")
    equal(program.finish(), 0, f"{language}, the exit status")


def the_first_operation_after_a_pause_works_quickly(scratch: pathlib.Path) -> None:
    commands = build_programs(scratch)
    broker = Broker(scratch / "data", heartbeat=f"{HEARTBEAT_S}s", session_grace="60s")
    Process([HILLOCK, "--server", broker.url, "serve", "idle.Echo", "--exec", "cat", "--quiet"])

    def check(language: str) -> None:
        proxy = Proxy(broker.port)
        program = Dialogue(commands[language], proxy.url, PYTHONPATH=str(toolchains.ROOT / "clientlib/python"))
        go_through_pauses(language, program, proxy)
        proxy.close()
    at_the_same_time(*(lambda language=language: check(language) for language in commands))


if __name__ == "__main__":
    main([the_first_operation_after_a_pause_works_quickly])
