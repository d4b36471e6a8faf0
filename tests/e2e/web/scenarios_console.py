"""The console's files, and one short visit with a browser. long_console.py and long_console_history.py try every page and action."""

import gzip
import pathlib
import re

from broker import contains, equal, main
from console_page import MARKUP, Console
from gateway import Gateway
from rules import Client
from rules_steps import STEPS, begin, record, suspend
from step_entries import step_entry
from step_requests import COMPENSATION, STEPS3


def a_step_is_repaired(c: Console) -> None:
    task = c.submit("order")
    worker = Client(c.broker.port, features=STEPS3).work("order")
    ref = begin(worker)
    record(worker, ref, step_entry("Run", "charge", duration_ms=4000), step_entry("Run", "ship", b"no", "Scheduled", 3_600_000, code=60))
    suspend(worker, ref, ("Run", "ship"), delay_ms=3_600_000)
    c.go("")
    c.sees("Steps in order are failing")
    c.press("See the tasks")
    c.sees("step ship is failing", "tbody")

    c.broker.run("task", "run-now", task)
    ref = begin(worker)
    record(worker, ref, step_entry("Run", "ship", b"no", "Failed", attempt=2, code=60), step_entry("Run", "refund"))
    worker.settle("Reject", ref, b'step "ship" failed: no')
    c.go("tasks?queue=order")
    c.sees("in all", "tbody")
    c.go(f"tasks/{task}")
    c.sees("refund", ".axis")
    c.press("Retry")
    c.sees("would end in the same way", "dialog")
    c.press("Close")
    c.press("Retry from step…")
    c.value("document.querySelector('[name=from]').value = 'charge'")
    c.press("Retry from step")
    c.sees('step "charge" has had its effect', "dialog")
    c.press("Retry anyway")
    c.sees("These steps run again: charge, ship, refund.")
    equal(c.task(task)["generation"], 1, "the reset")

    ref = begin(worker)
    record(worker, ref, step_entry("Run", "refund", payload=COMPENSATION))
    worker.settle("Reject", ref, b"not approved")
    c.go("dead")
    c.sees("compensated", "tbody")
    c.sees("the task could go forward past it", "tbody")
    c.go(f"tasks/{task}")
    c.press("Retry")
    c.sees("its compensation, such as a refund, is done", "dialog")
    c.press("Close")


def the_tasks_come_before_the_filters(scratch: pathlib.Path) -> None:
    with Console(scratch, history="0") as c:
        tasks = [c.submit("mail", "-p", "x", "--header", f"order={order}") for order in range(8)]
        c.resize(1366, 650)  # what a browser leaves of a small laptop's screen
        c.go("tasks")
        c.sees(f"#{tasks[0]}", "tbody")
        c.sees("It has no successful tasks", ".foot")
        bottoms = c.value("[...document.querySelectorAll('tbody tr')].map(row => row.getBoundingClientRect().bottom)")
        assert sum(bottom <= 650 for bottom in bottoms) >= 5, f"the rows end at {bottoms}"

        c.click("", ".more summary")
        c.fill(header="order=3")
        c.until("String([...document.querySelectorAll('td a')].map(one => one.textContent)) === a", f"#{tasks[3]}")
        c.check()

        # A link applies a filter whose field is hidden, so the page names it.
        c.broker.run("acl", "add", "deny", "bob", "call", "x")
        c.go("access")
        c.sees("rules have no effect", ".note")
        c.go("tasks?header=order%3D3")
        c.sees("header: order=3", ".more:not([open]) summary")
        equal(c.log(), [], "the browser's log")
    c.gateway.stop()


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
        equal(c.texts(".axis .clamp"), [MARKUP, "ok"], "the steps on the time axis")
        a_step_is_repaired(c)
    c.gateway.stop()


def its_files(scratch: pathlib.Path) -> None:
    gateway = Gateway(f"unix://{scratch}/no-broker")
    page = gateway.ask("GET", "/")
    for rule in ("default-src 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'; trusted-types 'none'"):
        contains(page.headers["Content-Security-Policy"], rule)
    served = {name: gateway.ask("GET", f"/console/{name}").body for name in re.findall(r'"console/(.*?)"', page.body.decode())}
    files = {file.name: file.read_bytes() for file in (pathlib.Path(__file__).resolve().parents[3] / "tools/gateway/console").iterdir()}
    files |= {name: re.sub(rb"(?m)^ *(//.*)?", b"", text) for name, text in files.items() if name.endswith(".js")}
    files["style.css"] = re.sub(rb"([{;:]) +", rb"\1", files["style.css"])
    assert served | {"index.html": page.body} == files, "the page names each file, and only some spaces and comment lines are left out"
    gateway.ask("GET", "/", status=304, headers={"If-None-Match": page.headers["ETag"]})
    gateway.ask("GET", "/console/main.js", headers={"If-None-Match": page.headers["ETag"]})
    gateway.ask("GET", "/console/..%2fconsole.c", status=404)
    gateway.stop()


def its_files_are_compressed_for_a_browser(scratch: pathlib.Path) -> None:
    gateway = Gateway(f"unix://{scratch}/no-broker")
    browser = {"Accept-Encoding": "gzip, deflate, br, zstd"}
    downloaded = 0
    for path in ["/", *(f"/console/{name}" for name in re.findall(r'"console/(.*?)"', gateway.ask("GET", "/").body.decode()))]:
        plain, compressed = gateway.ask("GET", path), gateway.ask("GET", path, headers=browser)
        equal([answer.headers["Content-Encoding"] for answer in (plain, compressed)], [None, "gzip"], path)
        equal([answer.headers["Vary"] for answer in (plain, compressed)], ["Accept-Encoding"] * 2, path)
        equal(gzip.decompress(compressed.body), plain.body, path)
        equal(compressed.body[4:8], bytes(4), "the time of the build in the gzip header")
        downloaded += len(compressed.body)
    assert downloaded <= 75_000, f"a browser downloads {downloaded} bytes"

    unchanged = gateway.ask("GET", path, status=304, headers=browser | {"If-None-Match": compressed.headers["ETag"]})
    equal((unchanged.headers["ETag"], unchanged.headers["Vary"]), (compressed.headers["ETag"], "Accept-Encoding"), "a 304")
    gateway.ask("GET", path, headers=browser | {"If-None-Match": plain.headers["ETag"]})
    gateway.ask("GET", path, headers={"If-None-Match": compressed.headers["ETag"]})

    for accepted, encoding in {"br,GZIP ; q=0.5": "gzip", "br;q=0, gzip": "gzip", "gzip, br;q=0": "gzip", "gzip;q=0": None,
                               "br, gzip; Q=0.000": None, "gzipped": None, ",;,": None, "": None}.items():
        equal(gateway.ask("GET", path, headers={"Accept-Encoding": accepted}).headers["Content-Encoding"], encoding, accepted)
    gateway.stop()


if __name__ == "__main__":
    main([its_files, its_files_are_compressed_for_a_browser, in_a_browser, the_tasks_come_before_the_filters])
