"""The console offers an action only where it works, and a cause of dead letters is acted on exactly. Usage: BUILD_DIR [TEST...]"""

import json
import pathlib
import signal
import socket

from broker import BUILD, Broker, Skip, equal, main, offline, wait_until
from browser import ENTER
from console_page import MARKUP, Console
from gateway import Gateway
from rules import Client
from step_entries import step_entry
from step_requests import STEPS, begin, record, suspend

TOKEN = "0123456789abcdef0123"


def pictures(c: Console, name: str) -> None:
    c.picture(BUILD / f"console/{name}.png")
    c.resize(360, 800)
    c.picture(BUILD / f"console/{name}-phone.png")
    c.resize(1280, 800)


def fail_with(c: Console, kind: str, messages: list[str], *options: str) -> None:
    (c.scratch / "lines").write_text("".join(f"{message}\n" for message in messages))
    c.broker.run("submit", kind, "--lines", "-f", c.scratch / "lines", *options)
    c.broker.worker(kind, "cat >&2; exit 100", "--count", len(messages), "--quiet", *options).end()


def dead_messages(c: Console, *options: str) -> list[str]:
    return [task.get("reason", "") for task in c.broker.ask("dlq", "ls", *options)]


def a_cause_is_listed_redriven_and_dropped_exactly(scratch: pathlib.Path) -> None:
    missing = [f"order {7 ** n} not found" for n in range(8)]
    others = ["order 7 not found in the archive", "HTTP 500 from 10.0.0.1", "HTTP 500 from 10.0.0.2"]
    with Console(scratch) as c:
        fail_with(c, "pay", [*missing, *others, "HTTP 404 from 10.0.0.1", "HTTP 404 from 10.0.0.2", f"{MARKUP} 1", f"{MARKUP} 2"])
        c.submit("pay")
        worker = Client(c.broker.port).work("pay")
        worker.settle("Reject", worker.ref())
        worker.close()
        fail_with(c, "mail", ["no mailbox ann@example.com", "no mailbox bob@example.org"])
        c.go("dead")
        c.sees("For example: order 1 not found")
        equal(c.texts("[aria-label=Causes] td a"), ["order * not found", "HTTP 500 from *", "HTTP 404 from *", f"{MARKUP} *",
                                                    "no mailbox *", others[0], "no text"], "the causes")
        c.check("td a", "td small")
        pictures(c, "causes")

        c.press("order * not found")
        c.until("document.querySelectorAll('[aria-label=Tasks] tbody tr').length === 8")
        pictures(c, "cause")
        c.press("Redrive what is shown…")
        c.sees("Redrive up to 8 dead letters?", "dialog")
        c.sees("the tab must stay open", "dialog")
        c.press("Redrive")
        c.sees("Earlier redrives")
        equal(len(c.broker.ask("task", "ls", "--state", "ready")), 8, "redriven tasks")

        for cause, tasks in ("HTTP 404 from *", "2 dead letters"), (f"{MARKUP} *", "2 dead letters"), ("no text", "1 dead letter"):
            c.press("Show all", cause)
            c.until("document.querySelectorAll('[aria-label=Causes] tbody tr').length === 1")
            c.answer("Drop what is shown", "Drop")
            c.sees(f"{tasks} dropped.")

        c.press("Show all", "no mailbox *")
        c.until("document.querySelectorAll('[aria-label=Causes] tbody tr').length === 1")
        c.answer("Redrive what is shown", "Redrive")
        equal([job["queue"] for job in c.broker.ask("dlq", "jobs")], ["mail"], "the broker redrives the only cause of a type")
        wait_until(lambda: dead_messages(c) == others, "only the other causes")
        equal(c.log(), [], "the browser's log")
    c.gateway.stop()


