#!/usr/bin/env python3
"""No state outside a struct: objects of wire/, storage/, broker/ and clientlib/ have no writable variables of file scope.

Usage: global_state.py BUILD_DIR. Reads the symbols of the objects (nm), so nothing can hide behind a macro. Constant tables
of pointers are relocated once at start (.data.rel.ro) and are fine."""

import pathlib
import re
import subprocess
import sys

import tidy

# A signal handler gets no context: what it must reach is in one struct (broker/daemon/main.c).
# wolfSSL's allocators and devices are one for the process and get no context either (wire/tls/tls_crypto.c).
# hlk_last_error is separate for each thread of a worker (clientlib/client/shared.c).
# A fork handler has no context, and must reach every open client (clientlib/client/fork.c).
# All workers of a process answer health probes on one port (clientlib/client/worker/health.c).
# A plugin is pinned in memory once, whichever client needs that (clientlib/client/module.c).
# libcurl calls getaddrinfo, which has no context either (broker/daemon/lookup.c).
# A failed invariant is reported in the format of the log, from any file (broker/daemon/early_log.c).
ALLOWED = {("wire", "tls_crypto.c", "library"), ("wire", "tls_crypto.c", "handshakes"), ("wire", "tls_crypto.c", "watched"),
           ("wire", "tls_crypto.c", "points"),
           ("broker", "main.c", "signals"), ("wire", "crc32c.c", "crc_table"), ("clientlib", "shared.c", "own"),
           ("broker", "lookup.c", "lookup"), ("broker", "early_log.c", "json"), ("clientlib", "fork.c", "opened"),
           ("clientlib", "module.c", "pinned"), ("clientlib", "health.c", "probed")}
FOLDERS = ("wire", "storage", "broker", "clientlib")
NOISE = re.compile(r"^(__|_ZN?\d*__|\.L|completed\.|___asan|__asan|__sancov|__odr_asan)|\.cold$")

build = pathlib.Path(sys.argv[1])
findings, looked_at = [], 0
objects = {str(path): (folder, path.name[:-2]) for folder in FOLDERS for path in sorted((build / folder).rglob("*.c.o"))
           if "example" not in str(path)}
looked_at = len(objects)
listed = subprocess.run(["nm", "-f", "sysv", *objects], check=True, capture_output=True, text=True).stdout
folder = source = ""
for line in listed.splitlines():
    if line.startswith("Symbols from "):  # and then the name of the object
        folder, source = objects[line[len("Symbols from "):].rstrip(":")]
    parts = [part.strip() for part in line.split("|")]
    if len(parts) < 7 or parts[3] not in ("OBJECT", "TLS"):
        continue
    symbol = re.sub(r"\.\d+$", "", parts[0])
    section = parts[6].split()[0] if parts[6] else ""
    if not re.match(r"^(\.data|\.bss|\.tdata|\.tbss|\*COM\*)", section) or section.startswith(".data.rel.ro"):
        continue
    if NOISE.search(symbol) or (folder, source, symbol) in ALLOWED:
        continue
    findings.append(f"{folder}/{source}: {symbol} is writable state of file scope ({section})")
tidy.report("global state", findings, looked_at)
