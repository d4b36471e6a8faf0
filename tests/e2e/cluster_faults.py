#!/usr/bin/env python3
"""Three brokers in network namespaces of their own, under load: killed, frozen, cut off, wiped. cluster_ledger keeps the books.

Usage: cluster_faults.py BUILD_DIR. ROUNDS (each fault once), FAULTS (names, with commas; all) and SEED in the environment. Prints how long
confirms have paused in each round, and judges no time. Needs root. long_raft.py runs the test with a firewall."""

import json
import os
import pathlib
import random
import select
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable

from broker import BUILD, WAIT_S, Process, Skip, equal, main, wait_until
from cluster import Cluster

CALM_S = 1.8  # between rounds: long work comes of age


def ip(words: str, before: list[str] | None = None) -> None:
    subprocess.run([*(before or []), "ip", *words.split()], check=True)


class Faults:
    """Each begins with a whole cluster, and mends what it has done once confirms come again."""

    def __init__(self, scratch: pathlib.Path, **settings: str):
        self.cluster = Cluster(scratch, open="true", cluster_plain="true", queue_retention="0", queue_max_attempts="0", **settings)
        self.dice = random.Random(os.environ.get("SEED", "1"))
        self.pause = 0
        for words in ("link set lo up", "link add switch type bridge", "addr add 192.0.2.100/24 dev switch",
                      "link set switch address 02:00:00:00:00:64 up"):
            ip(words)
        for number, name in enumerate("abc", 1):
            self.add_machine(name, f"192.0.2.{number}")
        self.cluster.start().whole()
        self.ledger = subprocess.Popen([BUILD / "tests/cluster_ledger", self.cluster.url("c")],
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def add_machine(self, name: str, host: str) -> None:
        pid = Process(["unshare", "--net", "sleep", "infinity"]).process.pid
        wait_until(lambda: os.readlink(f"/proc/{pid}/ns/net") != os.readlink("/proc/self/ns/net"), "its namespace")
        self.cluster.hosts[name] = host
        self.cluster.before[name] = ["nsenter", f"--net=/proc/{pid}/ns/net"]
        ip(f"link add to-{name} master switch up type veth peer name wire netns {pid}")
        for words in (f"addr add {host}/24 dev wire", "link set wire up", "link set lo up"):
            ip(words, self.cluster.before[name])

    def confirms(self) -> None:
        assert self.ledger.stdin and self.ledger.stdout
        os.write(self.ledger.stdin.fileno(), b"?")
        equal(bool(select.select([self.ledger.stdout], [], [], WAIT_S)[0]), True, "confirms come again")
        self.pause = max(self.pause, int(self.ledger.stdout.readline()))

    def lose(self, name: str, number: int = signal.SIGKILL, wiped: str = "") -> None:
        self.cluster.end(name, number)
        self.confirms()
        self.cluster.wipe(wiped)
        self.cluster.start(name)

    def leader_killed(self, leader: str) -> None:
        self.lose(leader)

    def leader_wiped(self, leader: str) -> None:
        self.lose(leader, wiped=leader)

    def leader_stopped(self, leader: str) -> None:
        self.lose(leader, signal.SIGTERM)

    def follower_killed(self, leader: str) -> None:
        name = self.dice.choice("abc".replace(leader, ""))
        self.lose(name, wiped=self.dice.choice(["", name]))

    def all_killed(self, _: str) -> None:
        self.cluster.end("abc")
        self.cluster.start()

    def leader_frozen(self, leader: str) -> None:
        process = self.cluster.nodes[leader].process
        process.send_signal(signal.SIGSTOP)
        time.sleep(self.dice.choice([1, 2] + [4] * 7 + [20]) if "ROUNDS" in os.environ else 1.5)
        process.send_signal(signal.SIGCONT)

    def leader_unplugged(self, leader: str) -> None:
        ip(f"link set to-{leader} nomaster")
        self.confirms()
        ip(f"link set to-{leader} master switch")

    def leader_parted(self, leader: str) -> None:
        """From the other nodes, one way or both; clients still reach it."""
        out = [(leader, other) for other in "abc" if other != leader]
        back = [(b, a) for a, b in out]
        ways = self.dice.choice([out, back, out + back])
        for verb in ("add", "del"):
            for sender, receiver in ways:
                ip(f"route {verb} blackhole {self.cluster.hosts[receiver]}", self.cluster.before[sender])
            self.confirms()

    def round(self, fault: Callable[[str], None]) -> int:
        time.sleep(CALM_S)
        leader = self.cluster.leader()
        self.confirms()
        self.pause = 0
        fault(leader)
        self.confirms()
        self.cluster.whole()
        self.confirms()
        return self.pause


def nothing_is_lost_and_nothing_done_twice(scratch: pathlib.Path) -> None:
    x = Faults(scratch)
    faults: list[Callable[[str], None]] = [x.leader_killed, x.leader_wiped, x.leader_stopped, x.follower_killed, x.all_killed,
                                           x.leader_frozen, x.leader_unplugged, x.leader_parted]
    faults = [fault for fault in faults if fault.__name__ in os.environ.get("FAULTS", fault.__name__).split(",")]
    equal(bool(faults), True, "FAULTS names a fault")
    try:
        for number in range(int(os.environ.get("ROUNDS", len(faults)))):
            if number % len(faults) == 0:
                x.dice.shuffle(faults)
            fault = faults[number % len(faults)]
            print(f"{fault.__name__} {x.round(fault)} ms", flush=True)
        print(x.ledger.communicate(timeout=4 * WAIT_S)[0].decode(), end="")
        equal(x.ledger.returncode, 0, "the ledger")
        x.cluster.end("abc", signal.SIGTERM)
    except AssertionError:
        print(*(f"---- {name}\n{x.cluster.said(name)[-3000:]}" for name in "abc"))
        print(*(x.cluster.call(words.split()).stdout for words in ("queue show t.Ledger", "dlq ls")))
        raise
    finally:
        x.ledger.kill()


def a_leader_behind_a_rejecting_firewall_serves_no_longer_than_its_lease(scratch: pathlib.Path) -> None:
    """The followers' connections are reset and their dials refused. The leader is told nothing, and clients still reach it."""
    if not shutil.which("nft"):
        raise Skip("nft is not installed")
    x = Faults(scratch, cluster_election="4s")
    x.ledger.kill()
    cluster, old = x.cluster, x.cluster.whole()
    others = cluster.names.replace(old, "")
    hosts = ", ".join(cluster.hosts[name] for name in others)
    task = cluster.ask("submit", "t.Cancelled", "-p", "x")["id"]
    subprocess.run([*cluster.before[old], "nft", "-f", "-"], check=True, text=True, input=f"""table ip wall {{
        chain in {{ type filter hook input priority 0; ip saddr {{ {hosts} }} meta l4proto tcp reject with tcp reset; }}
        chain out {{ type filter hook output priority 0; ip daddr {{ {hosts} }} tcp flags & rst == 0 drop; }}
    }}""")
    wait_until(lambda: cluster.call(["task", "cancel", task, "--timeout", "2s"], at=others).returncode == 0, "the next leader cancels it")
    stale = cluster.call(["queue", "show", "t.Cancelled", "--timeout", "5s", "-o", "json"], at=old)
    equal(json.loads(stale.stdout)["ready"] if stale.returncode == 0 else 0, 0, "ready tasks, as the old leader answers")


if os.environ.get("HILLOCK_OWN_NET") == str(os.getpid()):  # the namespace has room for one test
    main([a_leader_behind_a_rejecting_firewall_serves_no_longer_than_its_lease] if "FIREWALL" in os.environ else
         [nothing_is_lost_and_nothing_done_twice])
TRIAL = ["unshare", "--net", "sh", "-c", "ip link add one type bridge && ip link add two type veth"]
if not shutil.which("ip") or subprocess.run(TRIAL, capture_output=True, check=False).returncode != 0:
    print("skipped: no network namespaces with a bridge can be made")
    sys.exit(77)
os.execvpe("unshare", ["unshare", "--net", sys.executable, *sys.argv], os.environ | {"HILLOCK_OWN_NET": str(os.getpid())})
