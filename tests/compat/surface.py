#!/usr/bin/env python3
"""The names that programs of a release rely on, beyond those of C: HTTP routes, fields of JSON, metrics, and the Python package.

Usage: surface.py record|check FOLDER BROKER CLIENTS PACKAGE PROGRAMS

record writes released.{answers,routes,metrics,python} into the folder of a release, once. check fails if a line of those files is no
longer true. Both print how many lines there are.

BROKER and CLIENTS are install prefixes: the first has hillockd, the second the command and the gateway. PACKAGE is the directory that has
the Python package, PROGRAMS the one that has the compiled programs of FOLDER. The folder's steps.py sends the requests."""

import dataclasses
import http.client
import importlib
import inspect
import json
import os
import pathlib
import re
import runpy
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

WAIT_S = 60
# Programs compare the values of these fields. Of all other fields only the type is kept.
WORDS = {"state", "code", "role", "status", "update", "duplicate", "retryable", "result", "effect", "policy", "overlap", "misfire"}
HEADERS = ("Location", "Retry-After", "Set-Cookie", "X-Next-Cursor", "X-Total-Count", "X-Task-State", "X-Task-Code")
# A default that was changed on purpose, and the fact that replaces it. With 30 s, Docker killed a worker before its tasks went back.
CHANGED = {("App.__init__", "keyword grace=30"): "keyword grace=8"}
# The classes whose constructors are public.
MADE_BY_USERS = {"App", "Batching", "Blob", "Client", "Codec", "Error", "Namespace", "Outbox", "RateLimited", "Retry", "RetryPolicy"}
HOST = f"127.{64 + (os.getpid() >> 16)}.{os.getpid() >> 8 & 255}.{os.getpid() & 255}"


def shape(thing: Any, path: str = "") -> Iterator[str]:
    """Each field with its type. Where it is null, a later release may have a value."""
    if isinstance(thing, dict):
        yield f"{path or '.'} object"
        for key, value in thing.items():
            yield f"{path}.{key}"
            yield from shape(value, f"{path}.{key}")
    elif isinstance(thing, list):
        yield f"{path or '.'} list"
        for row in thing:
            yield from shape(row, f"{path}[]")
    elif thing is not None:
        yield f"{path} {'boolean' if isinstance(thing, bool) else 'string' if isinstance(thing, str) else 'number'}"
        if path.rpartition(".")[2] in WORDS and isinstance(thing, (str, bool)):
            yield f"{path} = {json.dumps(thing)}"


def documents(text: str) -> Iterator[Any]:
    """One JSON value, or one on each line."""
    while text := text.strip():
        value, end = json.JSONDecoder().raw_decode(text)
        yield value
        text = text[end:]


