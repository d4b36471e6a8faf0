"""The console in a real browser. What a button did is asked of the broker. All steps share one browser, since its start is dear."""

import base64
import json
import os
import pathlib
import socket
import re
import signal
import subprocess
from urllib.parse import quote

from broker import BUILD, HILLOCK, WAIT_S, Broker, Process, equal, main, wait_until
from browser import ENTER, ESCAPE, TAB
from cluster import Cluster
from console_page import MARKUP, ORDER, PAGES, Console
from gateway import Gateway


def an_empty_broker(c: Console) -> None:
    for page in PAGES:
        c.go(page)
        equal(len(c.texts("main .empty strong, main form")), 2 if page == "access" else 1, f"hints on #/{page}")
    c.sees("is a single node")
    c.go("constructor/%zz")
    c.sees("No such page")
    c.go("tasks/99")
    c.sees("Not found")


def queues_by_keyboard(c: Console) -> None:
    for queue in ("mail.a", "mail.a", "mail.b", "other"):
        c.submit(queue)
    c.go("")
    c.sees("No worker serves mail.a")
    c.check()
    c.click("Queues")
    c.sees("Queues", "h1")
    c.sees("other", "td")
    c.check()
    c.press("Ready")
    c.keys("/AIL")
    equal(c.value("location.hash"), "#/queues?sort=-Ready&filter=AIL", "the view as a URL")
    equal(c.texts("td a"), ["mail.a", "mail.b"], "filtered and sorted")
    c.keys(TAB * 22)
    c.value("getSelection().selectAllChildren(document.activeElement)")
    for _ in range(2):
        c.submit("mail.b")
    c.sees("mail.b", "tbody tr:first-child")
    equal(c.value("[document.activeElement.textContent, String(getSelection())]"), ["mail.b"] * 2, "focus and selection of a moved row")
    c.keys(ENTER)
    c.press("Pause", "Purge…")
    c.sees("cancels 3 waiting tasks", "dialog")
    c.keys(ESCAPE)
    equal(c.value("document.activeElement.textContent"), "Purge…", "focus after a dialog")
    c.press("Change…")
    c.fill(lease_ms="90")
    c.submit("mail.b")
    c.sees("4", ".tiles a")
    c.keys("s" + ENTER)
    c.sees("Saved.")
    c.answer("Bind", pattern="post.*")
    c.answer("Purge")
    queue = c.broker.ask("queue", "show", "mail.b")
    equal((queue["paused"], queue["ready"], queue["settings"]["lease_ms"], queue["bindings"]), (True, 0, 90000, ["post.*"]), "the queue")
    c.press("Unbind")
    c.sees("No bindings")
    c.answer("Remove")
    c.broker.run("queue", "show", "mail.b", status=2)
    c.press("other")
    c.sees("--queue=other")
    c.check()
    c.go(f"queues/{quote(MARKUP)}")
    c.sees(MARKUP, "h1")


def tasks_and_workers(c: Console) -> None:
    script = f"while :; do echo 'progress 0.5 {MARKUP}'; echo 'log 1 {MARKUP}'; sleep 1; done >&3"
    worker = c.broker.worker("--queue=film", script, "--name", MARKUP, "-p", "gpu=1", "-p", f'note="{MARKUP}"')
    picky = c.submit("film", "--require", "gpu > 1")
    task = c.submit(MARKUP, "-q", "film", "-p", f'{{"{MARKUP}": [9007199254740993]}}', "--key", MARKUP, "--group", MARKUP)
    c.go(f"tasks/{picky}")
    c.sees(f"{MARKUP} does not meet gpu > 1: it has 1.")
    c.go(f"tasks?key={quote(MARKUP)}&from=2020-01-01T00:00")
    equal(c.texts("td a"), [f"#{task}"], "tasks of a key")
    c.check("td")
    c.press(f"#{task}")
    c.check(".facts", ".timeline", ".tree", ".log", "p:has(progress)")
    c.sees("9007199254740993", ".tree")
    c.press("Hex")
    c.sees("0000  7b 22 3c 62")
    c.go("directory?where=" + quote('note != "&&" && gpu > 1'))
    c.sees("fails gpu > 1")
    c.check("td a", "td code")
    c.go("workers")
    c.check("td")
    c.press(MARKUP)
    c.check("h1", "td")
    c.answer("Drain")
    equal(c.broker.ask("worker", "show", MARKUP)[0]["state"], "draining", "the worker")
    c.answer("Stop")
    c.answer("Block", reason=MARKUP)
    c.press(f"#{task}")
    c.answer("Cancel task", reason=MARKUP)
    wait_until(lambda: c.task(task)["state"] == "cancelled", "the end of the task")
    worker.end()
    c.press("Retry")
    c.sees("No worker serves")
    c.press("Workers", "Unblock")
    wait_until(lambda: not c.broker.ask("worker", "ls", "--blocked"), "the end of the block")


