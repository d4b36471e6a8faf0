"""Starts the brokers that peers.py and failures.py compare. All of them listen on loopback, and keep their data below TMPDIR.

A server listens on NEAR. A delay line (delay_line.c) can offer the same port on FAR, and nodes and clients then use only that address."""

import contextlib
import functools
import itertools
import json
import os
import pathlib
import re
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeVar

HERE = pathlib.Path(__file__).resolve().parent
NEAR, FAR = "127.0.0.1", "127.0.0.2"
FIRST_PORT, WAIT_S = 26000, 180
Found = TypeVar("Found")


def setting(name: str, default: str, pattern: str, expected: str) -> str:
    value = os.environ.get(name) or default
    if not re.fullmatch(pattern, value):
        sys.exit(f"{name}={value}: expected {expected}")
    return value


def count_setting(name: str, default: int) -> int:
    return int(setting(name, str(default), r"[1-9]\d*", "a positive integer"))


def baseline() -> pathlib.Path | None:
    """The checkout of the version to compare with."""
    if not (name := os.environ.get("BASELINE")):
        return None
    if not os.path.exists(f"{name}/build/release/hillockd"):
        sys.exit(f"BASELINE={name}: expected a checkout of Hillock that has build/release/hillockd")
    return pathlib.Path(name).resolve()


def find_program(variable: str, name: str) -> str | None:
    return shutil.which(os.environ.get(variable) or name, path=f"{os.environ['PATH']}:/usr/sbin")


def version_in(text: str) -> str:
    return str(re.findall(r"\d+(?:\.\d+)+", text)[0])


def version_of(*command: str | pathlib.Path) -> str:
    return version_in(subprocess.check_output(command, text=True))


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((NEAR, port)) == 0


class Process(subprocess.Popen[bytes]):
    """A process group whose output goes into a log."""

    def __init__(self, log: pathlib.Path, command: Sequence[object], environment: dict[str, str]) -> None:
        self.log = log
        with log.open("w") as output:
            super().__init__(list(map(str, command)), cwd=log.parent, env=os.environ | environment, stdin=subprocess.PIPE, stdout=output,
                             stderr=output, start_new_session=True)

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def check(self) -> None:
        if self.poll() is not None:
            sys.exit(f"{self.log.stem} has ended with status {self.returncode}:\n{self.output()[-3000:]}")

    def wait_until(self, condition: Callable[[], Found | None], what: str) -> Found:
        deadline = time.monotonic() + WAIT_S
        while not (found := condition()):
            self.check()
            if time.monotonic() > deadline:
                sys.exit(f"{self.log.stem}: waited in vain for {what}:\n{self.output()[-3000:]}")
            time.sleep(0.05)
        return found

    def wait_for(self, words: str) -> None:
        self.wait_until(lambda: words in self.output(), repr(words))

    def end(self) -> None:
        if self.returncode is None:  # otherwise its id may belong to another process by now
            os.killpg(self.pid, signal.SIGKILL)
            self.wait()


