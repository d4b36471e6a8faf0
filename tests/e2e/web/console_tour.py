"""For people, not for the suite. Usage: BUILD_DIR pictures history (every page into BUILD_DIR/../console), or BUILD_DIR speed."""

import base64
import json
import pathlib
import signal
import statistics
import time

from broker import BUILD, HILLOCK, Broker, Process, main, started
from browser import ENTER, Browser
from cluster import Cluster
from console_page import MARKUP, ORDER, PAGES
from gateway import Gateway
from long_console_history import write_activity


def take(page: Browser, name: str) -> None:
    for view, theme, width in (("phone", "light", 390), ("dark", "dark", 1280), ("light", "light", 1280)):
        page.theme(theme)
        page.resize(width, 720)
        page.picture(BUILD.resolve().parent / "console" / f"{name}-{view}.png")


def pictures(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)

    def visit(scene: str, places: dict[str, str]) -> None:
        for name, place in places.items():
            page.open(f"{gateway.url}/#/{place}")
            time.sleep({"overview": 9, "queues": 4, "task": 2}.get(name, 0) * (scene != "empty"))  # rates and logs take a while
            take(page, f"{scene}-{name}")

    def submit(kind: str, count: int, *options: str) -> int:
        payload = json.dumps({"item": "Teapot", "count": 2, "to": {"city": "Zürich"}, "tags": ["fragile"]})
        return [broker.ask("submit", kind, "-p", payload, *options) for _ in range(count)][0]["id"]

    with Browser(scratch) as page:
        every = {name or "overview": name for name in PAGES}
        visit("empty", every)

        gateway.ask("POST", "/v1/types/shop.v1.Order", ORDER)
        film = submit("media.v1.Transcode", 5)
        broker.worker("media.v1.Transcode", "for i in $(seq 900); do echo progress 0.4 second pass; echo log 1 part $i is written; "
                      "sleep .5; done >&3", "--name", "gpu-1", "-p", "gpu=A100", "-p", "vram_gb=80")
        for kind in ("shop.v1.Order", "mail.v1.Send", "search.v1.Index"):
            broker.worker(kind, "cat", "--quiet", "--name", kind.split(".")[0] + "-1", "-p", "gpu=A100", "-p", "vram_gb=16")
        order = submit("shop.v1.Order", 3)
        Process(["sh", "-c", 'for i in $(seq 900); do seq $((i % 7)); sleep 1; done | "$0" -s "$1" submit mail.v1.Send --lines -', HILLOCK,
                 broker.url])
        broker.run("schedule", "add", "reindex", "--every", "2s", "--type", "search.v1.Index")
        broker.run("schedule", "add", "newsletter", "--cron", "0 7 * * 1", "--timezone", "Europe/Berlin", "--type", "mail.v1.Send")
        visit("busy", every | {"directory": "directory?where=has(gpu) %26%26 vram_gb >= 40", "try": f"try?type=shop.v1.Order&like={order}",
                               "task": f"tasks/{film}", "worker": "workers/gpu-1", "queue": "queues/mail.v1.Send"})

        broker.worker("billing.v1.Charge", "case $HILLOCK_TASK_ID in *[147]) echo the card is declined; exit 100;; esac >&2; "
                      "echo 'connect to payments:443: connection refused' >&2; exit 1", "--quiet", "--name", "billing-1")
        dead = submit("billing.v1.Charge", 40)
        submit("report.v1.Render", 12)
        broker.run("queue", "pause", "mail.v1.Send")
        picky = submit("media.v1.Transcode", 1, "--require", "vram_gb > 100")
        visit("trouble", {"overview": "", "queues": "queues", "queue": "queues/report.v1.Render", "task": f"tasks/{dead}",
                          "waiting": f"tasks/{picky}", "dead": "dead"})
        page.press("Redrive what is shown…")
        take(page, "trouble-dialog")
        page.fill(rate="1" + ENTER)
        page.sees("2 of")
        take(page, "trouble-redrive")
        for client in started[started.index(page) + 1:]:  # they have no token
            client.kill_group()
        token = broker.ask("principal", "add", "ada", "--admin", "--with-token")["secret"]
        page.sees("Log in")
        take(page, "closed-login")
        page.fill(token=token + ENTER)
        page.sees("Log out")
        visit("closed", {"access": "access?principal=ada&target=mail.v1.Send", "queues": "queues"})
        broker.end(signal.SIGKILL)
        page.sees("No contact")
        take(page, "trouble-away")

        nodes = Cluster(scratch).start()
        nodes.run("queue", "ls")
        gateway = Gateway(nodes.urls())
        visit("busy", {"cluster": "cluster"})
        nodes.end("c")
        page.sees("Node c is down")
        take(page, "trouble-cluster")


