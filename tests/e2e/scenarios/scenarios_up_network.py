"""hillock up with the user's settings, and with a second machine. Both machines are network namespaces that reach only each other.

Usage: run.py scenarios_up_network BUILD_DIR [TEST...]"""

import json
import os
import pathlib
import re
import shutil
import signal
import subprocess

from broker import BUILD, HILLOCK, WAIT_S, Process, Skip, contains, equal, main, wait_until

PAGE = pathlib.Path(__file__).resolve().parents[3] / "docs/operate/connect.md"
ADDRESS = "192.0.2.7"  # of the broker's machine, as on the page
LOCAL_ONLY = "It is open to all users of this machine."


class Machine:
    def __init__(self, home: pathlib.Path) -> None:
        home.mkdir()
        self.home, self.pid = home, Process(["unshare", "--net", "sleep", "infinity"]).process.pid
        wait_until(lambda: os.readlink(f"/proc/{self.pid}/ns/net") != os.readlink("/proc/self/ns/net"), "its namespace")
        self.directory = home / ".local/share/hillock"

    def start(self, script: str, **variables: str) -> Process:
        inherited = {name: value for name, value in os.environ.items() if name == "HILLOCKD_IO_BACKEND"}
        environment = inherited | {"PATH": f"{HILLOCK.resolve().parent}:{os.environ['PATH']}", "HOME": str(self.home), **variables}
        return Process(["nsenter", f"--net=/proc/{self.pid}/ns/net", "bash", "-ec", script], cwd=self.home, env=environment)

    def run(self, script: str, status: int = 0) -> str:
        shell = self.start(script)
        equal(shell.end(), status, f"{script}\n{shell.text}")
        return str(shell.output() + shell.text)

    def up(self, settings: str | None = None, options: str = "", **variables: str) -> Process:
        if settings is not None:
            self.directory.mkdir(parents=True, exist_ok=True)
            (self.directory / "hillockd.conf").write_text(settings)
        up = self.start(f"exec hillock up {options}", **variables)
        wait_until(lambda: up.output() or up.process.poll() is not None, "its greeting")
        if not up.output():
            raise AssertionError(f"it has exited with {up.end()}: {up.text}")
        return up


def two_machines(scratch: pathlib.Path) -> tuple[Machine, Machine]:
    trial = ["unshare", "--net", "ip", "link", "add", "type", "veth"]
    if not shutil.which("unshare") or subprocess.run(trial, capture_output=True, timeout=WAIT_S, check=False).returncode:
        raise Skip("no network namespaces here")

    first, second = Machine(scratch / "a"), Machine(scratch / "b")
    first.run(f"ip link add wire type veth peer name wire netns {second.pid}")
    for machine, address in (first, ADDRESS), (second, "192.0.2.8"):
        machine.run(f"ip addr add {address}/24 dev wire; ip link set wire up; ip link set lo up")
    return first, second


def stop(up: Process) -> str:
    equal(up.end(signal.SIGINT), 0, up.text)
    return str(up.text)


def the_manual_leads_to_a_worker_on_a_second_machine(scratch: pathlib.Path) -> None:
    if re.search(r"(?m)^HILLOCK_(CLIENT_)?TLS:BOOL=OFF", (BUILD / "CMakeCache.txt").read_text()):
        raise Skip("needs a build with TLS")
    section = PAGE.read_text().split("\n## Add a worker on a second machine\n")[1].split("\n## ")[0]
    tokens, listen, work, submit = re.findall(r"```sh\n(.*?)```", section, re.S)
    first, second = two_machines(scratch)

    up = first.up()
    first.run(tokens + listen)
    stop(up)
    up = first.up()
    contains(up.output(), "It asks for a token.\nOther machines can use tls://0.0.0.0:4334 with a token.\n")

    for name in "broker.pem", "worker.token":
        shutil.copy(first.directory / name, second.home)
    second.start(work)
    contains(first.run(submit), "HELLO")
    contains(second.run(f"hillock -s tls://{ADDRESS}:4334 --tls-ca broker.pem queue ls", status=5), "PERMISSION")
    equal(stop(up), "", "warnings")


def what_it_says_about_access_is_what_another_machine_gets(scratch: pathlib.Path) -> None:
    first, second = two_machines(scratch)
    (scratch / "token").write_text("0123456789abcdef0123456789abcdef")
    network = 'listen = {"tcp://0.0.0.0:4333"}\n'
    full_access = "Every machine that can reach tcp://0.0.0.0:4333 has full access"

    for settings, status, said in (
            ("", 4, LOCAL_ONLY),
            ("open = true\n", 4, LOCAL_ONLY),
            (network, 5, "Other machines can reach tcp://0.0.0.0:4333, but are refused until you create a principal"),
            (network + "open = true\n", 0, full_access),
            ('announce_open = "lab"\n', 0, full_access),
            (f'listen = {{"tcp://{ADDRESS}:4333"}}\nopen = true\n', 0, f"reach tcp://{ADDRESS}:4333 has full access"),
            (network + f'open = true\nadmin_token_file = "{scratch}/token"\n', 5, "with a token. It is not encrypted")):
        up = first.up(settings)
        contains(up.output(), said)
        contains(up.output(), "broker   tcp://127.0.0.1:4333\n")
        equal("this machine" in up.output(), said == LOCAL_ONLY, up.output())
        second.run(f"hillock -s tcp://{ADDRESS}:4333 --timeout {'300ms' if status == 4 else '10s'} queue ls", status=status)
        stop(up)


