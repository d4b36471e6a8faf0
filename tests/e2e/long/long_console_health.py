"""The console never shows "not checked" as "healthy": failing queues, dead connections, no majority. Usage: BUILD_DIR [TEST...]"""

import pathlib
import signal

from broker import Broker, equal, main, wait_until
from browser import ENTER, Browser
from cluster import Cluster
from gateway import Gateway
from scenarios_doctor import problems, submit

LIVE = "document.querySelector('.session .badge').textContent === 'live'"
WELL = "document.body.textContent.includes('all is well')"


def the_overview_shows_what_doctor_finds(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)
    with Browser(scratch) as b:
        b.open(gateway.url)
        b.until(f"{LIVE} && {WELL}")
        broker.worker("mail", "exit 65", "--quiet")
        submit(broker, "mail", ["x"] * 5)
        broker.run("submit", "mail", "--require", "gpu > 1")
        broker.run("submit", "far", "--vnet", "shop")
        for text in ("Tasks in mail are failing", "Tasks in mail match no worker", "No worker serves far (namespace shop)"):
            b.sees(text)
        equal(b.value(WELL), False, "all is well")
        b.until("[...document.querySelectorAll('tr')]"
                ".some(row => /^mail\\s+failing\\s/.test(row.innerText) && row.cells[6].innerText === '5')")
        b.press("Start a worker")
        b.sees("far", "h1")
        b.sees("Namespace: shop")
    gateway.stop()


