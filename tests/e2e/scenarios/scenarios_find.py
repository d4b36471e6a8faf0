"""announce and find://, by the command and by the Python package. It all happens in network namespaces of its own.

Usage: run.py scenarios_find BUILD_DIR [TEST...]"""

import contextlib
import itertools
import json
import os
import pathlib
import random
import re
import select
import shutil
import signal
import socket
import struct
import subprocess
import sys
import threading
from collections.abc import Iterator
from unittest import mock

from broker import BUILD, HILLOCK, HILLOCKD, RUN, WAIT_S, Broker, Process, Skip, contains, equal, main, offline, refused_start, wait_until
from cluster import Cluster
from package import ROOT, hillock, raises

Client = hillock.blocking.Client
GROUP, CERTS = ("224.0.0.1", 4333), (BUILD / "tests/certs").resolve()
numbers = itertools.count(1)


def datagram(kind: bytes, echo: bytes, name: bytes = b"", tcp: int = 0) -> bytes:
    return struct.pack("<4sHH8sQ256s", kind, tcp, 0, echo, tcp, name)


class Machine:
    """At the other end of a cable of its own. No route leads anywhere else."""

    def __init__(self) -> None:
        self.pid, self.number = Process(["unshare", "--net", "sleep", "infinity"]).process.pid, next(numbers)
        wait_until(lambda: os.readlink(f"/proc/{self.pid}/ns/net") != os.readlink("/proc/self/ns/net"), "its namespace")
        self.enter, self.host = ["nsenter", f"--net=/proc/{self.pid}/ns/net"], f"10.0.{self.number}.3"

    def plug(self) -> "Machine":
        n = self.number
        here = f"link add to{n} up type veth peer name wire netns {self.pid}\naddr add 10.0.{n}.1/24 dev to{n}\n"
        there = f"addr add 10.0.{n}.2/24 dev wire\naddr add {self.host}/24 dev wire\nlink set wire up\nlink set lo up\n"
        subprocess.run(["ip", "-batch", "-"], input=here, text=True, check=True)
        subprocess.run([*self.enter, "ip", "-batch", "-"], input=there, text=True, check=True)
        return self

    def broker(self, data: pathlib.Path, name: str, host: str = "0.0.0.0") -> Process:
        config = data.with_suffix(".conf")
        config.write_text(f'announce = "{name}"\nopen = true\nsegment_size = 4MiB\nlisten = {{"tcp://{host}:0"}}\n')
        broker = Process([*self.enter, HILLOCKD, "--data", data, "--config", config])
        broker.wait_for("ready: listening")
        return broker