def a_redrive_announces_only_the_dead_letters_that_it_takes(scratch: pathlib.Path) -> None:
    with Console(scratch) as c:
        def fail(queue: str, *options: str) -> None:
            c.broker.run("submit", queue, "--payload", "no stock", *options)
            c.broker.worker(queue, "cat >&2; exit 100", "--count", 1, "--quiet").end()

        # In each queue, an open task has the unique key of the oldest dead letter.
        for queue in "pay", "mail":
            fail(queue, "--unique", "ann")
        for _ in range(4):
            fail("pay")
        for queue in "pay", "mail":
            c.broker.run("submit", queue, "--payload", "x", "--unique", "ann", "--delay", "1h")

        for place, where in ("dead", "The redrive continues if you close the tab"), ("dead?text=stock", "the tab must stay open"):
            c.go(place)
            c.sees("Left alone by a redrive")
            c.press("Redrive what is shown…")
            c.sees(where, "dialog")
            c.sees("Redrive up to 4 dead letters?", "dialog")
            c.press("Redrive")
            wait_until(lambda: len(dead_messages(c)) == 2, "only the held dead letters")
            c.broker.worker("pay", "cat >&2; exit 100", "--count", 4, "--quiet").end()

        c.go("try")
        c.go("dead?queue=mail")
        c.press("Redrive what is shown…")
        c.sees("Nothing to redrive")
        equal(c.log(), [], "the browser's log")
    c.gateway.stop()


def offers(c: Console, place: str) -> set[str]:
    c.go("try")
    c.go(place)
    c.until("!document.querySelector('main[aria-busy]')")
    return {text.removesuffix("…") for text in c.texts(".head button")}


def tasks_with_steps(c: Console) -> dict[str, int]:
    tasks = {"dead with steps": c.submit("order")}
    worker = Client(c.broker.port, features=STEPS).work("order")
    ref = begin(worker)
    record(worker, ref, step_entry("Run", "charge"))
    worker.settle("Reject", ref, b"no")

    tasks["with steps"] = c.submit("order")
    ref = begin(worker)
    record(worker, ref, step_entry("Receive", "ok", b"approval", "Scheduled", 3_600_000))
    tasks["child"] = worker.put("part", parent=ref["task"])
    suspend(worker, ref, ("Receive", "approval"), delay_ms=3_600_000)
    return tasks


def move_is_offered_where_the_broker_accepts_it(scratch: pathlib.Path) -> None:
    with Console(scratch) as c:
        tasks = tasks_with_steps(c)
        tasks["dead member"] = c.submit("doomed", "--group", "past")
        c.broker.worker("doomed", "exit 100", "--count", 1, "--quiet").end()
        tasks |= {name: c.submit("plain") for name in ("ready", "awaited", "also awaited", "with a message")}
        tasks["delayed"] = c.submit("plain", "--delay", "1h")
        tasks["waiting"] = c.submit("later", "--after", f"{tasks['awaited']},{tasks['also awaited']}")
        tasks["member"] = c.submit("plain", "--group", "album")
        tasks["callback"] = c.submit("later", "--after-group", "album")
        c.broker.run("task", "send", tasks["with a message"], "go", "-p", "1")

        offered = {name for name, task in tasks.items() if "Move" in offers(c, f"tasks/{task}")}
        equal(offered, {"ready", "delayed", "dead member"}, "the tasks whose page offers a move")
        pictures(c, "task-not-movable")
        for name in tasks.keys() - offered:
            refusal = c.broker.run("task", "move", tasks[name], "--target", "elsewhere", status=None)
            assert "cannot be moved" in refusal.stderr, f"{name}: {refusal}"

        for queue in "order", "part", "later":
            assert "Move all" not in offers(c, f"tasks?queue={queue}"), queue
        c.go("tasks?from=2020-01-01T00:00")
        c.press("Move all…")
        c.sees("Move 3 tasks?", "dialog")
        c.sees(f"It leaves out {len(tasks) - 3} tasks that cannot be moved.", "dialog")
        c.fill(target="elsewhere")
        pictures(c, "move-all")
        c.click("Move", "dialog button")
        c.sees("3 tasks moved.")
        equal(len(c.broker.ask("task", "ls", "--queue", "elsewhere")), 3, "moved tasks")
        equal(offers(c, f"tasks/{tasks['ready']}"), set(), "the actions on the old id of a moved task")
    c.gateway.stop()