def dead_letters(c: Console) -> None:
    (c.scratch / "lines").write_text("declined\n" * 100 + f"{MARKUP}\n" * 2)
    c.broker.run("submit", "pay", "--lines", "-f", c.scratch / "lines")
    c.broker.worker("pay", "cat >&2; exit 100", "--count", 102, "--quiet").end()
    c.go("dead")
    c.press(MARKUP)
    c.until("document.querySelectorAll('tbody tr').length === 3")
    c.sees("Redrive what is shown")
    c.check("td a", "td span")
    c.answer("Redrive what is shown", "Redrive")
    c.sees("Earlier redrives")
    equal([task["reason"] for task in c.broker.ask("dlq", "ls")], ["declined"] * 100, "what the filter did not show")
    c.go("dead")
    c.press("Next")
    c.sees(f"#{c.broker.ask('dlq', 'ls')[-1]['id']}")
    c.answer("Redrive what is shown", "Redrive", rate="1")
    c.press("Stop")
    c.sees("stopped", "td")
    equal([(job["state"], job["rate"]) for job in c.broker.ask("dlq", "jobs")], [("stopped", 1)], "the broker's job")
    c.go("dead?text=decl")
    c.answer("Redrive what is shown", "Redrive", rate="1")
    c.press("Stop")
    c.until("!document.querySelector('progress')")
    assert c.broker.ask("dlq", "ls"), "the tab's job went on"
    crashed = c.submit("crash")
    (c.scratch / "traceback").write_text(f'KeyError: 1\n\nException class: KeyError\nTraceback:\n  File "{MARKUP}", line 3\nKeyError: 1')
    (c.scratch / "log").write_text(f"log 3 {MARKUP}\n")
    c.broker.worker("crash", f"cat {c.scratch / 'log'} >&3; cat {c.scratch / 'traceback'} >&2; exit 100", "--count", 1, "--quiet").end()
    c.go(f"tasks/{crashed}")
    c.sees("Traceback of KeyError")
    c.sees(f" on {socket.gethostname()}, pid ", ".timeline")
    c.check(".traceback", ".log")


def schedules(c: Console) -> None:
    c.go("schedules")
    c.answer("New schedule", "Create", name=MARKUP, type="tick", when="@yearly", payload="a&b")
    c.click("", "[aria-expanded]")
    c.until("document.querySelectorAll('[aria-expanded] ~ small').length > 2")
    c.press("Run now", "Pause")
    c.sees("paused", "td")
    equal(wait_until(lambda: c.broker.ask("queue", "peek", "tick"), "its task")[0]["payload"], "a&b", "its payload")
    c.check("td")
    c.answer("Remove")
    equal(c.broker.ask("schedule", "ls"), [], "schedules")