class Site:
    """What steps.py works with: processes, requests, and the facts that their answers show. {NAME} in a request stands for values[NAME]."""

    def __init__(self, scratch: pathlib.Path, broker: pathlib.Path, clients: pathlib.Path, package: pathlib.Path):
        self.package = package
        self.scratch, self.hillockd, self.hillock = scratch, broker / "sbin/hillockd", clients / "bin/hillock"
        self.facts: dict[str, dict[str, set[str]]] = {"answers": {}, "routes": {}, "metrics": {}, "python": {}}
        self.values: dict[str, object] = {"scratch": scratch}
        self.processes: list[subprocess.Popen[bytes]] = []
        self.steady = True  # False while the values of WORDS depend on timing
        self.url, self.token, self.ports, self.scene = "", "", {"gateway": 0, "broker": 0}, ""

    def note(self, kind: str, subject: str, *facts: str) -> None:
        self.facts[kind].setdefault(subject, set()).update(fact for fact in facts if self.steady or " = " not in fact)

    def fill(self, text: str) -> str:
        return re.sub(r"\{(\w+)\}", lambda name: str(self.values[name[1]]), text)

    def until(self, condition: Callable[[], Any]) -> Any:
        end = time.monotonic() + WAIT_S
        while not (value := condition()):
            if time.monotonic() > end:
                raise SystemExit(f"{condition.__code__.co_filename}:{condition.__code__.co_firstlineno}: the condition was never met")
            time.sleep(0.02)
        return value

    def spawn(self, *args: object, listens: bool = False) -> int:
        """Returns its port for HTTP, if it listens."""
        log = self.scratch / f"{len(self.processes)}.log"
        with log.open("wb") as out:
            self.processes.append(subprocess.Popen(list(map(str, args)), stdin=subprocess.DEVNULL, stdout=out, stderr=out))
        return int(self.until(lambda: re.search(r"on http://127\.0\.0\.1:(\d+)\n", log.read_text()))[1]) if listens else 0

    def start(self, scene: str, names: str = "a") -> None:
        """Starts a broker, or a cluster of these nodes, and a gateway. Requests go to the first node."""
        self.stop()
        self.scene, self.token, settings = scene, "", "segment_size = 4MiB\nqueue_backoff_min = 1ms\nqueue_backoff_max = 2ms\n"
        if len(names) > 1:
            (self.scratch / "key").touch(0o600)
            (self.scratch / "key").write_text("a key for tests, and long enough\n")
            members = ", ".join(f"{name}=tcp://{HOST}:{20000 + number}" for number, name in enumerate(names))
            settings += f"cluster = {members}\ncluster_key = {self.scratch}/key\ncluster_election = 2s\n"
        (self.scratch / "conf").write_text(settings)
        for name in reversed(names):
            self.url = f"unix://{self.scratch}/{scene}-{name}.s"
            self.ports["broker"] = self.spawn(self.hillockd, "--config", self.scratch / "conf", "--node", name, "--data",
                                              self.scratch / f"{scene}-{name}", "--listen", self.url,
                                              "--listen", f"tcp://{HOST}:{20010 + ord(name)}",
                                              "--listen", "http://127.0.0.1:0", listens=True)
        self.ports["gateway"] = self.spawn(self.hillock, "gateway", "--server", f"tcp://{HOST}:{20010 + ord(names[0])}",
                                           "--listen", "http://127.0.0.1:0", listens=True)

    def stop(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()

    def beside(self, words: str) -> None:
        self.spawn(self.hillock, "--server", self.url, *shlex.split(self.fill(words)))

    def python(self, program: pathlib.Path, *args: object) -> None:
        """Starts a program that uses the Python package and the broker."""
        self.spawn("env", f"PYTHONPATH={self.package}", f"HILLOCK_URL={self.url}", sys.executable, program, *args)

    def command(self, words: str, lines: str = "", record: bool = True) -> Any:
        """Runs the command with -o json, and returns the last value that it has printed."""
        done = subprocess.run([self.hillock, "--server", self.url, *shlex.split(self.fill(words)), "-o", "json"], input=lines,
                              capture_output=True, text=True, timeout=WAIT_S, check=False)
        values = list(documents(done.stdout))
        if record:
            self.note("answers", f"{self.scene}: hillock {words}", f"exit {done.returncode}", *(x for one in values for x in shape(one)))
        return values[-1] if values else None

    def program(self, name: str) -> None:
        subprocess.run([pathlib.Path(sys.argv[6]) / name, self.url, name], stdout=subprocess.DEVNULL, timeout=2 * WAIT_S, check=True)

    def request(self, line: str, body: str = "", at: str = "gateway", record: bool = True, **headers: str) -> Any:
        """`line` is METHOD PATH. Returns the body, parsed if it is JSON."""
        method, path = self.fill(line).split()
        head = {name.replace("_", "-"): value for name, value in headers.items()}
        connection = http.client.HTTPConnection("127.0.0.1", self.ports[at], timeout=WAIT_S)
        connection.request(method, path, self.fill(body) or None, head | ({"Authorization": f"Bearer {self.token}"} if self.token else {}))
        answer = connection.getresponse()
        text, kind = answer.read().decode(), answer.headers.get_content_type()
        connection.close()
        values = list(documents(text)) if kind.endswith("json") else []
        facts = [f"status {answer.status}", f"type {kind}", *(f"header {name}" for name in HEADERS if name in answer.headers)]
        facts += [fact for value in values for fact in shape(value)]
        if kind == "text/event-stream":
            for event, data in re.findall(r"(?m)^(?:event: (\w+)\n)?(?:id: .*\n)?data: (.*)", text):
                facts += shape(json.loads(data), event or "message")
        if record:
            self.note("answers", " ".join([f"{self.scene}: {at}", line, *(f"[{k}: {v}]" for k, v in head.items())]), *facts)
        return values[-1] if values else text

    def routes(self) -> None:
        for path, methods in self.request("GET /v1/openapi.json", record=False)["paths"].items():
            for method, what in methods.items():
                route = what.get("x-route", path)  # two routes that differ only in the name of a parameter share a path of the document
                names = [f"path {name}" for name in re.findall(r"\{(\w+)\}", route)]
                names += [f"{x['in']} {x['name']}" for x in what.get("parameters", []) if x["in"] != "path"]
                self.note("routes", f"{method.upper()} {route}", "exists", *names)

    def metrics(self, at: str) -> None:
        """The series that a scrape has, with the names of their labels."""
        for line in self.request("GET /metrics", at=at).splitlines():
            if line.startswith("# TYPE "):
                self.note("metrics", f"{self.scene}: {at} {line.split()[2]}", f"type {line.split()[3]}")
            elif not line.startswith("#"):
                labels = ",".join(sorted(re.findall(r'(\w+)="', line)))
                self.note("metrics", f"{self.scene}: {at} {re.split('[{ ]', line)[0]}", f"labels {{{labels}}}")

    def documented_metrics(self) -> None:
        """Also those that a scrape has only after a rare event."""
        page = subprocess.run([self.hillockd, "--print-metrics"], capture_output=True, text=True, check=True).stdout
        for name, label, kind, stat in re.findall(r"(?m)^\| `(\w+)` \| (.*?) \| (\w+) \| \w+ \| (\w*) \|", page):
            self.note("metrics", f"documented: {name}{{{label}}}", f"type {kind}", *([f"stats {stat}"] if stat else []))


def parameters(function: Any) -> Iterator[str]:
    """How each parameter can be passed, and its default if that is a plain value."""
    for number, one in enumerate(inspect.signature(function).parameters.values()):
        plain = isinstance(one.default, (bool, int, float, str, bytes, tuple, type(None)))
        default = "" if one.default is one.empty else f"={one.default!r}" if plain else "=..."
        named = one.kind in (one.POSITIONAL_OR_KEYWORD, one.KEYWORD_ONLY)
        yield f"keyword {one.name}{default}" if named else f"takes {one.kind.description}"
        if one.kind == one.POSITIONAL_OR_KEYWORD:
            yield f"position {number} {one.name}"


def python_names(site: Site, name: str, thing: Any) -> None:
    site.note("python", name, "exists")
    if inspect.isfunction(thing):
        site.note("python", name, "async" if inspect.iscoroutinefunction(thing) else "plain", *parameters(thing))
    elif inspect.isclass(thing):
        own = [one for one in thing.__mro__ if one.__module__.startswith("hillock")]
        site.note("python", name, *(f"is {one.__name__}" for one in thing.__mro__[1:] if one in own or issubclass(one, Exception)))
        if dataclasses.is_dataclass(thing):
            site.note("python", name, *(f"field {one.name}" for one in dataclasses.fields(thing)))
        made_by_users = thing.__name__ in MADE_BY_USERS
        for member in {key for one in own for key in vars(one) if not key.startswith("_") or (key == "__init__" and made_by_users)}:
            if not inspect.isclass(getattr(thing, member)):
                python_names(site, f"{name}.{member}", getattr(thing, member))


def look(folder: pathlib.Path, broker: pathlib.Path, clients: pathlib.Path, package: pathlib.Path) -> dict[str, dict[str, set[str]]]:
    with tempfile.TemporaryDirectory(prefix="hillock_compat.") as scratch:
        site = Site(pathlib.Path(scratch), broker, clients, package)
        try:
            runpy.run_path(str(folder / "steps.py"))["steps"](site)
        finally:
            site.stop()
    sys.path.insert(0, str(package))
    hillock = importlib.import_module("hillock")
    for name in hillock.__all__:
        python_names(site, name, getattr(hillock, name))
    python_names(site, "blocking.Client", hillock.blocking.Client)
    return site.facts


def main() -> None:
    mode, (folder, broker, clients, package) = sys.argv[1], map(pathlib.Path, sys.argv[2:6])
    gone, count = [], 0
    for kind, subjects in look(folder, broker, clients, package).items():
        path = folder / f"released.{kind}"
        if mode == "record":
            with path.open("x") as out:
                for subject, facts in subjects.items() if kind == "answers" else sorted(subjects.items()):
                    typed = {fact.split()[0] for fact in facts if " " in fact}  # a field with a type needs no line without it
                    out.writelines([f"{subject}\n", *(f"\t{fact}\n" for fact in sorted(facts - typed))])
        for subject, *listed in (block.split("\n\t") for block in re.split(r"\n(?!\t)", path.read_text().strip())):
            gone += [f"{subject}: {fact}" for fact in listed if {fact, CHANGED.get((subject, fact))}.isdisjoint(subjects.get(subject, ()))]
            count += len(listed)
    if gone:
        raise SystemExit("\n".join([f"{len(gone)} facts of release {folder.name} are no longer true:", *gone[:40]]))
    print(count)


main()