def retry_pause_and_cancel_are_offered_where_they_work(scratch: pathlib.Path) -> None:
    with Console(scratch, cancel_grace="1h") as c:
        expired = c.submit("late", "--expires", "1ms", "--retention", "1h")
        wait_until(lambda: c.task(expired)["state"] == "expired", "the expiry")
        equal(offers(c, f"tasks/{expired}"), {"Run again", "Erase"}, "an expired task")
        equal(offers(c, "tasks?queue=late"), {"Open by id"}, "a search that finds only that")
        assert c.broker.run("task", "retry", expired, status=None).returncode != 0

        running = c.submit("slow")
        worker = Client(c.broker.port).work("slow")
        worker.report("Start", worker.ref())
        wait_until(lambda: c.task(running)["state"] == "started", "the start")
        equal(offers(c, f"tasks/{running}"), {"Pause", "Cancel task", "Erase"}, "a running task")
        c.broker.run("task", "cancel", running)
        equal(offers(c, f"tasks/{running}"), {"Erase"}, "a task that is being cancelled")
    c.gateway.stop()


def an_administrator_sees_claims_and_the_causes_of_other_namespaces(scratch: pathlib.Path) -> None:
    claims = ["corp:email=*@example.com", "corp:repository=acme/shop && corp:environment=prod", f"corp:groups={MARKUP}",
              "corp:groups=0b6f1c52-6f3d-4a57-9d0e-3c1a7e5b8f24", "corp:groups=cn=ops,dc=example"]
    with socket.socket() as provider, Console(scratch) as c:
        provider.bind(("127.0.0.1", 0))  # it refuses connections, because nobody logs in through it
        oidc = f"corp issuer=https://127.0.0.1:{provider.getsockname()[1]} audience=hillock"
        if "built without" in offline("--check-config", "--data", scratch, "--oidc", oidc).stderr:
            raise Skip("hillockd was built without libjose")
        c.gateway.stop()
        c.broker.end(signal.SIGTERM)
        c.broker = Broker(scratch / "with-provider", oidc=f'"{oidc}"')
        c.gateway = Gateway(c.broker.url)
        fail_with(c, "pay", ["order 1 not found"])
        fail_with(c, "pay", ["order 2 not found", "order 3 not found"], "--namespace", "shop")

        (scratch / "token").write_text(TOKEN)
        principals = [{"name": "root", "vnets": ["*"], "token_file": "token"}, {"name": "staff", "claims": claims}]
        rules = [{"effect": "allow", "principal": "root", "verbs": ["*"], "target": "*", "vnet": "*"}]
        (scratch / "site.json").write_text(json.dumps({"principals": principals, "rules": rules}))
        c.broker.run("apply", "-f", scratch / "site.json")

        c.go("access")
        c.fill(token=TOKEN + ENTER)
        c.sees(MARKUP, "td.claims")
        equal(sorted(c.texts("td.claims code")), sorted(claims), "the claims")
        c.check("td.claims")
        pictures(c, "claims")

        c.go("dead")
        c.sees("namespace shop", "td")
        pictures(c, "causes-of-namespaces")
        c.press("order * not found")
        wait_until(lambda: "vnet=shop" in c.send("/url", "GET"), "the other namespace")
        c.answer("Drop what is shown", "Drop")
        c.sees("2 dead letters dropped.")
        equal(dead_messages(c, "--token-file", str(scratch / "token")), ["order 1 not found"], "what is left")
    c.gateway.stop()


if __name__ == "__main__":
    main([a_cause_is_listed_redriven_and_dropped_exactly, a_redrive_announces_only_the_dead_letters_that_it_takes,
          move_is_offered_where_the_broker_accepts_it, retry_pause_and_cancel_are_offered_where_they_work,
          an_administrator_sees_claims_and_the_causes_of_other_namespaces])