def trying(c: Console) -> None:
    schema = ORDER | {"properties": ORDER["properties"] | {MARKUP: {"description": MARKUP, "enum": [MARKUP]}}}
    c.gateway.ask("POST", "/v1/types/order?policy=verify", schema)
    c.go("try?type=order")
    c.focus("[name='payload.gift']")
    c.keys("t")
    c.fill(**{"payload.item": "7", "payload.to.city": "Ulm", "payload.count": "0" + ENTER})
    c.refused(400, "minimum 1")
    c.fill(**{"payload.count": "2" + ENTER})
    c.sees("is safe on disk")
    sent = json.loads(c.broker.ask("queue", "peek", "order")[0]["payload"])
    equal(sent, {"gift": True, "item": "7", "to": {"city": "Ulm"}, "count": 2}, "what the form sent")
    service = Process([HILLOCK, "-s", c.broker.url, "serve", "echo", "--exec", f"echo '{MARKUP}'"])
    wait_until(lambda: c.broker.ask("directory", "ls", "echo"), "the service")
    c.check("label span", "label small", "option")
    c.press("call")
    c.fill(type="echo" + ENTER)
    c.sees(MARKUP, ".content")
    service.kill_group()
    c.press("publish", "Publish the event")
    c.sees("It went to 0 subscriptions.")


def a_form_of_flatbuffers(c: Console) -> None:
    (c.scratch / "t.fbs").write_text("""namespace n; enum E: short { A = -1, B } struct S { a: byte; b: [double:2]; } union U { T }
        table T { old: int (deprecated); s: string (required); n: ubyte = 3; big: ulong; e: E; on: bool; at: S; all: [S]; ts: [T]; u: U; }
        file_identifier "TEST"; root_type T;""")
    subprocess.run(["flatc", "-b", "--schema", "t.fbs"], cwd=c.scratch, check=True)
    c.broker.run("type", "register", "flat", "--schema", c.scratch / "t.bfbs", "--policy", "verify")
    point = {"a": -2, "b": [0.5, 4]}
    value = {"s": "Zoë", "big": 2**64 - 1, "e": "A", "on": True, "at": point, "all": [point] * 2, "ts": [{"s": ""}], "u_type": "T",
             "u": {"s": "four"}}
    c.go("try?type=flat")
    c.sees("It is sent as FlatBuffers.")
    c.fill(**{"payload": json.dumps(value), "payload.n": "256" + ENTER})
    c.sees("$.n: expected a value in the range of ubyte", "[role=alert]")
    c.fill(**{"payload.n": "0" + ENTER})
    c.sees("is safe on disk")
    (c.scratch / "sent.bin").write_bytes(base64.b64decode(c.broker.ask("queue", "peek", "flat")[0]["payload"]))
    subprocess.run(["flatc", "-t", "--strict-json", "t.fbs", "--", "sent.bin"], cwd=c.scratch, check=True)
    equal(json.loads((c.scratch / "sent.json").read_text()), value | {"n": 0}, "what flatc reads")


def the_line_for_a_shell(c: Console) -> None:
    kind = "-it's$(echo)*"
    for payload in (b"-a 'b' \"c\" $(echo d) `echo e` \\ ! ~ %s\t\r\x1b[0m\n\n", b"\0\xff'\n"):
        task = c.gateway.ask("POST", f"/v1/submit/{quote(kind)}?priority=0&queue=other", payload, 202).json["id"]
        c.go(f"tasks/{task}")
        line = c.texts(".copy code")[0]
        assert line.replace("\n", "").isprintable(), line
        subprocess.run(["sh", "-c", line], env={"PATH": f"{BUILD.resolve()}:{os.defpath}", "HILLOCK_URL": c.broker.url}, cwd=c.scratch,
                       stdout=subprocess.DEVNULL, timeout=WAIT_S, check=True)
        c.press("Use as template")
        c.sees(f"copied from task {task}")
        c.press("Submit the task")
        c.sees("is safe on disk")
        for copy in map(c.task, (task + 1, task + 2)):
            sent = base64.b64decode(copy["payload"]) if copy.get("payload_base64") else copy["payload"].encode()
            equal((copy["type"], copy["priority"], sent), (kind, 0, payload), line)


