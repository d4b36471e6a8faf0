"""Watches the tenants of the operator's ledger. If one is refused for over 20 s, `doctor` and an alert rule must name the cause.

The cause is taken from the error that a new client gets. A warning or an alert about something else does not count."""

import collections
import dataclasses
import http.client
import json
import re
import subprocess
import threading
import time

from broker import WAIT_S
from cluster import HOST
from machines import ports_of
from package import ROOT
from premises import Premises
from tenant import Record, Tenant

REFUSED_S, SCRAPE_S, SCRAPES_KEPT = 20, 4, 8
Scrape = dict[str, str]  # the value of each series


@dataclasses.dataclass(frozen=True)
class Cause:
    """Regular expressions for the client's error, for `CHECK: DETAIL` of a row of `doctor`, and for an alert's name and limit."""

    name: str
    refusal: str
    finding: str
    alert: str


CAUSES = (Cause("a full disk", "DISK_FULL", "^disk: .*refused", "HillockDiskFull"),
          Cause("a full memory", "memory", "^refusals: .*memory_cap", "HillockRefusesClients.*memory"),
          Cause("a move", 'namespace "{namespace}"', "^moves: .*{namespace}", "HillockNamespacePaused"),
          Cause("a lost majority", "no leader", "^(reachable|cluster): .*no leader", "HillockNotReady"),
          Cause("the loss of all nodes", "Connection refused", "^reachable: .*Connection refused", "HillockDown"))


def scrape(machine: str) -> Scrape:
    """Adds what Prometheus adds: the labels of the target, and the series `up`."""
    target = f'job="hillock",instance="{machine}"'
    link = http.client.HTTPConnection(HOST, ports_of(machine)[2], timeout=SCRAPE_S)
    try:
        link.request("GET", "/metrics")
        with link.getresponse() as answer:
            is_up, text = answer.status == 200, answer.read().decode()
    except (OSError, http.client.HTTPException):
        is_up, text = False, ""
    finally:
        link.close()

    lines = re.findall(r"(?m)^(\w+)(?:\{(.*)\})? (\S+)$", text) if is_up else []
    return {f"up{{{target}}}": str(int(is_up))} | {f"{name}{{{target},{labels}}}": value for name, labels, value in lines}


def true_alerts(scrapes: list[Scrape]) -> set[str]:
    """The rules whose expression is true at the last scrape, whether they are pending or firing.

    promtool has no command that evaluates an expression. So its test expects no alert, and its complaint lists those that there are."""
    series = [{"series": name, "values": " ".join(one.get(name, "stale") for one in scrapes)} for name in set().union(*scrapes)]
    query = {"expr": "count by (alertname, limit) (ALERTS)", "eval_time": f"{SCRAPE_S * (len(scrapes) - 1)}s", "exp_samples": []}
    test = {"rule_files": [str(ROOT / "docs/monitoring/alerts.yml")], "evaluation_interval": f"{SCRAPE_S}s",
            "tests": [{"interval": f"{SCRAPE_S}s", "input_series": series, "promql_expr_test": [query]}]}
    done = subprocess.run(["promtool", "test", "rules", "/dev/stdin"], input=json.dumps(test), capture_output=True, text=True,
                          timeout=2 * WAIT_S, check=False)

    found = re.findall(r'alertname="(\w+)"(?:, limit="(\w+)")?', done.stdout + done.stderr)
    alerts = {f"{name} {limit}".strip() for name, limit in found}
    if done.returncode != 0 and not alerts:
        raise AssertionError(f"promtool has failed: {done.stdout}{done.stderr}")
    return alerts


class OnCall(threading.Thread):
    def __init__(self, premises: Premises) -> None:
        super().__init__(daemon=True)
        self.premises, self.over = premises, threading.Event()
        self.scrapes: collections.deque[Scrape] = collections.deque(maxlen=SCRAPES_KEPT)
        self.explained: list[str] = []
        self.scraped = 0.0
        self.examined: dict[Tenant, float] = {}
        self.error: Exception | None = None
        self.start()

    def close(self) -> None:
        self.over.set()
        self.join()

    def check(self) -> None:
        if self.error:
            raise self.error

    def run(self) -> None:
        try:
            while not self.over.wait(1):
                self.look()
        except Exception as error:  # the operator's thread raises it
            self.error = error

    def look(self) -> None:
        """To save CPU time, the nodes are scraped only while a submission waits."""
        oldest = {tenant: records[0] for tenant in self.premises.tenants if (records := list(tenant.unconfirmed))}
        waits = {tenant: time.time() - record.created for tenant, record in oldest.items()}
        if max(waits.values(), default=0) < SCRAPE_S:
            self.scrapes.clear()
            return
        if not self.scrapes or time.monotonic() > self.scraped + SCRAPE_S:
            self.scrape_all()

        for tenant, record in oldest.items():
            is_due = min(waits[tenant], time.time() - self.examined.get(tenant, 0)) > REFUSED_S
            if is_due:
                self.examine(tenant, record)

    def scrape_all(self) -> None:
        self.scraped, machines = time.monotonic(), "".join(cell.names for cell in self.premises.cells)
        self.scrapes.append({name: value for machine in machines for name, value in scrape(machine).items()})

    def cause_now(self, tenant: Tenant, record: Record) -> Cause | None:
        """Tries a submission of the same size, because the tenant's own client may only be pausing between its attempts.

        None if it is accepted. On a busy machine the first try can time out without a cause, so the second has more time."""
        for timeout in "1s", "10s":
            done = tenant.cell.call(tenant.command("submit", "probe.Task", "--payload", record.payload().decode(), "--timeout", timeout))
            if done.returncode == 0:
                return None
            for cause in CAUSES:
                if re.search(cause.refusal.format(namespace=tenant.namespace), done.stderr):
                    return cause
        raise AssertionError(f"{tenant.namespace} is refused for over {REFUSED_S} s, and the cause is not a known one: {done.stderr}")

    def examine(self, tenant: Tenant, record: Record) -> None:
        """There is a verdict only if the same cause refuses clients before and after the look at the brokers."""
        cell = tenant.cell
        if not (cause := self.cause_now(tenant, record)):
            return
        self.scrape_all()
        rows = json.loads(cell.call(["doctor", "--timeout", "2s", "-o", "json"]).stdout)
        if self.cause_now(tenant, record) != cause or tenant.cell is not cell:
            return

        findings = [f"{row['check']}: {row['detail']}" for row in rows if row["state"] in ("warn", "fail")]
        named = [text for text in findings if re.search(cause.finding.format(namespace=tenant.namespace), text)]
        alerts = sorted(true_alerts(list(self.scrapes)))
        fitting = [alert for alert in alerts if re.search(cause.alert, alert)]

        outage = f"{tenant.namespace} is refused for over {REFUSED_S} s by {cause.name}"
        if not (named and fitting):
            verdict = f"{outage}; {len(named)} rows of doctor and {len(fitting)} alerts name that"
            raise AssertionError("\n  ".join([verdict, f"refusal: {tenant.unconfirmed.get(record)}", f"alerts: {alerts}", *findings]))

        print(f"        {outage}: {', '.join(fitting)}; doctor has {named[0]}", flush=True)
        self.examined[tenant] = time.time()
        self.explained.append(tenant.namespace)
