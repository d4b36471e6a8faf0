"""Name lookup in a sandboxed broker: files of /etc that are replaced, and an own name that is loopback or not known yet.

Usage: run.py scenarios_names BUILD_DIR [TEST...]. Runs in its own network namespace, and gives each broker its own /etc. Needs root."""

import contextlib
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator

import s3_server
from broker import BUILD, HILLOCKD, RUN, Broker, Process, Skip, contains, equal, main, wait_until
from cluster import HOST, Cluster

os.environ["no_proxy"] = "*"


def own_etc(etc: pathlib.Path, hosts: str | None, sources: str = "files") -> list[str]:
    """Makes the directory, and returns the words that run a command with it as /etc."""
    etc.mkdir()
    (etc / "nsswitch.conf").write_text(f"hosts: {sources}\n")
    if hosts is not None:
        (etc / "hosts").write_text(hosts)
    return ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc && exec "$@"', str(etc)]


def replace(path: pathlib.Path, text: str) -> None:
    path.parent.mkdir(exist_ok=True)
    path.with_suffix(".new").write_text(text)
    path.with_suffix(".new").rename(path)


def relink(path: pathlib.Path, target: pathlib.Path) -> None:
    path.with_suffix(".new").symlink_to(target)
    path.with_suffix(".new").rename(path)


@contextlib.contextmanager
def name_server(address: str) -> Iterator[None]:
    """Answers every question for an IPv4 address with HOST."""
    def serve() -> None:
        while (packet := server.recvfrom(512))[0]:
            question = packet[0][12:packet[0].index(b"\0", 12) + 5]
            answer = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(HOST) if question.endswith(b"\0\1\0\1") else b""
            server.sendto(packet[0][:2] + b"\x81\x80\0\1\0" + bytes([bool(answer)]) + bytes(4) + question + answer, packet[1])

    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind((address, 53))
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield
        finally:
            server.sendto(b"", (address, 53))
            thread.join()


class Named(Cluster):
    """The nodes know each other as a.test, b.test and c.test. The test reaches them by address."""

    def __init__(self, scratch: pathlib.Path):
        super().__init__(scratch, cluster_plain="true", open="true")

    def address(self, name: str) -> str:
        return super().address(name).replace(self.hosts[name], f"{name}.test")


def lookup_processes() -> list[int]:
    """Those of this network namespace."""
    found = []
    for path in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if (path / "comm").read_text() == "hillock-lookup\n" and os.readlink(path / "ns/net") == os.readlink("/proc/self/ns/net"):
                found.append(int(path.name))
    return found


def listeners() -> set[str]:
    lines = subprocess.run(["ss", "-Hltn"], capture_output=True, text=True, check=True).stdout.splitlines()
    return {line.split()[3] for line in lines}


def a_cluster_forms_once_the_hosts_files_are_replaced(scratch: pathlib.Path) -> None:
    """By a rename; by a link to another directory; and where there was no file."""
    cluster = Named(scratch)
    for name in "abc":
        cluster.before[name] = own_etc(scratch / f"etc-{name}", None if name == "c" else "")
        cluster.start(name, cluster_listen=f'"{Cluster.address(cluster, name)}"').says(name, "ready: ")
    hosts = f"{HOST} a.test b.test c.test\n"
    replace(scratch / "etc-a/hosts", hosts)
    replace(OUTSIDE / "elsewhere/hosts", hosts)
    relink(scratch / "etc-b/hosts", OUTSIDE / "elsewhere/hosts")
    replace(scratch / "etc-c/hosts", hosts)
    cluster.whole()
    cluster.end("abc")
    wait_until(lambda: not lookup_processes(), "the lookup processes end with their brokers")


