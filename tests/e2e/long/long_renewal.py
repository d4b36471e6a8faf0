"""Certificates that are renewed under running clusters, gateways and workers, or only in part; and the system's CAs.

Usage: run.py long_renewal BUILD_DIR [TEST...]"""

import os
import pathlib
import signal
import socket
import subprocess
import sys
from unittest import mock

import s3_server
from broker import HILLOCK, HILLOCKD, Broker, Process, Skip, at_the_same_time, contains, equal, main
from cluster import Cluster
from package import hillock
from scenarios_renewal import CERTS, Files, NEW, OLD, as_kubernetes, by_rename, files_of, fresh_folder, settings_of, shows, start_broker


def an_incomplete_renewal_is_logged_once_and_changes_nothing(scratch: pathlib.Path) -> None:
    def run(name: str, bad: Files, gateway: bool) -> None:
        live = scratch / name / "live"
        by_rename(live, OLD)
        if gateway:
            server = Process([HILLOCK, "gateway", "--listen", "https://127.0.0.1:0", "--https-cert", live / "crt",
                              "--https-key", live / "key", "--server", f"unix://{scratch}/none"])
            port = int(server.wait_for(r"listens on https://127\.0\.0\.1:(\d+)\n").group(1))
        else:
            server, port = start_broker(live.parent, live)
        kept = "the previous certificates stay" if gateway else "error tls kept"
        by_rename(live, bad)
        server.wait_for(kept)
        equal(shows(port, OLD), True, f"{name}: the old certificate")
        by_rename(live, NEW)
        server.wait_for("certificates reloaded")
        equal(shows(port, NEW), True, f"{name}: the new certificate")
        equal(server.text.count(kept), 1, f"{name}: errors")
    half_a_chain = {"crt": OLD["crt"][:-100]}
    at_the_same_time(lambda: run("mismatch", {"crt": NEW["crt"]}, False), lambda: run("half", half_a_chain, False),
                     lambda: run("empty", {"key": b""}, False), lambda: run("gateway", {"key": NEW["key"]}, True))


def nodes_link_with_the_renewed_certificate_and_ca(scratch: pathlib.Path) -> None:
    as_kubernetes(scratch / "live", OLD)
    cluster = Cluster(scratch, scheme="tls", **settings_of(scratch / "live"))
    cluster.hosts = dict.fromkeys("abc", "127.0.0.1")  # the name in the certificates
    with socket.create_server(("127.0.0.1", 0)) as free:
        cluster.port = 10000 + free.getsockname()[1] % 500 * 20
    cluster.options = ["--tls-ca", scratch / "live/ca"]
    cluster.start("ab")
    for name in "ab":
        cluster.says(name, "ready: ")
    as_kubernetes(scratch / "live", NEW)
    for name in "ab":
        cluster.says(name, "tls reloaded")
    cluster.start("c").whole()


def clients_reconnect_with_their_renewed_certificate_and_ca(scratch: pathlib.Path) -> None:
    live, own = scratch / "live", scratch / "own"
    as_kubernetes(live, OLD)
    as_kubernetes(own, files_of("client", "ca.pem"))
    broker, port = start_broker(scratch, live, "--tls-verify", "required")
    url = f"tls://localhost:{port}"
    with mock.patch.dict(os.environ, {"HILLOCK_TLS_CA": f"{own}/ca", "HILLOCK_TLS_CERT": f"{own}/crt", "HILLOCK_TLS_KEY": f"{own}/key"}):
        Process([HILLOCK, "--server", url, "work", "demo.v1.Echo", "--exec", "cat"])
        with hillock.blocking.Client(url, timeout=30) as python:
            equal(python.result(python.submit("demo.v1.Echo", b"old", retention=60), 30), b"old", "before the renewal")
            as_kubernetes(own, files_of("other-client", "other.crt"))
            as_kubernetes(live, NEW)
            broker.wait_for("tls reloaded")  # which ends the connections of the old CA
            equal(python.result(python.submit("demo.v1.Echo", b"new", retention=60), 30), b"new", "after it")
    equal(broker.end(signal.SIGTERM), 0, "exit code")