def a_closed_queue_is_shown_until_it_is_opened(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.run("queue", "create", "mail")
    broker.run("queue", "close", "mail")
    gateway = Gateway(broker.url)
    with Browser(scratch) as b:
        b.open(gateway.url)
        b.sees("mail is closed to new tasks")
        equal(b.value(WELL), False, "all is well")

        b.press("See the queue")
        b.sees("closed", "h1")
        b.press("All queues")
        b.sees("closed", "td .badge")

        b.press("mail")
        b.press("Open to new tasks")
        b.sees("New tasks are accepted again.")
        b.until("!document.querySelector('h1').textContent.includes('closed')")
        equal(broker.ask("queue", "show", "mail")["closed"], False, "the queue is closed")
        b.open(gateway.url)
        b.until(f"{LIVE} && {WELL}")
    gateway.stop()


def a_cell_without_the_default_namespace_shows_its_problems(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", cell="big", cell_owners='"*=main,shop=big,lab=big"')
    broker.run("submit", "far", "--vnet", "shop")
    broker.run("namespace", "pause", "lab", "--to", "c")
    gateway = Gateway(broker.url)
    with Browser(scratch) as b:
        b.open(gateway.url)
        for text in "No worker serves far (namespace shop)", 'Check the move of namespace "lab"', 'belongs to cell "main"':
            b.sees(text)
        b.until(LIVE)
    gateway.stop()


def what_a_user_may_not_see_is_no_warning(scratch: pathlib.Path) -> None:
    broker, admin = Broker(scratch / "data"), scratch / "admin"
    admin.write_text(broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
    token = broker.ask("principal", "add", "bob", "--with-token", "--token-file", admin)["secret"]
    gateway = Gateway(broker.url)
    with Browser(scratch) as b:
        b.send("/url", url=gateway.url)
        b.fill(token=token + ENTER)
        b.sees("queues that you may not see", "ul.list li")
        equal(b.texts("ul.list li .badge"), ["not checked"], "what needs attention")
    gateway.stop()


def a_search_is_retried_moved_and_cancelled_as_a_whole(scratch):
    def states(queue):
        return [row["state"] for row in broker.ask("task", "ls", "--queue", queue, "--limit", 100)]
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)
    for queue in "mail", "other":
        broker.run("queue", "create", queue, "--retention", "1h")
        submit(broker, queue, ["x"] * 60)
    broker.worker("mail", "exit 65", "--quiet", "--count", 60).end()
    with Browser(scratch) as b:
        for search, verb, result, fields in (("mail&state=failed", "Retry", "retried", {}), ("mail", "Move", "moved", {"target": "later"}),
                                             ("later", "Cancel", "cancelled", {})):
            b.open(f"{gateway.url}/#/tasks?queue={search}")
            b.press(f"{verb} all…")
            b.sees(f"{verb} 60 tasks?")
            if verb == "Cancel":
                broker.run("submit", "later")
            b.fill(**fields)
            b.click(verb, "dialog button")
            b.sees(f"60 tasks {result}.")
        b.open(f"{gateway.url}/#/tasks?queue=other")
        b.press("Cancel all…")
        b.sees("Cancel 60 tasks?")
        b.value("void (window.fetch = () => new Promise(() => {}))")
        b.click("Cancel", "dialog button")
        b.send("/refresh")  # as a new login does
        b.sees("was interrupted before it had changed all 60 tasks")
    equal((states("later").count("ready"), states("other")), (1, ["ready"] * 60), "the tasks that were not counted")
    gateway.stop()


def frozen_processes_are_not_live(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="60s")
    gateway = Gateway(broker.url)
    with Browser(scratch) as b:
        b.open(gateway.url)
        for frozen in (gateway, broker):
            b.until(f"{LIVE} && {WELL}")
            frozen.process.send_signal(signal.SIGSTOP)
            b.sees("This data is out of date. Last updated:")
            equal(b.value(f"[{LIVE}, {WELL}]"), [False, False], "live, and all is well")
            frozen.process.send_signal(signal.SIGCONT)
        b.until(f"{LIVE} && {WELL}")
        awake = "(() => { const now = Date.now; Date.now = () => now() + 36e5; document.dispatchEvent(new Event('visibilitychange')); })()"
        equal(b.value(f"({awake}, [{LIVE}, {WELL}])"), [False, False], "after an hour of sleep")
        b.until(f"{LIVE} && {WELL}")
    gateway.stop()


def it_opens_and_logs_in_without_a_majority(scratch: pathlib.Path) -> None:
    nodes = Cluster(scratch).start()
    token = nodes.ask("principal", "add", "ops", "--admin", "--with-token")["secret"]
    gateway = Gateway(nodes.urls())
    wait_until(lambda: gateway.ask("GET", "/v1/queues", status=None, token=token).status == 200, "the gateway's client")
    with Browser(scratch) as b:
        for name in "ab":
            nodes.end(name)
        b.send("/url", url=gateway.url)
        b.fill(token=token + ENTER)
        b.sees("Node a is down. Node b is down.")
        nodes.start("a")
        b.until(f"document.querySelector('.session') && {LIVE}")
        b.sees("Node b is down")
        nodes.end("a")
        b.send("/refresh")
        b.sees("Node a is down. Node b is down.", "[role=alert]")
        equal(b.value(f"[{LIVE}, {WELL}]"), [False, False], "live, and all is well")
        nodes.start("a")
        b.until(LIVE)
    gateway.stop()


def workers_that_take_nothing_are_found(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.worker("slow", "sleep 600", "--name", "w", "--quiet")
    submit(broker, "slow", ["x"] * 50)
    wait_until(lambda: broker.ask("queue", "show", "slow")["oldest_ready_ms"] > 2500, "a backlog")
    equal(problems(broker), set(), "a busy worker")
    broker.run("worker", "drain", "w")
    wait_until(lambda: problems(broker) == {("no_taker", "default", "slow")}, "a draining worker")


def many_queues_give_a_short_report(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)
    for number in range(450):
        gateway.ask("POST", f"/v1/submit/q{number}", "", 202)
    submit(broker, "largest", ["x"] * 2)
    row = next(row for row in gateway.ask("GET", "/v1/doctor?queues").json if row["check"] == "workers")
    equal((row["count"], len(row["findings"]), row["findings"][0]["queue"]), (451, 10, "largest"), "queues without a worker")
    gateway.stop()


main([a_search_is_retried_moved_and_cancelled_as_a_whole, a_cell_without_the_default_namespace_shows_its_problems,
      the_overview_shows_what_doctor_finds, frozen_processes_are_not_live, it_opens_and_logs_in_without_a_majority,
      workers_that_take_nothing_are_found, many_queues_give_a_short_report, what_a_user_may_not_see_is_no_warning,
      a_closed_queue_is_shown_until_it_is_opened])