def a_cluster_forms_once_the_name_server_is_another(scratch: pathlib.Path) -> None:
    cluster = Named(scratch)
    replace(OUTSIDE / "run/resolv.conf", "nameserver 127.0.0.52\n")
    for name in "abc":
        cluster.before[name] = own_etc(scratch / f"etc-{name}", f"{HOST} {name}.test\n")
        relink(scratch / f"etc-{name}/resolv.conf", OUTSIDE / "run/resolv.conf")
        cluster.start(name).says(name, "ready: ")
    with name_server("127.0.0.53"):
        replace(OUTSIDE / "run/resolv.conf", "nameserver 127.0.0.53\n")
        for name in "abc":
            replace(scratch / f"etc-{name}/nsswitch.conf", "hosts: files dns\n")
        cluster.whole()


def without_its_lookup_process_a_node_warns_and_uses_the_files_of_its_start(scratch: pathlib.Path) -> None:
    cluster = Named(scratch)
    wait_until(lambda: not lookup_processes(), "those of earlier tests are gone")
    for name in "abc":
        cluster.before[name] = own_etc(scratch / f"etc-{name}", f"{HOST} a.test b.test c.test\n")
    cluster.start("a").says("a", "ready: ")
    for pid in lookup_processes():
        with contextlib.suppress(ProcessLookupError):
            if os.getpgid(pid) == cluster.nodes["a"].process.pid:
                os.kill(pid, signal.SIGKILL)
    cluster.says("a", "warn main no_lookup")
    cluster.start("bc").whole()


def s3_is_reached_after_the_hosts_file_and_the_ca_are_replaced(scratch: pathlib.Path) -> None:
    certs = BUILD / "tests/certs"
    if b"libcurl" not in subprocess.run(["ldd", HILLOCKD], capture_output=True, check=True).stdout or not certs.exists():
        raise Skip("a build without S3 or TLS")
    (scratch / "s3").mkdir()
    server = s3_server.serve(scratch / "s3", tls=(certs / "elsewhere.pem", certs / "elsewhere.key"))
    keys = server.store.keys
    replace(scratch / "secrets/keys", f"aws_access_key_id = {keys['id']}\naws_secret_access_key = {keys['secret']}\n")
    replace(OUTSIDE / "bundles/ca.pem", (certs / "other.crt").read_text())
    relink(scratch / "secrets/ca.pem", OUTSIDE / "bundles/ca.pem")
    broker = Broker(scratch / "data", before=own_etc(scratch / "etc", ""), blob_backend="s3", blob_s3_bucket='"bucket"',
                    blob_s3_region=f'"{s3_server.REGION}"', blob_s3_endpoint=f'"https://elsewhere.example:{server.server_address[1]}"',
                    blob_s3_credentials=f'"{scratch}/secrets/keys"', blob_s3_ca=f'"{scratch}/secrets/ca.pem"')
    replace(scratch / "etc/hosts", "127.0.0.1 elsewhere.example\n")
    contains(broker.run("blob", "put", __file__, status=None).stderr, "certificate")
    replace(OUTSIDE / "bundles/ca.pem", (certs / "ca.pem").read_text())
    broker.run("blob", "put", __file__)
    equal(len(server.store.objects), 1, "objects")


def a_cluster_forms_where_each_machine_knows_its_own_name_as_loopback(scratch: pathlib.Path) -> None:
    cluster = Named(scratch)
    cluster.hosts = {"a": "192.0.2.1", "b": "192.0.2.2", "c": "192.0.2.3"}
    for name, own in (("a", "127.0.1.1"), ("b", "127.0.1.1"), ("c", "127.0.0.1")):
        subprocess.run(["ip", "addr", "replace", f"{cluster.hosts[name]}/32", "dev", "lo"], check=True)
        hosts = "".join(f"{own if other == name else address} {other}.test\n" for other, address in cluster.hosts.items())
        cluster.before[name] = own_etc(scratch / f"etc-{name}", hosts)
        command = cluster.command(name)
        command[-1] = cluster.url(name).replace(cluster.hosts[name], f"{name}.test")  # the listener for clients, too
        cluster.nodes[name] = Process(["sh", "-c", 'exec "$@" 2>>"$0"', scratch / f"{name}.log", *command])
    cluster.whole()
    contains(cluster.said("a"), "warn main loopback_name")
    equal(cluster.rows("b")["a"]["url"], f"tcp://a.test:{cluster.port}", "what clients are told")


