"""What the tests of `hillock export` and `hillock apply` share: a caller of the command, and seeded random definitions."""

import base64
import json
import os
import pathlib
import random
import re
import subprocess

from broker import HILLOCK, WAIT_S, Broker, equal

USAGE, PARTIAL, REFUSED = 1, 3, 5
SECTIONS = ("types", "queues", "bindings", "subscriptions", "schedules", "principals", "rules", "blocks")
ROOT = pathlib.Path(__file__).resolve().parents[2]
# The queue defaults of a broker without configuration.
PLAIN = dict(re.findall(r"(?m)^(queue_\w+) = (\S+)$", (ROOT / "tools/hillockd.conf").read_text()))
AWKWARD = ['"', "\\", "'", "%s", "%n", "${HOME}", "{{x}}", "\u00e4", "\u202e", "\U0001f600", "#", "=", ",", "<b>", "/"]


def admin_rule(name):
    return {"effect": "allow", "principal": name, "verbs": ["*"], "target": "*", "vnet": "*"}


class Caller:
    """The command, with one broker's address and one principal's token."""

    def __init__(self, url, token=""):
        self.url, self.token = url, token

    def start(self, *args, **more):
        return subprocess.Popen([HILLOCK, "--server", self.url, *map(str, args)], stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                env=dict(os.environ, HILLOCK_TOKEN=self.token), **more)

    def run(self, *args, text=b"", status=0):
        """Returns standard output, or for a failure standard error."""
        process = self.start(*args, stdin=subprocess.PIPE)
        self.out, self.err = (stream.decode() for stream in process.communicate(text, timeout=4 * WAIT_S))
        equal(process.returncode, status, f"exit code of {args}\n{self.out[-2000:]}{self.err[-2000:]}")
        return self.err if status else self.out

    def ask(self, *args):
        return json.loads(self.run(*args, "-o", "json"))

    def export(self, *args):
        return json.loads(self.run("export", *args))

    def apply(self, definitions, *args, status=0):
        """Returns the changes as "action kind" strings, or for a failure standard error. Takes over a token that the run prints."""
        text = definitions if isinstance(definitions, bytes) else json.dumps(definitions).encode()
        printed = self.run("apply", "-f", "-", "-o", "json", *args, text=text, status=status)
        if status:
            return printed
        result = json.loads(printed)
        self.token = result.get("token", {}).get("secret", self.token)
        return [f"{change['action']} {change['kind']}" for change in result["changes"]]

    def refuses(self, definitions, *args, status=REFUSED):
        """The message of a run that must leave the broker as it is."""
        before = self.run("export")
        message = self.apply(definitions, *args, status=status)
        equal(self.run("export"), before, "definitions after a refused run")
        return message

    def principal(self, name, *args):
        return Caller(self.url, self.ask("principal", "add", name, "--with-token", *args)["secret"])


def fresh(tmp, name="data", **settings):
    return Caller(Broker(tmp / name, **{**PLAIN, **settings}).url)


