#!/usr/bin/env python3
"""Ten expiries of JWTs cost the clients of all libraries nothing, at the leader and through a follower. Sessions still end without renewal.

Usage: renewal.py BUILD_DIR [TEST...]. RENEWAL_WORKERS limits the kinds of workers, for example to "python go".

Each process chooses a principal of its own, so the leader's audit log shows the logins and renewals of each."""

import collections
import os
import pathlib
import sys
from collections.abc import Iterator
from unittest import mock

sys.path += [str(pathlib.Path(__file__).resolve().parents[1] / folder) for folder in ("e2e", "workers")]
import peers  # noqa: E402
from broker import BUILD, HILLOCK, WAIT_S, equal, main, wait_until  # noqa: E402
from deployment import Deployment  # noqa: E402
from package import hillock  # noqa: E402
from token_files import ROOT_TOKEN, Audit, TokenFile, add_principals, start_provider  # noqa: E402

EXPIRIES = 10
LIFE_S = 10
LATENCY_MS = 100  # it paces the clients, and keeps requests under way at each renewal
NODE_OF = {"direct": "a", "relayed": "b"}
# The library of the client for each kind of worker. `hillock work --keep` takes only tasks, and `hillock serve` only calls.
CLIENT_OF = {"c": "c", "python": "python", "go": "go", "typescript": "typescript", "keep": "c", "serve": "c"}
SERVICES = {f"{route}.{kind}": kind for route in NODE_OF for kind in os.environ.get("RENEWAL_WORKERS", "").split() or CLIENT_OF}
WORKERS = {f"{service}.worker": (service, kind) for service, kind in SERVICES.items()}
CLIENTS = {f"{service}.client": (service, f"traffic_{CLIENT_OF[kind]}") for service, kind in SERVICES.items()}


def requests_of(service: str) -> list[str]:
    """The kinds of requests that must succeed."""
    return ["submit", "publish", "question", *(["call"] if SERVICES[service] != "keep" else [])]


def failures_of(client: peers.Peer) -> list[str]:
    return [text for text in client.notes("failed") if text.split()[0] in requests_of(client.service)]