def a_cluster_on_one_machine_listens_on_loopback_only(scratch: pathlib.Path) -> None:
    cluster = Named(scratch)
    for name in "abc":
        cluster.before[name] = own_etc(scratch / f"etc-{name}", "127.0.1.1 a.test b.test c.test\n")
    cluster.start().whole()
    mine = {one.rpartition(":")[0] for one in listeners() if 0 <= int(one.rpartition(":")[2]) - cluster.port < 20}
    equal(mine, {HOST, "127.0.1.1"}, "addresses")


def a_node_waits_for_its_name_and_is_found_at_its_new_address(scratch: pathlib.Path) -> None:
    """As when a pod is replaced: the name first has no address, then that of the previous pod, then the new one."""
    def publish(address: str) -> None:
        for name in "abc":
            replace(scratch / f"etc-{name}/hosts", f"{HOST} a.test b.test\n" + (f"{address} c.test\n" if address else ""))
    cluster = Named(scratch)
    cluster.before = {name: own_etc(scratch / f"etc-{name}", "") for name in "abc"}
    subprocess.run(["ip", "addr", "add", "192.0.2.7/32", "dev", "lo"], check=True)
    publish("192.0.2.7")
    cluster.start().whole()
    cluster.end("c")
    subprocess.run(["ip", "addr", "del", "192.0.2.7/32", "dev", "lo"], check=True)
    subprocess.run(["ip", "addr", "add", "192.0.2.8/32", "dev", "lo"], check=True)
    publish("")
    cluster.start("c").says("c", "warn main own_name name=c.test resolves_to=nothing")
    publish("192.0.2.7")
    cluster.says("c", "warn main own_name name=c.test resolves_to=192.0.2.7")
    publish("192.0.2.8")
    cluster.whole()


def a_signal_ends_the_wait_of_process_1_and_a_mistyped_name_is_an_error(scratch: pathlib.Path) -> None:
    command = [*own_etc(scratch / "etc", ""), HILLOCKD, "--data", scratch / "data", "--node", "pod-0", "--open", "--listen"]
    waiting = Process(["unshare", "--pid", "--fork", "--kill-child", *command, "tcp://pod-0.test:0"])
    waiting.wait_for("own_name name=pod-0.test")
    os.kill(int(pathlib.Path(f"/proc/{waiting.process.pid}/task/{waiting.process.pid}/children").read_text()), signal.SIGTERM)
    equal(waiting.end(), 0, "exit code")
    mistyped = Process([*command, "tcp://other.test:0"])
    equal(mistyped.end(), 1, "exit code")
    contains(mistyped.text, "cannot listen on tcp://other.test:0")


if os.environ.get("HILLOCK_OWN_NET") == str(os.getpid()):
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    outside = tempfile.TemporaryDirectory(prefix="hillock_e2e_")
    OUTSIDE = pathlib.Path(outside.name)  # for the targets of links: a broker may read the directory of its settings
    main([a_cluster_forms_once_the_hosts_files_are_replaced, a_cluster_forms_once_the_name_server_is_another,
          without_its_lookup_process_a_node_warns_and_uses_the_files_of_its_start,
          s3_is_reached_after_the_hosts_file_and_the_ca_are_replaced,
          a_cluster_forms_where_each_machine_knows_its_own_name_as_loopback, a_cluster_on_one_machine_listens_on_loopback_only,
          a_node_waits_for_its_name_and_is_found_at_its_new_address, a_signal_ends_the_wait_of_process_1_and_a_mistyped_name_is_an_error])
if not shutil.which("ip") or subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, check=False).returncode != 0:
    print("skipped: no network and mount namespaces can be made")
    sys.exit(77)
os.execvpe("unshare", ["unshare", "--net", sys.executable, RUN, *sys.argv], os.environ | {"HILLOCK_OWN_NET": str(os.getpid())})