def away_and_back(c: Console) -> None:
    c.go("queues")
    c.broker.end(signal.SIGKILL)
    c.sees("No contact with the broker")
    c.gateway.stop()
    c.sees("The gateway does not answer")
    c.sees("mail.a", "td")
    c.broker = Broker(c.broker.data, heartbeat="30s")
    c.gateway = c.new_gateway(c.broker.url, port=c.gateway.port)
    c.submit("back.again")
    c.sees("back.again", "td")
    c.until("!document.querySelector('[role=alert]')")
    # A proxy answers in place of a gateway. The console can also reach the proxy's second gateway, which has no broker but still runs.
    absent = "net::ERR_" if c.new_gateway is Gateway else r"net::ERR_|\b502\b|/v1/login\?.*\b503\b"
    equal([line for line in c.log() if not re.search(absent, line)], [], "the log, but for the gateway's absence")


def access(c: Console) -> None:
    c.go("access")
    c.answer("New principal", "Create", name="ada")
    c.sees("Log in", "h1")
    token = c.texts("dialog code")[0]
    c.check()
    c.keys(ESCAPE)
    c.fill(token="wrong" + ENTER)
    c.refused(401, "")
    c.check()
    c.fill(token=token + ENTER)
    c.answer("New principal", "Create", name="bob")
    bobs = c.texts("dialog code")[0]
    c.press("Close", "New rule…")
    c.keys(f"d{TAB}bob{TAB}submit{TAB}{MARKUP}{ENTER}")
    c.sees("The rule is in effect.")
    c.gateway.ask("POST", f"/v1/submit/{quote(MARKUP)}?queue=other", "", 403, token=bobs)
    c.go(f"access?principal=bob&target={quote(MARKUP)}")
    c.sees("denied")
    c.check("td", "[role=status] code")
    c.click("Remove…", "tr:has(.bad) button")
    c.press("Remove")
    c.sees("allowed")
    (c.scratch / "token").write_text(token)
    c.broker.run("acl", "add", "deny", "bob", "submit", "*", "--vnet", "*", "--token-file", c.scratch / "token")
    c.until("!document.querySelector('dialog') && document.querySelector('tr:has(.bad)')?.cells[4].textContent === '*'")
    c.focus("tr:has(.bad) button")
    c.keys(ENTER)
    c.press("Remove")
    c.until("!document.querySelector('td .bad')")
    equal(c.value("[document.cookie, localStorage.length, sessionStorage.length]"), ["", 0, 0], "what a script can find")
    c.press("Log out")
    c.fill(token=bobs + ENTER)
    c.sees("You may not see this")
    c.go("")
    c.sees("No worker serves")


def a_cluster(c: Console) -> None:
    nodes = Cluster(c.scratch).start()
    nodes.run("queue", "ls", "--timeout", f"{WAIT_S}s")
    before, c.gateway = c.gateway, c.new_gateway(nodes.urls())
    c.go("cluster")
    before.stop()
    c.until("document.querySelectorAll('td .good').length === 3")
    c.answer("Make leader")
    c.sees(" leads.", ".notice")
    nodes.end("a")
    c.sees("Node a is down")
    c.check()
    c.answer("Remove")
    c.until("document.querySelectorAll('tbody tr').length === 2")


def in_a_browser(scratch: pathlib.Path, new_gateway: type[Gateway] = Gateway) -> None:
    with Console(scratch, new_gateway) as c:
        for step in (an_empty_broker, queues_by_keyboard, tasks_and_workers, dead_letters, schedules, trying, a_form_of_flatbuffers,
                     the_line_for_a_shell, away_and_back, access, a_cluster):
            step(c)
            equal(c.log(), [], f"the browser's log after {step.__name__}")
    c.gateway.stop()


if __name__ == "__main__":
    main([in_a_browser])