def metrics_on_the_network_are_named(scratch: pathlib.Path) -> None:
    first, second = two_machines(scratch)
    up = first.up('listen = {"http://0.0.0.0:9000"}\n')

    contains(up.output(), "metrics  http://127.0.0.1:9000/metrics\n")
    contains(up.output(), "Every machine that can reach http://0.0.0.0:9000 can read the metrics")
    first.run("hillock submit demo.Job --payload x")
    contains(second.run(f"curl -sS http://{ADDRESS}:9000/metrics"), 'queue="demo.Job"')
    stop(up)


def every_address_of_listen_works_and_survives_a_crash(scratch: pathlib.Path) -> None:
    first, _ = two_machines(scratch)
    addresses = ["http://127.0.0.1:0", "tcp://127.0.0.1:0", f"unix://{scratch}/my socket", "tcp://127.0.0.2:5000"]
    in_file = f"listen = {{{json.dumps(addresses)[1:-1]}}}\n"

    for settings, variables in (in_file, {}), ("", {"HILLOCKD_LISTEN": ",".join(addresses)}):
        up = first.up(settings, "--port 6000 -o json", **variables)
        told = json.loads(up.output())
        equal((told["broker"], told["listen"][2:5]), ("tcp://127.0.0.1:6000", [*addresses[2:], "tcp://127.0.0.1:6000"]), "the addresses")

        os.kill(int((first.directory / "broker.pid").read_text()), signal.SIGKILL)
        up.wait_for("the broker is back")
        for url in told["listen"][1:]:
            first.run(f"hillock -s '{url}' queue ls")
        equal("ignored" in stop(up), False, up.text)


def a_free_port_is_none_that_is_named_elsewhere(scratch: pathlib.Path) -> None:
    """The kernel prefers odd ports in the lower half of its range, so it offers the named ones first."""
    first, _ = two_machines(scratch)
    first.run("echo 40000 40015 >/proc/sys/net/ipv4/ip_local_port_range")
    settings = 'listen = {"tcp://0.0.0.0:40001", "tcp://127.0.0.1:40003"}\n'

    up = first.up(settings, "--port 40005 --http-port 40007 --metrics-port 0 -o json")
    told = json.loads(up.output())
    equal((told["broker"], told["console"]), ("tcp://127.0.0.1:40005", "http://127.0.0.1:40007"), "the named addresses")
    contains(first.run(f"curl -sS {told['metrics']}"), "hillock_")
    stop(up)


def a_free_port_is_none_that_a_setting_names_on_any_host(scratch: pathlib.Path) -> None:
    first, _ = two_machines(scratch)
    first.run("echo 40000 40011 >/proc/sys/net/ipv4/ip_local_port_range; umask 077; head -c 32 /dev/urandom | base64 >key")
    node = f'node = "a"\ncluster_key = "{first.home}/key"\n'

    for settings in ('listen = {"tcp://*:40001"}',
                     node + 'cluster = {"a=tcp://127.0.0.1:40001"}',
                     node + 'cluster = {"a=tcp://127.0.0.1:4335"}\ncluster_listen = "tcp://127.0.0.1:40001"'):
        shutil.rmtree(first.directory, ignore_errors=True)

        # Of the three ports that the kernel prefers, the options leave only the one in the settings.
        up = first.up(settings + "\n", "--port 40003 --http-port 40005 --metrics-port 0 -o json")
        contains(first.run(f"curl -sS {json.loads(up.output())['metrics']}"), "hillock_")
        stop(up)


def a_default_port_gives_way_to_another_option(scratch: pathlib.Path) -> None:
    first, _ = two_machines(scratch)

    for option, server, port in (("http-port", "console", 4333), ("http-port", "console", 4337), ("metrics-port", "metrics", 4333),
                                 ("metrics-port", "metrics", 4336), ("port", "broker", 4336)):
        up = first.up("", f"--{option} {port} -o json")
        addresses = json.loads(up.output().splitlines()[-1])
        equal([name for name in ("broker", "console", "metrics") if f":{port}/" in addresses[name] + "/"], [server], f"--{option} {port}")
        stop(up)


def what_it_does_not_use_is_named(scratch: pathlib.Path) -> None:
    first, _ = two_machines(scratch)
    settings = f'data = "{scratch}/elsewhere"\nblob_s3_bucket = "unused"\n'
    for log_format in "text", "json":
        said = stop(first.up(settings, f"--namespace lab --log-format {log_format}", HILLOCKD_LISTN="x", HILLOCKD_CONFIG="other.conf",
                             HILLOCK_GATEWAY_OPTIONS="--open"))
        for part in (f"data = {scratch}/elsewhere is ignored", "blob_s3_bucket: has no effect", "HILLOCKD_LISTN is not a setting",
                     "HILLOCKD_CONFIG is ignored", "HILLOCK_GATEWAY_OPTIONS is ignored", "--namespace is ignored"):
            equal(said.count(part), 1, f"{part} in {said}")

    (first.directory / "hillockd.conf").write_text('listen = {"tls://0.0.0.0:4334"}\n')
    contains(first.run("hillock up", status=4), "hillockd.conf:1: listen: ")


main([the_manual_leads_to_a_worker_on_a_second_machine, what_it_says_about_access_is_what_another_machine_gets,
      metrics_on_the_network_are_named, every_address_of_listen_works_and_survives_a_crash, a_free_port_is_none_that_is_named_elsewhere,
      a_free_port_is_none_that_a_setting_names_on_any_host, a_default_port_gives_way_to_another_option, what_it_does_not_use_is_named])