class Load:
    """Workers and clients have a token file each. Both dicts of peers are by principal."""

    def __init__(self, scratch: pathlib.Path) -> None:
        self.scratch, self.provider = scratch, start_provider(scratch)
        self.commands = peers.build(scratch, BUILD) | {"serve": [HILLOCK, "serve", "--exec", "cat"]}
        self.nodes = Deployment(scratch, oidc=self.provider.setting, cluster_election="4s", heartbeat="10s")
        self.nodes.says("a", "oidc ready")
        add_principals(scratch, self.nodes.run, [*WORKERS, *CLIENTS, "stranger"])
        self.nodes.options = ["--token-file", scratch / "root.token"]

        self.audit = Audit(scratch / "a")
        self.worker_file = TokenFile(scratch / "worker.token", self.provider, LIFE_S, groups=list(WORKERS))
        self.client_file = TokenFile(scratch / "client.token", self.provider, LIFE_S, groups=list(CLIENTS))
        self.workers: dict[str, peers.Peer] = {}
        self.clients: dict[str, peers.Peer] = {}

    def start_peer(self, principal: str, service: str, command: str, file: TokenFile) -> peers.Peer:
        url = self.nodes.route(NODE_OF[service.split(".")[0]], LATENCY_MS)
        with mock.patch.dict(os.environ, HILLOCK_TOKEN_FILE=str(file.path), HILLOCK_PRINCIPAL=principal):
            return peers.Peer(self.commands[command], service, url, self.scratch)

    def start(self) -> None:
        self.workers = {name: self.start_peer(name, *how, self.worker_file) for name, how in WORKERS.items()}
        wait_until(lambda: self.registered() == len(WORKERS), "all workers are registered", pause_s=0.2)
        self.clients = {name: self.start_peer(name, *how, self.client_file) for name, how in CLIENTS.items()}
        self.wait_for_progress()

    def registered(self) -> int:
        for worker in self.workers.values():
            worker.check_alive()
        return sum(row["service"] in SERVICES for row in self.nodes.ask("directory", "ls"))

    def wait_for_progress(self) -> None:
        """Waits until each request that was under way has its answer, and each subscriber has later events of every publisher."""
        def counts(client: peers.Peer) -> collections.Counter[str]:
            client.check_alive()
            return collections.Counter(detail.split()[0] if event == "event" else event for _, event, detail in client.journal())

        for client, before in [(client, counts(client)) for client in self.clients.values()]:
            def has_progressed() -> bool:
                now = counts(client)
                return bool(failures_of(client)) or all(now[name] >= before[name] + 2 for name in (*requests_of(client.service), *SERVICES))
            wait_until(has_progressed, f"requests and events of the client of {client.service}", pause_s=0.2)

    def connections(self) -> dict[str, int]:
        return {route: self.nodes.lines[LATENCY_MS][node].connections for route, node in NODE_OF.items()}

    def session_faults(self) -> Iterator[str]:
        for name in *WORKERS, *CLIENTS:
            if (logins := self.audit.count(name, "login")) != 1:
                yield f"{name} has logged in {logins} times"
            yield from (f"{name}: {line}" for line in self.audit.interruptions(name))

    def client_faults(self) -> Iterator[str]:
        for name, client in self.clients.items():
            yield from (f"{name}: failed {text}" for text in failures_of(client))

            last: dict[str, int] = {}
            for publisher, number in map(str.split, client.notes("event")):
                if publisher in last and int(number) != last[publisher] + 1:
                    yield f"{name}: got event {number} after event {last[publisher]} of {publisher}"
                last[publisher] = int(number)

    def task_faults(self) -> Iterator[str]:
        # The clients go on submitting. On a busy machine, each one's list would grow while those before it are checked.
        submitted = [(client, client.notes("submit")) for client in self.clients.values() if SERVICES[client.service] != "serve"]

        with hillock.blocking.Client(self.nodes.url("a"), token=ROOT_TOKEN) as root:
            for client, notes in submitted:
                tasks = {int(task): f"{number} 5" for number, task in map(str.split, notes)}
                results = {task: root.result(task, WAIT_S).decode() for task in tasks}
                runs = peers.runs_of([worker for worker in self.workers.values() if worker.service == client.service])

                for task, payload in tasks.items():
                    row = root.request("TaskShow", tasks=[task])["tasks"][0]
                    if (results[task], len(runs[payload]), row["failed"]) != (payload, 1, 0):
                        yield f"task {task} of {client.service} ran {len(runs[payload])} times and gave {results[task]!r}: {row}"


def ten_expiries_cost_nothing_and_the_last_token_ends_the_session(scratch: pathlib.Path) -> None:
    load = Load(scratch)
    with load.worker_file.rotating(), load.client_file.rotating():
        load.start()
        connections = load.connections()

        # Each renewal replaces a token. After the wait, all that were replaced have expired.
        for name in *WORKERS, *CLIENTS:
            load.audit.wait_for(name, "renew", "ok", EXPIRIES)
        load.client_file.wait_for_expiry()
        load.wait_for_progress()

        faults = [*load.session_faults(), *load.client_faults(), *load.task_faults()]
        assert not faults, "".join(f"\n  {fault}" for fault in faults[:40])
        equal(load.connections(), connections, "the connections")
        equal(load.nodes.leader(), NODE_OF["direct"], "the leader")

    # The workers get no further token. The clients get one that lasts, but is of another principal.
    load.client_file.write(load.provider.token(groups=["stranger"]))
    for name in CLIENTS:
        load.audit.wait_for(name, "renew", "refused")
    for name in *WORKERS, *CLIENTS:
        load.audit.wait_for(name, "session")
    equal(load.audit.lines("stranger"), [], "the audit lines of the other principal")


main([ten_expiries_cost_nothing_and_the_last_token_ends_the_session])
