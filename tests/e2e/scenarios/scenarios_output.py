"""Aliases of options, -o raw, and the zones of printed times. Usage: run.py scenarios_output BUILD_DIR [TEST...]"""

import json
import os
import re
import subprocess

from broker import Broker, HILLOCK, Process, Skip, WAIT_S, contains, equal, main, wait_until
from gateway import Gateway


def run(broker, *args, status=0, **env):
    done = subprocess.run([str(HILLOCK), *map(str, args), "--server", broker.url], capture_output=True, timeout=WAIT_S,
                          stdin=subprocess.DEVNULL, env={**os.environ, **env}, check=False)
    equal(done.returncode, status, f"hillock {args}: {done.stderr!r}")
    return done


def both_names_of_an_option_do_the_same(tmp):
    broker = Broker(tmp / "data", queue_retention="1h")
    gateway = Gateway(broker.url)
    broker.worker("slow.v1.A", "sleep 60", "--concurrency", "8", "--namespace", "shop")
    tasks = []
    for limit, namespace in ("attempt-timeout", "namespace"), ("execution", "vnet"), ("total-timeout", "vnet"), ("close", "namespace"):
        tasks.append(broker.ask("submit", "slow.v1.A", f"--{limit}", "200ms", "--max-attempts", "1", f"--{namespace}", "shop")["id"])
        path = f"/v1/submit/slow.v1.A?{limit.replace('-', '_')}=200ms&max_attempts=1&{namespace}=shop"
        tasks.append(gateway.ask("POST", path, b"", status=None).json["id"])
    for task in tasks:
        equal(json.loads(run(broker, "task", "wait", task, "--vnet", "shop", "-o", "json", status=3).stdout)["code"], "TIMEOUT", "its end")
    gateway.stop()
    for name in "at-most-once", "never-again":
        contains(run(broker, "submit", "a", f"--{name}=1", status=1).stderr.decode(), f"--{name} takes no value")
    for command, name in ("gateway", "read-timeout"), ("gateway", "patience"), ("bridge", "start-timeout"), ("bridge", "patience"):
        contains(run(broker, command, f"--{name}", "0", status=1).stderr.decode(), f"--{name} 0: ")
    contains(run(broker, "submit", "a", "--total-timeout", "1s", "--close", "2s", status=1).stderr.decode(), "given twice")
    page = " ".join(broker.run("submit", "--help").split())
    contains(page, "--attempt-timeout D")
    contains(page, "Alias: --execution.")


def a_definitions_file_takes_both_names(tmp):
    broker = Broker(tmp / "data")
    schedule = {"name": "s", "every": "1h", "type": "a.v1.B", "namespace": "shop", "attempt_timeout": "5s", "total_timeout": "1m"}
    (tmp / "file").write_text(json.dumps({"schedules": [schedule]}))
    run(broker, "apply", "-f", tmp / "file")
    stored = json.loads(run(broker, "export", "--namespace", "shop").stdout)["schedules"][0]
    equal((stored["execution"], stored["close"]), ("5s", "1m"), "exported under the released names")
    (tmp / "file").write_text(json.dumps({"schedules": [{**schedule, "close": "2m"}]}))
    contains(run(broker, "apply", "-f", tmp / "file", status=1).stderr.decode(), "two names of one field")


def raw_output_is_the_bytes_of_the_result(tmp):
    broker = Broker(tmp / "data", queue_retention=0)
    broker.worker("echo.v1.A", "cat")
    broker.worker("fail.v1.A", "false")
    Process([HILLOCK, "serve", "echo.v1.B", "--exec", "cat", "--server", broker.url])
    for payload in b"", b"\xff\x00no newline", os.urandom(3 << 20):
        (tmp / "in").write_bytes(payload)
        done = run(broker, "submit", "echo.v1.A", "-f", tmp / "in", "--wait", "-o", "raw")
        equal(done.stdout == payload, True, f"submit --wait of {len(payload)} bytes")
        task = int(run(broker, "submit", "echo.v1.A", "-f", tmp / "in", "--retention", "1h", "-o", "id").stdout)
        equal(run(broker, "task", "wait", task, "-o", "raw").stdout == payload, True, f"task wait of {len(payload)} bytes")
        done = run(broker, "call", "echo.v1.B", "-f", tmp / "in", "--wait", "-d", "1m", "-o", "raw")
        equal(done.stdout == payload, True, f"call of {len(payload)} bytes")
    done = run(broker, "submit", "fail.v1.A", "--max-attempts", "1", "--wait", "-o", "raw", status=3)
    equal(done.stdout, b"", "a failed task prints no result")
    contains(done.stderr.decode(), "has no result")
    for line in "queue ls", "submit a", "submit a - --wait --lines", "submit a --wait --updates", "call a --all", "task wait 1 -f x":
        contains(run(broker, *line.split(), "-o", "raw", status=1).stderr.decode(), "hillock: -o raw ")
    for line in "queue ls", "submit a - --lines":
        contains(run(broker, *line.split(), "-o", "id", status=1).stderr.decode(), "hillock: -o id ")


def times_name_their_zone_and_can_be_pasted(tmp):
    if not os.path.exists("/usr/share/zoneinfo/Asia/Tokyo"):
        raise Skip("no time zones")
    broker = Broker(tmp / "data")
    task = broker.ask("submit", "a.v1.B", "--delay", "1h")["id"]
    for zone, suffix in ("UTC", "UTC"), ("Asia/Tokyo", r"\+0900 JST"), ("America/Sao_Paulo", "-0300"):
        time = rf"\d{{4}}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{{3}} {suffix}"
        shown = re.search(rf"(?m)^submitted +({time})$", run(broker, "task", "show", task, TZ=zone).stdout.decode())[1]
        equal(len(broker.ask("task", "ls", "--from", shown)), 1, f"tasks from {shown}")
        wait_until(lambda: re.search(f"until {time}", run(broker, "task", "why", task, TZ=zone).stdout.decode()), "task why has the zone")
    for name, more, want in ("tokyo", ["--timezone", "Asia/Tokyo"], "06:00:00.000 +0900 JST"), ("plain", [], "06:00:00.000 UTC"):
        added = run(broker, "schedule", "add", name, "--cron", "0 6 * * *", "--type", "a", *more, TZ="Europe/Berlin")
        contains(added.stdout.decode(), want)
        contains(run(broker, "schedule", "ls", TZ="Europe/Berlin").stdout.decode(), want)
    once = run(broker, "schedule", "add", "once", "--at", "2099-12-24 18:00", "--timezone", "Asia/Tokyo", "--type", "a", TZ="UTC")
    contains(once.stdout.decode(), "2099-12-24 18:00:00.000 +0900 JST")


if __name__ == "__main__":
    main([both_names_of_an_option_do_the_same, a_definitions_file_takes_both_names, raw_output_is_the_bytes_of_the_result,
          times_name_their_zone_and_can_be_pasted])
