"""Certificates that are renewed under a running broker, without a signal. The slower tests are in long_renewal.py.

Usage: run.py scenarios_renewal BUILD_DIR [TEST...]"""

import functools
import os
import pathlib
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
from collections.abc import Callable

from broker import BUILD, HILLOCK, HILLOCKD, Process, at_the_same_time, equal, main

CERTS = BUILD.resolve() / "tests/certs"
Files = dict[str, bytes]
os.environ["no_proxy"] = "*"


def files_of(leaf: str, ca: str) -> Files:
    return {"crt": (CERTS / f"{leaf}.pem").read_bytes(), "key": (CERTS / f"{leaf}.key").read_bytes(), "ca": (CERTS / ca).read_bytes()}


def relink(path: pathlib.Path, target: object) -> None:
    path.with_name("next").symlink_to(str(target))
    path.with_name("next").rename(path)


def fresh_folder(parent: pathlib.Path, files: Files) -> pathlib.Path:
    parent.mkdir(parents=True, exist_ok=True)
    folder = pathlib.Path(tempfile.mkdtemp(dir=parent))
    for name, content in files.items():
        (folder / name).write_bytes(content)
    return folder


def as_kubernetes(live: pathlib.Path, files: Files) -> None:
    old = (live / "..data").resolve()
    relink(live / "..data", fresh_folder(live, files).name)
    for name in files:
        if not (live / name).is_symlink():
            (live / name).symlink_to(f"..data/{name}")
    if old.name != "..data":
        shutil.rmtree(old)


def as_certbot(live: pathlib.Path, files: Files) -> None:
    """Each renewal is in another archive, as after a change of the certificate's names."""
    live.mkdir(exist_ok=True)
    archive = fresh_folder(live.parent / "archive", files)
    for name in files:
        relink(live / name, archive / name)


def by_rename(live: pathlib.Path, files: Files) -> None:
    for path in list(fresh_folder(live, files).iterdir()):
        path.rename(live / path.name)


def by_another_directory(live: pathlib.Path, files: Files) -> None:
    relink(live, fresh_folder(live.parent / "releases", files))


def settings_of(live: pathlib.Path) -> dict[str, str]:
    return {"tls_cert": f'"{live}/crt"', "tls_key": f'"{live}/key"', "tls_ca": f'"{live}/ca"'}


def start_broker(scratch: pathlib.Path, live: pathlib.Path, *more: str) -> tuple[Process, int]:
    """It has no settings file, whose directory the sandbox would let it read."""
    broker = Process([HILLOCKD, "--data", scratch / "data", "--listen", "tls://127.0.0.1:0", "--tls-cert", live / "crt",
                      "--tls-key", live / "key", "--tls-ca", live / "ca", *more])
    return broker, int(broker.wait_for(r"listening on tls://127\.0\.0\.1:(\d+)\n").group(1))


def shows(port: int, files: Files) -> bool:
    context = ssl.create_default_context(cadata=files["ca"].decode())
    try:
        with socket.create_connection(("127.0.0.1", port)) as plain, context.wrap_socket(plain, server_hostname="localhost"):
            return True
    except OSError:
        return False


def a_broker_follows_each_way_of_renewing(scratch: pathlib.Path) -> None:
    def run(renew: Callable[[pathlib.Path, Files], None]) -> None:
        live = scratch / renew.__name__ / "live"
        live.parent.mkdir()
        renew(live, OLD)
        broker, port = start_broker(live.parent, live, "--listen", "https://127.0.0.1:0")
        web = int(broker.wait_for(r"listening on https://127\.0\.0\.1:(\d+)\n").group(1))
        equal(shows(port, NEW), False, "the new certificate, before it is there")
        renew(live, NEW)
        broker.wait_for("tls reloaded")
        equal((shows(port, NEW), shows(web, NEW)), (True, True), renew.__name__)
    at_the_same_time(*(functools.partial(run, way) for way in (as_kubernetes, as_certbot, by_rename, by_another_directory)))


if not (CERTS / "done").exists() or b"libwolfssl" not in subprocess.run(["ldd", HILLOCK], capture_output=True, check=True).stdout:
    print("skipped: a build without TLS")
    sys.exit(77)
OLD, NEW = files_of("server", "ca.pem"), files_of("other-server", "other.crt")


if __name__ == "__main__":
    main([a_broker_follows_each_way_of_renewing])