class Site:
    """The folder, ports, certificate and processes of one benchmark."""

    def __init__(self, stack: contextlib.ExitStack, tls: bool, round_trip_us: int) -> None:
        self.stack, self.tls, self.round_trip_us = stack, tls, round_trip_us
        self.folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hillock_bench_", ignore_cleanup_errors=True)))
        self.host = FAR if round_trip_us else NEAR
        self.ca, self.certificate, self.key = (self.folder / name for name in ("ca.pem", "node.pem", "node.key"))
        self.unused_ports = itertools.count(FIRST_PORT)
        if tls:
            self.make_certificate()
            os.environ["HILLOCK_TLS_CA"] = os.environ["BENCH_TLS_CA"] = str(self.ca)
        if round_trip_us:
            self.compile("delay_line", ["delay_line.c"])

    def make_certificate(self) -> None:
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
        for options in ("-subj /CN=bench -addext keyUsage=critical,keyCertSign -keyout ca.key -out ca.pem",
                        f"-subj /CN={NEAR} -CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE -keyout node.key -out node.pem "
                        f"-addext subjectAltName=DNS:localhost,DNS:{NEAR},IP:{NEAR},IP:{FAR}"):  # librabbitmq only checks names
            subprocess.run(f"{request} {options}".split(), cwd=self.folder, check=True, capture_output=True)

    def compile(self, name: str, sources: list[str], *libraries: str) -> None:
        subprocess.run(["cc", "-O2", "-D_GNU_SOURCE", f"-I{HERE.parents[1]}", "-o", self.folder / name,
                        *(HERE / source for source in sources), *(f"-l{library}" for library in libraries)], check=True)

    def port(self) -> int:
        while True:
            port = next(self.unused_ports)
            with contextlib.suppress(OSError), socket.create_server((NEAR, port)), socket.create_server((FAR, port)):
                return port

    def ports(self, count: int) -> list[int]:
        """For servers that are reached at `host`."""
        ports = [self.port() for _ in range(count)]
        self.delay(ports)
        return ports

    def delay(self, ports: list[int]) -> None:
        if self.round_trip_us:
            self.start(f"delay{ports[0]}", [self.folder / "delay_line", self.round_trip_us // 2, *ports]).wait_for("ready")

    def start(self, name: str, command: Sequence[object], **environment: str) -> Process:
        process = Process(self.folder / f"{name}.log", command, environment)
        self.stack.callback(process.end)
        return process


@contextlib.contextmanager
def new_site(tls: bool, round_trip_us: int = 0) -> Iterator[Site]:
    for number in signal.SIGTERM, signal.SIGHUP:  # the servers are in sessions of their own, and must be ended here
        signal.signal(number, signal.default_int_handler)
    os.environ.setdefault("HILLOCKD_HISTORY", "1d")  # as `hillock up` sets it
    with contextlib.ExitStack() as stack:
        yield Site(stack, tls, round_trip_us)


class Server:
    """One node or a cluster. Each list has an item for each node."""

    def __init__(self, version: str, ports: list[int], pids: list[int]) -> None:
        self.version, self.ports, self.pids = version, ports, pids
        self.links: list[int] = []  # the ports for other nodes

    def leader(self) -> int:
        """The index of the node that thin clients connect to. RabbitMQ makes that node the leader of their queue."""
        return 0


class Hillock(Server):
    """It has the settings of `hillock up`, the image and the chart. `command` is the `hillock` that talks to it."""

    def __init__(self, site: Site, hillockd: pathlib.Path, command: pathlib.Path, node_count: int) -> None:
        super().__init__(version_of(hillockd, "--version"), [], [])
        self.site, self.hillockd, self.command, self.node_count = site, hillockd, command, node_count
        self.scheme = "tls" if site.tls else "tcp"
        self.nodes: list[Process] = []
        self.start_empty()

    @property
    def url(self) -> str:
        return ",".join(f"{self.scheme}://{self.site.host}:{port}" for port in self.ports)

    def settings(self, node: int) -> str:
        site, scheme, links = self.site, self.scheme, self.links
        lines = ["size = auto", f'data = "{site.folder}/{self.ports[node]}"', f'listen = {{"{scheme}://{NEAR}:{self.ports[node]}"}}']
        if site.tls:
            lines += [f'tls_cert = "{site.certificate}"', f'tls_key = "{site.key}"', f'tls_ca = "{site.ca}"']
        if links:
            members = ", ".join(f'"n{number}={scheme}://{site.host}:{port}"' for number, port in enumerate(links))
            lines += [f'node = "n{node}"', f"cluster = {{{members}}}", f'cluster_key = "{site.folder}/cluster.key"',
                      f'cluster_listen = "{scheme}://{NEAR}:{links[node]}"', f'cluster_advertise = "{self.url.split(",")[node]}"']
        return "\n".join(lines) + "\n"

    def start_empty(self) -> None:
        """Replaces the nodes with new ones. The old stores stay until the end, because deleting them would disturb the disk."""
        for node in self.nodes:
            node.end()

        key = self.site.folder / "cluster.key"
        if not key.exists():
            key.touch(mode=0o600)
            key.write_text(secrets.token_hex(32))

        ports = self.site.ports(1 if self.node_count == 1 else 2 * self.node_count)
        self.ports, self.links, self.nodes = ports[:self.node_count], ports[self.node_count:], []
        for number, port in enumerate(self.ports):
            config = self.site.folder / f"{port}.conf"
            config.write_text(self.settings(number))
            self.nodes.append(self.site.start(f"hillockd{port}", [self.hillockd, "--config", config]))

        self.pids = [node.pid for node in self.nodes]
        self.nodes[0].wait_for("ready: listening")
        self.leader()

    def arguments(self, words: str) -> list[str]:
        return [str(self.command), "-s", self.url, *words.split(), "-o", "json"]

    def members_if_healthy(self) -> Any:
        for node in self.nodes:
            node.check()
        shown = subprocess.run(self.arguments("cluster show"), capture_output=True, check=False)
        return shown.returncode == 0 and json.loads(shown.stdout)

    def leader(self) -> int:
        """Waits until all nodes are up."""
        if self.node_count == 1:
            return 0
        members: Any = self.nodes[0].wait_until(self.members_if_healthy, "a healthy cluster")
        return next(int(member["name"][1:]) for member in members if member["role"] == "leader")

    @functools.cached_property
    def blob_threshold(self) -> int:
        return int(json.loads(subprocess.check_output(self.arguments("bench task -n 1 --no-scratch")))["blob_threshold"])


class Rabbit(Server):
    def __init__(self, site: Site, program: str, node_count: int) -> None:
        if os.path.realpath(program) == os.path.realpath("/usr/sbin/rabbitmq-server"):
            program = "/usr/lib/rabbitmq/bin/rabbitmq-server"  # Debian's wrapper would switch to the system's user and directories

        super().__init__("", site.ports(node_count), [])
        self.site, self.links = site, [site.port() for _ in range(node_count)]
        self.names = [f"r{number}@{site.host}" for number in range(node_count)]
        shared = {"PATH": f"{os.path.dirname(program)}:{os.environ['PATH']}",  # its Erlang may be installed beside it
                  "HOME": str(site.folder), "ERL_EPMD_ADDRESS": site.host, "ERL_EPMD_PORT": str(site.port())}
        site.start("epmd", ["epmd"], **shared)

        self.nodes = [self.start_node(program, number, link, shared) for number, link in enumerate(self.links)]
        for name in self.names[1:]:
            self.nodes[0].wait_for(f"node '{name}' up")
        self.pids = [int((site.folder / f"rabbit{number}.pid").read_text()) for number in range(node_count)]
        self.version = version_in(self.nodes[0].output().partition("Starting RabbitMQ")[2])

    def start_node(self, program: str, number: int, link: int, shared: dict[str, str]) -> Process:
        site, base = self.site, self.site.folder / f"rabbit{number}"
        lines = [f"distribution.listener.interface = {NEAR}", "cluster_formation.discovery_retry_limit = 1",
                 *(f"cluster_formation.classic_config.nodes.{n} = {name}" for n, name in enumerate(self.names[:number + 1], 1))]
        erlang = "+sbwt none +sbwtdcpu none +sbwtdio none"  # it shares few cores, so it must not wait busily
        if site.tls:
            lines += ["listeners.tcp = none", f"listeners.ssl.1 = {NEAR}:{self.ports[number]}", f"ssl_options.cacertfile = {site.ca}",
                      f"ssl_options.certfile = {site.certificate}", f"ssl_options.keyfile = {site.key}"]
            base.with_suffix(".tls").write_text(f'[{{server, [{{certfile, "{site.certificate}"}}, {{keyfile, "{site.key}"}}]}}, '
                                                "{client, [{verify, verify_none}]}].\n")
            erlang += f" -proto_dist inet_tls -ssl_dist_optfile {base}.tls"
        else:
            lines.append(f"listeners.tcp.1 = {NEAR}:{self.ports[number]}")
        base.with_suffix(".conf").write_text("\n".join(lines) + "\n")

        own = {"NODENAME": self.names[number], "USE_LONGNAME": "true", "DIST_PORT": link, "CONFIG_FILE": f"{base}.conf", "LOGS": "-",
               "MNESIA_BASE": base, "LOG_BASE": base, "ENABLED_PLUGINS_FILE": f"{base}.plugins", "PID_FILE": f"{base}.pid",
               "SERVER_ADDITIONAL_ERL_ARGS": erlang}
        node = site.start(base.name, [program], **shared, **{f"RABBITMQ_{name}": str(value) for name, value in own.items()})

        # A node refuses to start if its port for other nodes is in use on any address, so the delay line must come second.
        node.wait_until(lambda: is_listening(link), "its port for other nodes")
        site.delay([link])
        node.wait_for("Server startup complete")
        return node


def redis(site: Site, program: str, durable: bool) -> Server:
    port = site.port()
    (site.folder / str(port)).mkdir()
    options = ["--save", "", "--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"] if durable else []
    node = site.start(f"redis{port}", [program, "--bind", NEAR, "--port", port, "--dir", port, *options])
    node.wait_for("Ready to accept")
    return Server(version_of(program, "--version"), [port], [node.pid])


def beanstalk(site: Site, program: str, durable: bool) -> Server:
    port = site.port()
    (site.folder / str(port)).mkdir()
    node = site.start(f"beanstalkd{port}", [program, "-l", NEAR, "-p", port, *(["-b", port, "-f", 0] if durable else [])])
    return Server(version_of(program, "-v"), [port], [node.pid])


def jetstream(site: Site, program: str, durable: bool, node_count: int) -> Server:
    """The thin client begins with the TLS handshake, whereas libnats first waits for a greeting. The server accepts both."""
    ports, links, nodes = site.ports(node_count), site.ports(node_count), []
    files = f'cert_file: "{site.certificate}", key_file: "{site.key}", ca_file: "{site.ca}", timeout: 10'
    routes = json.dumps([f"nats://{NEAR}:{link}" for link in links])
    for port, link in zip(ports, links):
        lines = [f"server_name: n{port}", f'listen: "{NEAR}:{port}"',
                 f'jetstream {{ store_dir: "{site.folder}/{port}", {"sync_interval: always" if durable else ""} }}']
        if site.tls:
            lines.append(f'tls {{ {files}, handshake_first: "300ms" }}')
        if node_count > 1:
            lines.append(f'cluster {{ name: c, listen: "{NEAR}:{link}", routes: {routes}, {f"tls {{ {files} }}" if site.tls else ""} }}')
        (site.folder / f"{port}.conf").write_text("\n".join(lines) + "\n")
        nodes.append(site.start(f"nats{port}", [program, "-c", f"{port}.conf"]))

    nodes[0].wait_for("Server is ready" if node_count == 1 else "metadata leader")
    return Server(version_of(program, "-v"), ports, [node.pid for node in nodes])


def ceiling(site: Site) -> Server | None:
    """A server that only syncs each task and passes it on. None if the kernel or the file system cannot run it."""
    port = site.port()
    site.compile("ceiling_server", ["ceiling_server.c"], "uring")
    node = site.start("ceiling", [site.folder / "ceiling_server", port, "ceiling.data"])
    while not node.output() and node.poll() is None:
        time.sleep(0.05)
    return Server("", [port], [node.pid]) if node.output().startswith("ready") else None