def systems(scratch: pathlib.Path) -> list[tuple[list[str], dict[str, str]]]:
    """Machines that trust the test CA: for each, the words that run a command with its /etc, and its environment."""
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode != 0:
        raise Skip("no mount namespace can be made")
    bundle = fresh_folder(scratch / "far", {"bundle.pem": "# Fő tanúsítvány\n".encode() + OLD["ca"]}) / "bundle.pem"
    hashed = fresh_folder(scratch / "dirs", {"README": b"no certificate"})
    name = subprocess.check_output(["openssl", "x509", "-noout", "-hash", "-in", bundle], text=True).strip()
    (hashed / f"{name}.0").symlink_to(bundle)
    found = []
    for number, (path, variables) in enumerate([("pki/ca-trust/extracted/pem/tls-ca-bundle.pem", {}), ("ssl/ca-bundle.pem", {}),
                                                ("", {"SSL_CERT_FILE": str(bundle)}), ("", {"SSL_CERT_DIR": f"{scratch}/none:{hashed}"})]):
        link = scratch / f"etc{number}" / (path or "unused")
        link.parent.mkdir(parents=True)
        link.symlink_to(bundle)
        found.append((["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc && exec "$@"', f"{scratch}/etc{number}"],
                      {key: value for key, value in os.environ.items() if not key.startswith(("SSL_CERT_", "HILLOCK_TLS_"))} | variables))
    return found


def clients_find_the_cas_of_each_system(scratch: pathlib.Path) -> None:
    by_rename(scratch / "live", OLD)
    url = f"tls://127.0.0.1:{start_broker(scratch, scratch / 'live')[1]}"
    program = f"import sys; sys.path[:0] = [{str(pathlib.Path(hillock.__file__).parents[1])!r}]; import hillock\n" \
              f"with hillock.blocking.Client({url!r}) as client: client.submit('demo.v1.Echo', b'')"
    for before, environment in systems(scratch):
        for command in ([str(HILLOCK), "--server", url, "stats"], [sys.executable, "-c", program]):
            done = subprocess.run(before + command, env=environment, capture_output=True, text=True, check=False)
            equal((done.returncode, done.stderr), (0, ""), f"{command[0]} with {before[-1]}")
    done = subprocess.run([HILLOCK, "--server", url, "stats"], env={"SSL_CERT_FILE": "/none.pem"},
                          capture_output=True, text=True, check=False)
    contains(done.stderr, "/none.pem: No such file")


def a_sandboxed_broker_finds_the_cas_of_each_system_for_s3(scratch: pathlib.Path) -> None:
    if b"libcurl" not in subprocess.run(["ldd", HILLOCKD], capture_output=True, check=True).stdout:
        raise Skip("a build without S3")
    (scratch / "s3").mkdir()
    server = s3_server.serve(scratch / "s3", tls=(CERTS / "server.pem", CERTS / "server.key"))
    keys = {"AWS_ACCESS_KEY_ID": server.store.keys["id"], "AWS_SECRET_ACCESS_KEY": server.store.keys["secret"]}
    (scratch / "brokers").mkdir()
    for number, (before, environment) in enumerate(systems(scratch)):
        with mock.patch.dict(os.environ, environment | keys, clear=True):
            broker = Broker(scratch / f"brokers/{number}", before=before, blob_backend="s3", blob_s3_bucket='"bucket"',
                            blob_s3_region=f'"{s3_server.REGION}"', blob_s3_endpoint=f'"https://127.0.0.1:{server.server_address[1]}"')
        broker.run("blob", "put", __file__)


if __name__ == "__main__":
    main([an_incomplete_renewal_is_logged_once_and_changes_nothing,
          nodes_link_with_the_renewed_certificate_and_ca,
          clients_reconnect_with_their_renewed_certificate_and_ca,
          clients_find_the_cas_of_each_system,
          a_sandboxed_broker_finds_the_cas_of_each_system_for_s3])