def command(url: str, *args: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run([HILLOCK, "--server", url, *args], input="", capture_output=True, text=True, timeout=2 * WAIT_S, check=False)


def both_submit(url: str, total: int = 2) -> None:
    with Client(url) as client:
        client.submit("job", b"")
    done = command(url, "submit", "job", "--payload", "x")
    equal(done.returncode, 0, done.stderr)
    equal(json.loads(command(url, "queue", "show", "job", "-o", "json").stdout)["ready"], total, "tasks")


def both_refuse(url: str, words: str, of_python: str = "") -> None:
    """On a busy machine an answer may come too late for one try."""
    def python_says() -> str:
        try:
            with Client(url, timeout=1.5) as client:
                client.submit("stray", b"")
        except hillock.Error as error:
            return str(error)
        return ""
    wait_until(lambda: (done := command(url, "--timeout", "1500ms", "stats")).returncode and words in done.stderr, words)
    wait_until(lambda: (of_python or words) in python_says(), f"Python: {words}")


@contextlib.contextmanager
def environment(**values: object) -> Iterator[None]:
    with mock.patch.dict(os.environ, {f"HILLOCK_{name}": str(value) for name, value in values.items()}):
        yield


def nobody_is_found_who_does_not_announce_or_listens_elsewhere(scratch: pathlib.Path) -> None:
    machine = Machine().plug()
    machine.broker(scratch / "quiet", "")
    machine.broker(scratch / "private", "private", "127.0.0.1")
    both_refuse("find://", "no broker answers on the local network")
    both_refuse("find://lab:4333", "find://[NAME]")


def one_is_found_and_of_several_the_named_one(scratch: pathlib.Path) -> None:
    late, other = Machine(), Machine().plug()
    late.broker(scratch / "lab", "lab")
    late.plug()
    both_submit("find://")
    contains(command("find://", "doctor").stdout, "any host on the local network can impersonate")
    other.broker(scratch / "office", "office", other.host)
    both_refuse("find://", f"office at {other.host}")
    both_submit("find://Office/")
    other.broker(scratch / "twin", "lab")
    both_refuse("find://lab", "several brokers answer")


def manual_block(language: str, holding: str) -> str:
    """A code block of the manual's section on two machines."""
    text = (ROOT / "docs/guides/python/events.md").read_text().partition("## Between machines")[2]
    return next(block for block in re.findall(rf"```{language}.*\n((?s:.*?))```", text) if holding in block)


def two_machines_need_one_setting_as_the_manual_shows(scratch: pathlib.Path) -> None:
    (scratch / "sensor.py").write_text(manual_block("python", "hillock.publish"))
    first, second = Machine().plug(), Machine()
    subprocess.run(["ip", "link", "set", f"to{first.number}", "netns", str(second.pid)], check=True)
    there = f"addr add 10.0.{first.number}.1/24 dev to{first.number}\nlink set to{first.number} up\n"
    subprocess.run([*second.enter, "ip", "-batch", "-"], input=there, text=True, check=True)
    environ = os.environ | {"PATH": f"{BUILD}:{os.environ['PATH']}", "HILLOCKD_SEGMENT_SIZE": "4MiB"}

    def start(machine: Machine, holding: str) -> Process:
        line = next(line for line in manual_block("sh", holding).splitlines() if holding in line)
        return Process([*machine.enter, "sh", "-c", line], cwd=scratch, env=environ)
    start(first, "hillockd").wait_for("ready: listening")
    (subscriber := start(first, "subscribe")).wait_for("subscribed")
    sensor = start(second, "sensor.py")
    equal(sensor.end(), 0, sensor.text)
    equal(subscriber.end(), 0, "the subscriber's end after one event")
    contains((scratch / "readings.log").read_text(), "21.5")


def an_error_names_each_setting_that_is_missing(scratch: pathlib.Path) -> None:
    machine = Machine().plug()
    for flags, words, warning in (([], "announce and a listen address in this network", "other machines cannot find this broker"),
                                  (["--listen", "tcp://0.0.0.0:0"], "there is no principal yet", "clients on other machines are refused")):
        broker = Process([*machine.enter, HILLOCKD, "--data", scratch / "data", "--segment-size", "4MiB", "--announce", "lab", *flags])
        broker.wait_for("ready: listening")
        broker.wait_for(warning)
        both_refuse("find://", words)
        broker.end(signal.SIGTERM)


def clients_follow_their_broker_to_another_machine_and_no_other_broker(scratch: pathlib.Path) -> None:
    old, new = Machine().plug(), Machine().plug()
    broker = old.broker(scratch / "lab", "lab")
    Process([HILLOCK, "--server", "find://", "work", "echo", "--exec", "cat"])
    with Client("find://") as client:
        equal(client.result(client.submit("echo", b"here"), WAIT_S), b"here", "result")
        old.broker(scratch / "office", "office")
        equal(broker.end(signal.SIGTERM), 0, "exit status")
        wait_until(lambda: "no broker named lab" in client._client._link.trouble, "it misses its broker")
        new.broker(scratch / "lab", "lab")
        equal(client.result(client.submit("echo", b"there"), WAIT_S), b"there", "result")


def a_cluster_is_one_broker_whoever_leads(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, announce="lab")
    cluster.hosts = {name: f"127.0.0.{number}" for number, name in enumerate("abc", 2)}
    cluster.start().whole()
    with Client("find://") as client:
        client.submit("job", b"")
        cluster.lead(cluster.followers()[0])
        both_submit("find://", 3)
        cluster.end(cluster.whole())
        client.submit("job", b"")
    both_submit("find://lab", 6)


def credentials_go_only_to_a_certificate_of_the_name_that_the_user_gave(scratch: pathlib.Path) -> None:
    if not (CERTS / "ca.pem").exists() or "without TLS" in command("tls://localhost,?", "stats").stderr:
        raise Skip("built without TLS")

    def start(name: str) -> Broker:
        return Broker(scratch / name, flags=["--listen", "tls://127.0.0.1:0"], announce=name, tls_cert=f'"{CERTS}/server.pem"',
                      tls_key=f'"{CERTS}/server.key"')
    token = start("localhost").ask("principal", "add", "ops", "--admin", "--with-token")["secret"]
    with environment(TOKEN=token, TLS_CA=CERTS / "ca.pem"):
        both_submit("find://localhost")
        both_refuse("find://", "give the name that its certificate must have", "give the name in the broker's certificate")
        with environment(TLS_SERVER_NAME="localhost"):
            both_submit("find://", 4)
        with environment(TLS_SERVER_NAME="lab"):
            both_refuse("find://", "for another name than lab", "mismatch")
        start("lab")  # its certificate is good for the address that it answers from
        both_refuse("find://lab", "for another name than lab", "mismatch")
    with environment(TOKEN=token):
        both_refuse("find://localhost", "unknown CA", "certificate verify failed")


def who_merely_answers_is_not_dialled_with_credentials_and_bad_answers_do_not_count(scratch: pathlib.Path) -> None:
    if "without TLS" in command("tls://localhost,?", "stats").stderr:
        raise Skip("built without TLS")
    with socket.socket(type=socket.SOCK_DGRAM) as beacon, socket.create_server(("", 0)) as door:
        def answer() -> None:
            while (got := beacon.recvfrom(999))[0]:
                echo = got[0][8:16]
                for data in (b"", got[0], datagram(b"HLK!", echo, b"lab", 1)[:-1], datagram(b"HLK!", b"old", b"lab", 2),
                             datagram(b"HLK!", echo, b"\x1b[2J", 3), datagram(b"HLK!", echo, b"office", 4), datagram(b"HLK!", echo, b"lab"),
                             datagram(b"HLK!", echo, b"lab", door.getsockname()[1])):
                    with contextlib.suppress(OSError):
                        beacon.sendto(data, got[1])
        beacon.bind(GROUP)
        (thread := threading.Thread(target=answer)).start()
        try:
            (scratch / "token").write_text("secret")
            for name in ("TOKEN", "TOKEN_FILE", "TLS_CA"):
                with environment(**{name: scratch / "token"}):
                    both_refuse("find://lab", "offers no TLS")
            with raises("SECURITY", "offers no TLS"), Client("find://lab", token="secret") as client:
                client.submit("job", b"")
            equal(select.select([door], [], [], 0)[0], [], "connections")
            contains(refused_start(scratch / "data", announce="lab")[1], "needs UDP port 4333")
        finally:
            with contextlib.suppress(OSError):
                beacon.shutdown(socket.SHUT_RD)
            thread.join()


def only_a_whole_question_to_the_group_is_answered_and_with_no_more_bytes(scratch: pathlib.Path) -> None:
    broker, dice = Broker(scratch / "data", announce="lab"), random.Random(1)
    broker.run("stats")
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.settimeout(WAIT_S)
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton("127.0.0.1"))
        sock.sendto(datagram(b"HLK?", b"unicast"), ("127.0.0.1", GROUP[1]))
        for bad in (b"", datagram(b"HLK?", b"short")[:-1], datagram(b"HLK!", b"answer", b"lab", 1), datagram(b"HLK?", b"other", b"la"),
                    datagram(b"HLK?", b"endless", b"a" * 256), dice.randbytes(9000)):
            question = datagram(b"HLK?", echo := dice.randbytes(8))
            sock.sendto(bad, GROUP)
            sock.sendto(question, GROUP)
            answer = sock.recv(9999)
            equal((len(answer), answer[:16]), (len(question), datagram(b"HLK!", echo, tcp=broker.port)[:16]), "the next answer")
    for _ in range(5000):
        damaged = bytearray(answer)
        damaged[dice.randrange(30)] = dice.randrange(256)
        read = hillock._net._beacon.read(bytes(damaged[:dice.randrange(999)]), "", echo)
        equal(not read or (read.name.isascii() and read.name.isprintable()), True, f"harmless: {read}")


