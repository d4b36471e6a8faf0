"""hillock work --keep: one program for many tasks, also one that breaks the rules.

Usage: run.py scenarios_keep BUILD_DIR [TEST...]"""

import json
import os
import pathlib
import signal

from broker import WAIT_S, Broker, equal, is_installed, main, wait_until
from package import ROOT, hillock, raises

# Its payload is what it does.
OBEYS = 'say() { printf "%s %s\\n%s" "$1" ${#2} "$2"; }; while read -r size about; do eval "$(head -c $size)"; done'


def the_examples_take_payloads_of_any_size(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with hillock.blocking.Client(broker.url) as c:
        for program, end in filter(lambda pair: is_installed(pair[0]), (("sh", "sh"), ("node", "js"), ("ruby", "rb"))):
            worker = broker.worker(program, f"{program} '{ROOT}/clientlib/examples/kept_worker.{end}'", "--keep", "-c", 2)
            for payload in (b"a\n0 1\n\0b", b"", b"x" * 100_000, b"y" * (3 << 20), b"z"):
                equal(c.result(c.submit(program, payload, max_attempts=1), WAIT_S) == payload.upper(), True, f"{program}, {len(payload)}")
            equal(worker.end(signal.SIGTERM), 0, "its end")


def a_program_stays_while_it_keeps_the_rules(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", cancel_grace="1m")
    worker = broker.worker("t.X", OBEYS, "--keep")

    def run(words: str, **options: object) -> bytes:
        return bytes(c.result(c.submit("t.X", words, **{"max_attempts": 1, **options}), WAIT_S))
    with hillock.blocking.Client(broker.url) as c:
        pid = run("say 0 $$")
        equal(json.loads(run('say 0 "$about"', headers={"a": "b\n"}))["headers"], [{"name": "a", "value": "b\n"}], "its line")
        with raises("INVALID_INPUT", "no good"):
            run("say 65 'no good'")
        equal([one.data for one in c.updates(c.submit("t.X", "echo yield a >&3; say 0 $$"), ["yield", "result"])], [b"a", pid], "the same")
        for words, text in (("echo hello", "STATUS SIZE"), ("echo 0", "STATUS SIZE"), ("printf '0 1\\nab'", "STATUS SIZE"),
                            ("exit 0", "without an answer"), ("echo 0 5; exit 0", "without an answer"), ("kill -9 $$", "signal 9")):
            with raises("TRANSIENT", text):
                run(words)
        updates = c.updates(task := c.submit("t.X", "echo yield a >&3; sleep 60"), ["yield"], WAIT_S)
        next(updates)
        c.cancel(task)
        with raises("CANCELLED"):
            next(updates)
        os.kill(idle := int(run("say 0 $$")), signal.SIGKILL)
        wait_until(lambda: not os.path.exists(f"/proc/{idle}/exe"), "it has died")  # until then, its pending read can take the next task
        last = int(run("say 0 $$"))
    worker.end(signal.SIGKILL)
    wait_until(lambda: not os.path.exists(f"/proc/{last}/exe"), "it has ended with its worker")


main([the_examples_take_payloads_of_any_size, a_program_stays_while_it_keeps_the_rules])
