"""What the tests of metrics and alerts share: a scrape of a broker, and promtool."""

import http.client
import json
import pathlib
import ssl
import subprocess

from broker import WAIT_S, Process, equal

ROOT = pathlib.Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs/monitoring"
HTTP = ("--listen", "http://127.0.0.1:0")


def port_of(process: Process) -> int:
    return int(process.wait_for(r"listening on https?://127\.0\.0\.1:(\d+)\n").group(1))


def get(process: Process, path: str, token: str = "", tls: ssl.SSLContext | None = None) -> tuple[int, str]:
    link = (http.client.HTTPSConnection("localhost", port_of(process), timeout=WAIT_S, context=tls) if tls else
            http.client.HTTPConnection("127.0.0.1", port_of(process), timeout=WAIT_S))
    link.request("GET", path, headers={"Authorization": f"Bearer {token}"} if token else {})
    with link.getresponse() as answer:
        return answer.status, answer.read().decode()


def scrape(process: Process, token: str = "") -> dict[str, float]:
    status, text = get(process, "/metrics", token)
    equal(status, 200, text)
    pairs = [line.rsplit(" ", 1) for line in text.splitlines() if not line.startswith("#")]
    equal(len(dict(pairs)), len(pairs), "series that differ")
    return {name: float(value) for name, value in pairs}


def promtool(*words: object, text: str = "") -> None:
    done = subprocess.run(["promtool", *map(str, words)], input=text, capture_output=True, text=True, check=False)
    equal(done.returncode, 0, done.stdout + done.stderr)


def firing(scratch: pathlib.Path, series: dict[str, float], alert: str, count: int) -> None:
    """Checks that these series raise the alert so many times, if they stay as they are for an hour."""
    inputs = [{"series": name, "values": f"{value:f}x60"} for name, value in series.items()]
    test = {"expr": f'count(ALERTS{{alertstate="firing",alertname="{alert}"}})', "eval_time": "59m",
            "exp_samples": [{"labels": "{}", "value": count}]}
    (scratch / "test.yml").write_text(json.dumps({"rule_files": [str(DOCS / "alerts.yml")],
                                                  "tests": [{"interval": "1m", "input_series": inputs, "promql_expr_test": [test]}]}))
    promtool("test", "rules", scratch / "test.yml")