def history(scratch: pathlib.Path) -> None:
    """Charts, search, graphs and limits, on a broker with a day behind it."""
    Broker(scratch / "data").end(signal.SIGTERM)
    write_activity(scratch / "data", {"mail.v1.Send": 40, "billing.v1.Charge": 0.4, "media.v1.Resize": 12})
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)

    def submit(kind: str, *options: object) -> int:
        return broker.ask("submit", kind, "-p", '{"order": 17, "amount": 49.9, "currency": "EUR"}', *options)["id"]

    def many(target: str, count: int) -> None:
        gateway.ask("POST", f"/v1/submit/{target}", "x\n" * count, 202, headers={"Content-Type": "application/x-ndjson"})

    gateway.ask("POST", "/v1/queues/mail.v1.Send?concurrency=50&key-concurrency=5&rate=100/s&key-rate=10/h&fair=key&history=1d")
    gateway.ask("POST", "/v1/queues/mail.v1.Send/limit?pattern=trial-*&concurrency=1&rate=2/h")
    gateway.ask("POST", "/v1/queues/billing.v1.Charge?max-attempts=3&backoff-min=200ms&backoff-max=1s&history=1d")
    for key, count in (("acme", 400), ("globex", 25), ("trial-7", 9)):
        many(f"mail.v1.Send?flow-key={key}", count)
    held = broker.ask("task", "ls", "--flow-key", "trial-7", "--newest", "--limit", 1)[0]["id"]
    submit("mail.v1.Send", "--require", 'region == "eu"')
    many("media.v1.Resize?group=album-42", 10000)
    submit("media.v1.Publish", "--after-group", "album-42")
    order = submit("shop.v1.Order")
    parts = [submit("stock.v1.Reserve", "--after", order) for _ in range(12)]
    dead = submit("billing.v1.Charge", "--after", order, "--key", "order-17", "--header", "order=17", "--flow-key", "acme",
                  "--execution", "30s")
    submit("mail.v1.Send", "--after", submit("shop.v1.Ship", "--after", ",".join(map(str, [*parts, dead]))))
    split = submit("video.v1.Split")
    many(f"video.v1.Encode?group=film-7&after={split}", 200)
    step = join = submit("video.v1.Join", "--after-group", "film-7")
    for kind in ("Check", "Sign", "Upload", "Announce"):
        step = submit(f"video.v1.{kind}", "--after", step)
    odd = submit("mail.v1.Send", "--flow-key", MARKUP, "--key", "k" * 120, "--header", f"note={MARKUP}", "--delay", "1h")
    broker.run("schedule", "add", "newsletter", "--cron", "0 7 * * 1", "--timezone", "Europe/Berlin", "--type", "mail.v1.Send",
               "-p", '{"list": 3}')
    broker.worker("mail.v1.Send", "cat", "--quiet", "--name", "mail-1")
    for kind, count, program in (("shop.v1.Order", 1, "cat"), ("stock.v1.Reserve", 9, "cat"),
                                 ("video.v1.Split", 1, "cat"), ("video.v1.Encode", 30, "cat"),
                                 ("media.v1.Resize", 40, "case $HILLOCK_TASK_ID in *7) echo not an image >&2; exit 100;; esac"),
                                 ("billing.v1.Charge", 3, "echo 'connect to payments:443: connection refused' >&2; exit 1")):
        broker.worker(kind, program, "--count", count, "--quiet", "--name", kind.split(".")[0] + "-1").end()
    with Browser(scratch) as page:
        page.open(f"{gateway.url}/#/queues/mail.v1.Send?last=hour")  # for docs/images/console.png, through pngquant
        page.devtools("Emulation.setScrollbarsHidden", hidden=True)
        page.resize(1200, 796)
        (BUILD.resolve().parent / "console" / "readme.png").write_bytes(base64.b64decode(page.devtools("Page.captureScreenshot")["data"]))
        for name, place in {"overview": "", "queue": "queues/mail.v1.Send?last=hour", "search": "tasks?flow_key=acme",
                            "found": "tasks?header=order%3D17", "payload": "tasks?contains=eur",
                            "held": f"tasks/{held}", "split": f"tasks/{split}",
                            "join": f"tasks/{join}", "members": "groups/film-7", "odd": f"tasks/{odd}",
                            "group": "groups/album-42", "dead": "dead", "schedule": "schedules/newsletter",
                            "try": "try?type=mail.v1.Send&flow-key=acme", "task": f"tasks/{dead}"}.items():
            page.open(f"{gateway.url}/#/{place}")
            take(page, f"history-{name}")
        page.press("Run again…")
        take(page, "history-again")


def speed(scratch: pathlib.Path) -> None:
    """Each time ends when the frame that shows it is drawn."""
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)
    drawn = "new Promise(go => requestAnimationFrame(() => setTimeout(() => go(performance.now()))))"

    def say(what: str, times: list[float]) -> None:
        print(f"{what}: median {statistics.median(times):.0f} ms, from {min(times):.0f} to {max(times):.0f}")

    def first_page() -> float:
        page.send("/url", url="about:blank")
        page.devtools("Network.clearBrowserCache")
        time.sleep(1)
        page.open(gateway.url)
        return page.until("window.shown")

    with Browser(scratch) as page:
        page.devtools("Page.addScriptToEvaluateOnNewDocument", source="""new MutationObserver(() => document.querySelector('.tiles') &&
            setTimeout(() => window.shown ??= performance.now())).observe(document, {childList: true, subtree: true})""")
        say("first page with its figures, empty cache", [first_page() for _ in range(9)])
        for team in range(200):
            for sent in [gateway.begin("POST", f"/v1/submit/team{team * 77 % 200}.v1.Job{job}", "x") for job in range(50)]:
                assert sent.getresponse().status == 202
        say("the same with 10,000 queues", [first_page() for _ in range(3)])
        page.open(f"{gateway.url}/#/queues")
        page.sees("of 10,000")
        say("a key in the filter of 10,000 queues", [page.value(f"""(async () => {{
            const field = document.querySelector('[name=filter]'), begun = performance.now();
            field.value = a;
            field.dispatchEvent(new Event('input'));
            return await {drawn} - begun; }})()""", "team17 job4"[:abs(length)]) for length in range(-11, 12)])


main([pictures, history, speed])
