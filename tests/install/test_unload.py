#!/usr/bin/env python3
"""dlclose of a plugin that links the shared library or the archive is safe, and unloads the plugin where the manual says so.

Usage: test_unload.py BUILD_DIR."""

import pathlib
import re
import subprocess
import sys
import tempfile
import time

BUILD = pathlib.Path(sys.argv[1]).resolve()
HERE = pathlib.Path(__file__).resolve().parent
LIBRARY, CERTS = BUILD / "clientlib", BUILD / "tests/certs"
HAS_TLS = "\nHILLOCK_CLIENT_TLS:BOOL=ON" in (BUILD / "CMakeCache.txt").read_text()
LINKS = {"shared": [f"-L{LIBRARY}", f"-Wl,-rpath,{LIBRARY}", "-lhillock"],
         "archive": [str(LIBRARY / "libhillock.a"), *["-lwolfssl", "-lm"] * HAS_TLS]}
# The URL, what the plugin does with its client, and whether a plugin with the archive must stay loaded.
SITUATIONS = [("mock://", "close", False), ("tcp://127.0.0.1:{tcp}", "close", False), ("tcp://127.0.0.1:{tcp}", "keep", False),
              ("tcp://slow.test:{tcp}", "close", True), ("tcp://slow.test:{tcp}", "keep", True),
              *[("tls://127.0.0.1:{tls}", "close", True)] * HAS_TLS]


def ports_in(log: pathlib.Path, broker: subprocess.Popen[bytes]) -> dict[str, str]:
    while len(ports := dict(re.findall(r"(tcp|tls)://127\.0\.0\.1:([1-9]\d*)\D", log.read_text()))) < 1 + HAS_TLS:
        if broker.poll() is not None:
            sys.exit(f"the broker did not start:\n{log.read_text()}")
        time.sleep(0.01)
    return ports


def failures(work: pathlib.Path, ports: dict[str, str]) -> int:
    subprocess.run(["cc", "-D_GNU_SOURCE", "-rdynamic", "-pthread", HERE / "plugin_host.c", "-o", work / "host"], check=True)
    failed = 0
    for kind, link in LINKS.items():
        subprocess.run(["cc", "-shared", "-fPIC", f"-I{LIBRARY}/include", HERE / "plugin.c", "-o", work / kind, *link], check=True)
        for url, ending, stays in SITUATIONS:
            done = subprocess.run([work / "host", work / kind, url.format(**ports), ending], capture_output=True, text=True, timeout=100,
                                  env={"CA": str(CERTS / "ca.pem")}, check=False)
            good = done.returncode == 0 and done.stdout == ("loaded\n" if stays and kind == "archive" else "unloaded\n")
            print(f"{'ok' if good else 'FAILED'}: {kind}, {url}, {ending}: exit status {done.returncode}, {done.stdout.strip()}")
            failed += not good
    return failed


def main(work: pathlib.Path) -> int:
    (work / "conf").write_text(f'tls_cert = "{CERTS}/server.pem"\ntls_key = "{CERTS}/server.key"\n' * HAS_TLS)
    listen = ["--listen", "tcp://127.0.0.1:0", *["--listen", "tls://127.0.0.1:0"] * HAS_TLS]
    with (work / "log").open("w") as log, \
            subprocess.Popen([BUILD / "hillockd", "--config", work / "conf", "--data", work / "data", *listen], stderr=log) as broker:
        try:
            return failures(work, ports_in(work / "log", broker))
        finally:
            broker.kill()


with tempfile.TemporaryDirectory(prefix="hillock_unload_") as scratch:
    sys.exit(main(pathlib.Path(scratch)) > 0)