def mistakes_in_the_setting_are_named(scratch: pathlib.Path) -> None:
    for text, words in (("false", "expected a name"), ("on", "expected a name"),
                        ('"my lab"', "a name has up to 253"), ("a" * 254, "a name has"),
                        ('lab\nlisten = {"tcp://[::1]:0"}', "needs an IPv4 address")):
        (scratch / "conf").write_text(f"announce = {text}\n")
        contains(offline("--config", scratch / "conf", "--check-config").stderr, f"conf:1: announce: {words}")
    for text, words in (("true", "expected a name"), ('lab\nannounce = "office"', "announce has another name"),
                        ('lab\nlisten = {"tcp://127.0.0.1:5000"}', "needs an IPv4 address in listen that other machines can reach")):
        (scratch / "conf").write_text(f"announce_open = {text}\n")
        contains(offline("--config", scratch / "conf", "--check-config").stderr, f"conf:1: announce_open: {words}")
    (scratch / "conf").write_text("open = false\n")
    for flags in (["--config", scratch / "conf"], ["--open=false"]):
        contains(offline(*flags, "--announce-open", "lab", "--check-config").stderr, "open: is false, but announce_open turns it on")
    contains(offline("--announce-open", "lab", "--print-config").stdout, "\nopen = true\n")
    printed = offline("--config", ROOT / "tools/hillockd.conf", "--open", "--announce-open", "lab", "--print-config").stdout
    contains(printed, 'listen = {"tcp://0.0.0.0:4333"}')
    (scratch / "conf").write_text(printed)
    equal(offline("--config", scratch / "conf", "--check-config").returncode, 0, "the printed settings are valid")


