"""/metrics, /healthz and /readyz of real brokers, and the files of docs/monitoring. Usage: run.py scenarios_metrics BUILD_DIR [TEST...]"""

import json
import os
import pathlib
import re
import shutil
import signal
import socket
import ssl

from broker import BUILD, WAIT_S, Broker, Process, Skip, contains, equal, main, offline, wait_until
from cluster import Cluster
from prometheus import DOCS, HTTP, ROOT, get, port_of, promtool, scrape
from wire import Closed, Connection

TABLE = offline("--print-metrics").stdout
ROWS = [[cell.strip(" `") for cell in line.split("|")[1:]] for line in TABLE.splitlines() if line.startswith("| `")]


def series_tell_what_has_happened(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", flags=HTTP, metrics_queues=2)
    broker.run("queue", "create", "mail", "--length-max", 1, "--vnet", "lab")
    broker.run("submit", "mail", "--vnet", "lab")
    contains(broker.run("submit", "mail", "--vnet", "lab", status=None).stderr, "limit")
    worker = broker.worker("job", "exit $(cat)")
    broker.run("submit", "job", "-p", 0, "--wait")
    broker.run("submit", "job", "-p", 100, "--wait", status=3)
    broker.run("task", "cancel", broker.ask("submit", "third")["id"])
    got = scrape(broker)
    for name in ('queue_tasks{vnet="lab",queue="mail",state="ready"}', 'queue_tasks{vnet="default",queue="job",state="dead"}',
                 'queue_workers{vnet="default",queue="job"}', 'queue_settled_total{vnet="default",queue="job",outcome="failed"}',
                 'submits_refused_total{code="QUEUE_FULL"}', 'tasks_settled_total{outcome="cancelled"}', "tasks_dead_total", "ready",
                 'task_run_seconds_count{outcome="done"}', 'task_run_seconds_count{outcome="failed"}', "queues_unlisted"):
        equal(got["hillock_" + name], 1, name)
    equal(got["hillock_submit_confirm_seconds_count"], 4, "confirms")
    equal(got['hillock_log_sync_seconds_bucket{le="+Inf"}'], got["hillock_log_syncs_total"], "syncs")
    worker.end(signal.SIGTERM)
    equal(broker.end(signal.SIGTERM), 0, "exit")


def odd_requests_get_clear_answers(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", flags=HTTP, conns_max=1)
    with socket.create_connection(("127.0.0.1", broker.port)):
        for request, part in ((b"GET /metrics HTTP/1.0\n\n", "\nhillock_queues_unlisted 0\n"), (b"GET / HTTP/1.1\n\n", "hillock gateway"),
                              (b"GET /healthz HTTP/1.1\nCookie: " + b"x" * 100000, " 431 "), (b"\x16\x03\x01", "not HTTP"),
                              (b"POST /metrics HTTP/1.1\n\n" + b"x" * 100000, "Allow: GET"),
                              (b"HEAD /metrics HTTP/1.1\n\n", "close\r\n\r\n$")):
            with socket.create_connection(("127.0.0.1", port_of(broker)), WAIT_S) as link:
                link.sendall(request)
                link.shutdown(socket.SHUT_WR)
                contains(link.makefile("rb").read().decode() + "$", part)
    with socket.create_connection(("127.0.0.1", port_of(broker))):
        equal(get(broker, "/readyz"), (200, "ok\n"), "ready")
        equal(broker.end(signal.SIGTERM), 0, "exit")
    for urls, words in ((["https://127.0.0.1:1"], "needs tls_cert"), (["http://127.0.0.1:1", "tcp://127.0.0.1:1"], "the same address"),
                        (["http://127.0.0.1:1/metrics"], "http://HOST:PORT"), (["http://127.0.0.1:1"], "no client can connect")):
        contains(offline("--check-config", "--data", scratch, *(f"--listen={url}" for url in urls)).stderr, words)


def a_closed_broker_shows_what_the_token_may_see(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", flags=(*HTTP, "--listen", f"unix://{scratch}/socket"))
    broker.url = f"unix://{scratch}/socket"
    broker.run("submit", "plain")
    broker.run("submit", "secret", "--vnet", "lab")
    tokens = {name: broker.ask("principal", "add", name, "--vnets", vnet, "--with-token")["secret"]
              for name, vnet in (("prometheus", "monitoring"), ("member", "default"), ("tenant", "lab"))}
    broker.run("acl", "add", "allow", "prometheus", "see", "*", "--vnet", "*")
    equal([get(broker, "/metrics", token)[0] for token in ("", "wrong", tokens["tenant"])], [401, 401, 403], "refusals")
    for name, answer in (("prometheus", "yes"), ("tenant", "no")):  # the gateway asks this before it answers its own /metrics
        done = broker.run("acl", "test", name, "see", "hillock.metrics", "--vnet", "default", status=None)
        contains(done.stdout, f"allowed  {answer}")
    equal([get(broker, path)[0] for path in ("/healthz", "/readyz")], [200, 200], "probes")
    for name, queues in (("prometheus", {"plain", "secret"}), ("member", {"plain"})):
        equal(set(re.findall(r'queue="(\w+)"', " ".join(scrape(broker, tokens[name])))), queues, name)
    broker.run("acl", "add", "deny", "member", "see", "hillock.metrics")
    equal(get(broker, "/metrics", tokens["member"])[0], 403, "denied")
    equal(broker.end(signal.SIGTERM), 0, "exit")
    contains((broker.data / "audit.log").read_text(), '"metrics"')


def https_follows_the_settings_of_tls_and_a_reload(scratch: pathlib.Path) -> None:
    certs = BUILD.resolve() / "tests/certs"
    if "without TLS" in offline("--check-config", "--listen", "tls://127.0.0.1:0").stderr:
        raise Skip("built without TLS")
    tls = ssl.create_default_context(cafile=certs / "ca.pem")
    tls.set_alpn_protocols(["h2", "http/1.1"])

    def install(name: str) -> None:
        for suffix in ("pem", "key"):
            shutil.copy(certs / f"{name}.{suffix}", scratch / suffix)

    def refused() -> bool:
        try:
            return "hillock_ready 1" not in get(broker, "/metrics", tls=tls)[1]
        except (ssl.SSLError, ConnectionError):
            return True
    install("server")
    broker = Broker(scratch / "data", flags=("--listen", "https://127.0.0.1:0"), tls_cert=f'"{scratch}/pem"', tls_key=f'"{scratch}/key"',
                    tls_ca=f'"{certs}/ca.pem"', tls_verify="required")
    equal(refused(), True, "without a certificate")
    tls.load_cert_chain(certs / "client.pem", certs / "client.key")
    equal(refused(), False, "with one")
    install("other-server")
    broker.run("node", "reload")
    equal(refused(), True, "a broker of another CA")
    equal(broker.end(signal.SIGTERM), 0, "exit")


def every_node_answers_and_the_leader_has_the_whole_table(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch)

    def start(name: str) -> Process:
        program, *words = cluster.command(name)
        return cluster.nodes.setdefault(name, Process([program, *HTTP, *words]))
    first = start("a")
    equal((get(first, "/healthz")[0], get(first, "/readyz")[0], scrape(first)["hillock_ready"]), (200, 503, 0), "a node that waits")
    nodes = {"a": first, "b": start("b"), "c": start("c")}
    cluster.whole()
    cluster.run("submit", "job")
    equal("http" in json.dumps(cluster.rows()), False, "an address of HTTP is advertised")
    wait_until(lambda: all(get(node, "/readyz")[0] == 200 for node in nodes.values()), "all are ready")
    wait_until(lambda: sum(scrape(node).get("hillock_tasks_submitted_total", 0) for node in nodes.values()) == 1, "one tells of the task")
    text = wait_until(lambda: next((t for node in nodes.values() if "queue=" in (t := get(node, "/metrics")[1])), ""), "the leader")
    promtool("check", "metrics", text=text)
    rows = [row for row in ROWS if "_s3_" not in row[0]]
    equal(set(re.findall(r"# TYPE (\w+) (\w+)", text)) ^ {(row[0], row[2]) for row in rows}, set(), "families against the table")
    equal(set(cluster.ask("stats", at=cluster.leader())) ^ {row[4] for row in rows if row[4]}, set(), "stats against the table")
    cluster.end("bc")
    wait_until(lambda: get(first, "/readyz") == (503, "this node knows of no leader\n"), "not ready without a majority")
    cluster.end("a", signal.SIGTERM)


def rules_board_and_page_fit_the_table(scratch: pathlib.Path) -> None:
    equal((DOCS / "metrics.md").read_text() == TABLE, True, "metrics.md is what hillockd --print-metrics prints")
    promtool("test", "rules", DOCS / "alerts_test.yml")
    rules, board = (DOCS / "alerts.yml").read_text(), (DOCS / "grafana.json").read_text()
    equal((ROOT / "tools/helm/hillock/files/alerts.yml").read_text() == rules, True, "the chart has a copy of the rules")
    equal(set(re.findall(r"alertname: (\w+)", (DOCS / "alerts_test.yml").read_text())), set(re.findall(r"alert: (\w+)", rules)), "tested")
    queries = [target["expr"].replace("$__rate_interval", "1m") for panel in json.loads(board)["panels"] for target in panel["targets"]]
    records = [{"record": f"query{i}", "expr": query} for i, query in enumerate(queries)]
    (scratch / "board.yml").write_text(json.dumps({"groups": [{"name": "board", "rules": records}]}))
    promtool("check", "rules", scratch / "board.yml")
    known = {row[0] + ("_bucket" if row[2] == "histogram" else "") for row in ROWS}
    for name in set(re.findall(r"\b(?:hillock|process)_\w+", rules + board + (DOCS / "README.md").read_text())) - known:
        if name.startswith("hillock_outbox_"):
            contains((ROOT / "tools/outbox/monitor.c").read_text(), f'(out, "{name.removeprefix("hillock_outbox_")}", ')
        else:
            contains((ROOT / "tools/gateway/meter.c").read_text(), name.removeprefix("hillock_gateway_").removesuffix("_bucket"))


def outages_of_a_real_broker_raise_their_alerts(scratch: pathlib.Path) -> None:
    """Each queue has one outage. What happens between two scrapes is repeated every minute for an hour."""
    broker = Broker(scratch / "data", flags=HTTP)
    broker.run("queue", "create", "hanging", "--concurrency", 1)
    broker.run("queue", "create", "retried", "--backoff-min", "1h", "--backoff-max", "1h")
    for queue, script in ("well", "true"), ("failing", "exit 65"), ("retried", "exit 1"), ("hanging", "sleep 600"):
        broker.worker(queue, script, "--concurrency", 2)
    before = scrape(broker)
    for queue, *options in ["well"], ["failing"], ["retried"], ["hanging"], ["hanging"], ["unserved"], ["expiring", "--expires", "1ms"]:
        broker.run("submit", queue, *options)
    ends = 'attempts_total{vnet="default",queue="%s",outcome="%s"}'
    awaited = [ends % ("well", "done"), ends % ("failing", "failed"), ends % ("retried", "failed"),
               'settled_total{vnet="default",queue="expiring",outcome="expired"}',
               'held_seconds_total{vnet="default",queue="hanging",gate="concurrency"}',
               'oldest_ready_age_seconds{vnet="default",queue="unserved"}']
    wait_until(lambda: all(scrape(broker)[f"hillock_queue_{name}"] for name in awaited), "every outage shows")
    series = []
    for name, value in scrape(broker).items():
        step = value - before.get(name, 0) if "_total{" in name else 60 if "_age_" in name and value else 0
        if name.startswith("hillock_queue_"):
            series.append({"series": name, "values": f"{value:f}+{step:f}x60"})
    expected = {"failing": "QueueFailing", "retried": "QueueFailing", "hanging": "QueueStalled", "expiring": "TasksExpire"}
    firing = [*expected.items(), ("unserved", "QueueNotServed"), ("unserved", "QueueOld")]
    test = {"expr": 'count by (alertname, queue) (ALERTS{alertstate="firing",queue!=""})', "eval_time": "25m",
            "exp_samples": [{"labels": f'{{alertname="Hillock{alert}",queue="{queue}"}}', "value": 1} for queue, alert in firing]}
    (scratch / "test.yml").write_text(json.dumps({"rule_files": [str(DOCS / "alerts.yml")],
                                                  "tests": [{"interval": "1m", "input_series": series, "promql_expr_test": [test]}]}))
    promtool("test", "rules", scratch / "test.yml")


def every_connection_that_is_closed_at_a_limit_is_counted(scratch):
    few_files = ["prlimit", "--nofile=128"]
    if os.getuid() == 0:  # root could raise the limit
        few_files += ["setpriv", "--bounding-set=-sys_resource", "--inh-caps=-sys_resource"]
    for figure, options in (("conns_refused_total", {"conns_max": 20}), ("conns_no_descriptor_total", {"before": few_files})):
        broker = Broker(scratch / figure, heartbeat="1m", **options)
        clients, closed = [], 0
        while closed < 3:
            try:
                clients.append(Connection(broker.port))
            except (Closed, ConnectionError):
                closed += 1
        for client in clients:
            client.socket.shutdown(socket.SHUT_WR)
            while client.socket.recv(4096):
                pass
            client.close()
        equal(broker.ask("stats").get(figure), closed, figure)


main([series_tell_what_has_happened, odd_requests_get_clear_answers, a_closed_broker_shows_what_the_token_may_see,
      https_follows_the_settings_of_tls_and_a_reload, every_node_answers_and_the_leader_has_the_whole_table,
      rules_board_and_page_fit_the_table, outages_of_a_real_broker_raise_their_alerts,
      every_connection_that_is_closed_at_a_limit_is_counted])