def random_definitions(seed):
    """Every kind and every field. Names come from small sets, so the definitions of two seeds overlap."""
    r = random.Random(seed)
    zones = [zone for zone in ("Europe/Berlin", "America/Sao_Paulo") if pathlib.Path("/usr/share/zoneinfo", zone).exists()]

    def some(**fields):
        return {key: value for key, value in fields.items() if r.random() < 0.5}

    def word():
        return "w" + "".join(r.choices(AWKWARD, k=3))

    def text():
        return r.choice([word() + "\n\t \x1b[2J", {"base64": base64.b64encode(b"\xff\0" + r.randbytes(r.randrange(20))).decode()}])

    def duration():
        return r.choice(["1ms", "1500ms", "90s", "1h30m", "400d"])

    def names(prefix, count=6):
        return [f"{prefix}{i}" for i in r.sample(range(count), count - 2)]

    out = {section: [] for section in SECTIONS}
    for vnet in ("default", "shop", "a\"b'$x"):
        queues = names("q.v1-_")
        for name in queues:
            out["queues"].append({"name": name, "vnet": vnet, **some(
                length_max=r.choice([7, "100k", 2**62 + 1]), max_attempts=r.randrange(65536), lease=duration(), backoff_min="5ms",
                backoff_max=r.choice(["1s", "1d"]), expires=duration(), retention=duration(), heartbeat=duration(),
                selection=r.choice(["round-robin", "cheapest", "hot", "sticky"]), fair="principal", redelivery="never", renew="task",
                inline_max=r.choice([1000, "64KiB"]), weights={word() + "*": r.randint(1, 1000), "web": 2}, paused=True)})
        for pattern in ("*", "mail.*", word(), {"base64": "/3g="}):
            out["bindings"].append({"pattern": pattern, "queue": r.choice(queues), "vnet": vnet})
            out["subscriptions"].append({"pattern": pattern, "queue": r.choice(queues), "vnet": vnet})
        for name in names("s\"%s\\"):
            when = r.choice([{"every": "1d"}, {"at": "2099-12-24T17:00:00.250Z"}, {"cron": "@yearly"},
                             *({"cron": "30 2 1 jan *", "timezone": zone} for zone in zones)])
            out["schedules"].append({"name": name, "vnet": vnet, "type": "job.Run", **when, **some(
                overlap=r.choice(["skip", "replace"]), misfire=r.choice(["skip", "run-once", "run-all"]), paused=True, queue=queues[0],
                priority=r.randrange(32), max_attempts=9, expires=duration(), retention=duration(), delay=duration(),
                execution=duration(), heartbeat=duration(), close=duration(), redelivery=r.choice(["never", "safe"]),
                require='gpu == "A100"', order_key=text(), hot=text(), sticky=text(), trace=word(), correlation=text(), fail_fast=True,
                want_result=True, want_updates=True, headers={word(): text(), "b": ""}, fingerprint="ffffffffffffff01", payload=text())})
    schema = {"type": "object", "title": word(), "properties": {"<\u00e4>": {"type": "number", "maximum": 0.1}}}
    out["types"] = [{"name": "t.Base"}] + [{"name": name, **some(aliases=[f"{name}.b", f"{name}.a"], parent="t.Base", answers="one"),
                                            **r.choice([{}, {"schema": schema, "policy": r.choice(["open", "verify"])}])}
                                           for name in names("t.v")]
    out["principals"] = [{"name": "ops", "vnets": ["*"]}] + [{"name": name, **some(
        vnets=r.sample(["shop", "default", "*"], 2), certificates=[word() + "*"], uids=[r.randrange(5000, 2**32)], disabled=True,
        limits=some(sessions=3, entries="none", **{"bytes-rate": "10MiB", "queue-permille": 500}))} for name in names("web@x/")]
    out["rules"] = [admin_rule("ops")] + [
        {"effect": r.choice(["allow", "deny"]), "principal": name + "*", "verbs": r.choice([["serve", "see"], ["*", "use"], "use"]),
         "target": r.choice(["*", word()]), **some(vnet="sh*")} for name in names("web@x/")]
    out["blocks"] = [{"pattern": name + "*", **some(reason=text())} for name in names("old \"")]
    return out


def round_trip(tmp, seeds):
    """Each seed is applied on top of the one before. Its export must give the same export on a new broker."""
    source = fresh(tmp, "source")
    for seed in seeds:
        wanted = random_definitions(seed)
        source.apply(wanted, "--prune")
        equal(source.apply(wanted, "--prune"), [], f"seed {seed}: changes of a second run")
        text = source.run("export")
        exported = json.loads(text)
        for section in SECTIONS:
            equal(len(exported[section]), len(wanted[section]), f"seed {seed}: {section}")
            equal({key for one in wanted[section] for key, value in one.items() if value not in ({}, "default", "open")} - {"misfire"} -
                  {key for one in exported[section] for key in one}, set(), f"seed {seed}: fields of {section} that the export lacks")
        broker = Broker(tmp / f"copy{seed}", **PLAIN)
        copy = Caller(broker.url)
        copy.apply(text.encode())
        equal(copy.run("export"), text, f"seed {seed}: the export of the copy")
        broker.kill_group()