if os.environ.get("HILLOCK_OWN_NET") == str(os.getpid()):
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    main([nobody_is_found_who_does_not_announce_or_listens_elsewhere, one_is_found_and_of_several_the_named_one,
          two_machines_need_one_setting_as_the_manual_shows, an_error_names_each_setting_that_is_missing,
          clients_follow_their_broker_to_another_machine_and_no_other_broker, a_cluster_is_one_broker_whoever_leads,
          credentials_go_only_to_a_certificate_of_the_name_that_the_user_gave,
          who_merely_answers_is_not_dialled_with_credentials_and_bad_answers_do_not_count,
          only_a_whole_question_to_the_group_is_answered_and_with_no_more_bytes, mistakes_in_the_setting_are_named])
UNSHARE = ["unshare", "--net", *(["--map-root-user"] if os.geteuid() else [])]
TRIAL = [*UNSHARE, "ip", "link", "add", "type", "veth"]
if not shutil.which("unshare") or subprocess.run(TRIAL, capture_output=True, check=False).returncode:
    print("skipped: no network namespace with a veth can be made, and multicast is not to leave the test")
    sys.exit(77)
os.execvpe("unshare", [*UNSHARE, sys.executable, RUN, *sys.argv], os.environ | {"HILLOCK_OWN_NET": str(os.getpid())})
