"""The console's files, and one short visit with a browser. long_console.py and long_console_history.py try every page and action."""

import pathlib
import re

from broker import contains, equal, main
from console_page import MARKUP, Console
from gateway import Gateway
from rules import Client
from rules_steps import STEPS, begin, record, suspend
from step_entries import step_entry


def in_a_browser(scratch: pathlib.Path) -> None:
    with Console(scratch) as c:
        task = c.submit("film", "-p", MARKUP, "--key", MARKUP)
        c.go("")
        c.sees("No worker serves film")
        c.sees("Throughput", "figcaption")
        c.go(f"tasks/{task}")
        c.sees(MARKUP, ".facts")
        c.sees(MARKUP, "code")
        equal(c.texts("b"), [], "elements made of a user's text")
        worker = Client(c.broker.port, features=STEPS).work("film")
        ref = begin(worker)
        record(worker, ref, step_entry("Run", MARKUP, MARKUP.encode()), step_entry("Receive", "ok", b"approval", "Scheduled", 3_600_000))
        suspend(worker, ref, ("Receive", "approval"), delay_ms=3_600_000)
        c.sees(f"Step {MARKUP} (run): done", ".timeline")
        c.sees("Step ok (receive): waiting, topic approval, ends in", ".timeline")
        c.sees("It goes on by itself in")
        c.answer("Send message", payload=MARKUP)
        c.sees("Unread message approval", ".timeline")
        equal(c.texts("b"), [], "elements made of a step's text")
        equal(c.log(), [], "the browser's log")
    c.gateway.stop()


def its_files(scratch: pathlib.Path) -> None:
    gateway = Gateway(f"unix://{scratch}/no-broker")
    page = gateway.ask("GET", "/")
    for rule in ("default-src 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'; trusted-types 'none'"):
        contains(page.headers["Content-Security-Policy"], rule)
    served = {name: gateway.ask("GET", f"/console/{name}").body for name in re.findall(r'"console/(.*?)"', page.body.decode())}
    files = {file.name: file.read_bytes() for file in (pathlib.Path(__file__).resolve().parents[3] / "tools/gateway/console").iterdir()}
    files |= {name: re.sub(rb"(?m)^ *(//.*)?", b"", text) for name, text in files.items() if name.endswith(".js")}
    assert served | {"index.html": page.body} == files, "the page names each file, and only indentation and comment lines are left out"
    assert sum(map(len, files.values())) <= 150_000
    gateway.ask("GET", "/", status=304, headers={"If-None-Match": page.headers["ETag"]})
    gateway.ask("GET", "/console/main.js", headers={"If-None-Match": page.headers["ETag"]})
    gateway.ask("GET", "/console/..%2fconsole.c", status=404)
    gateway.stop()


if __name__ == "__main__":
    main([its_files, in_a_browser])
