#!/usr/bin/env python3
"""testssl.sh (Debian's package testssl.sh) against a broker whose certificates were made by the recipe of docs/operate/tls.md: it finds nothing
above LOW. Takes two minutes, so it is in the full suite. Skipped where testssl is not installed.

Usage: testssl.py BUILD_DIR [TEST...]."""

import json
import pathlib
import shutil
import subprocess

from broker import HILLOCKD, FAST, Process, Skip, equal, main

DOCS = pathlib.Path(__file__).resolve().parents[2] / "docs/operate/tls.md"
HARMLESS = {"OK", "INFO", "LOW", "DEBUG"}

# The scanner gives s_client no input, so s_client can leave before a TLS 1.3 ticket arrives. This keeps the input open until then.
PATIENT_OPENSSL = """#!/bin/sh
for word; do
    [ "$previous" = -sess_out ] && session=$word
    previous=$word
done
[ -n "$session" ] || exec openssl "$@"
for _ in $(seq 100); do [ -s "$session" ] || sleep 0.1; done | openssl "$@"
"""


def make_by_the_recipe(folder):
    """What the documentation says, word for word; those who issue for somebody else, too."""
    commands = DOCS.read_text().split("## Certificates\n", 1)[1].split("```sh\n", 1)[1].split("```", 1)[0]
    equal(commands.count("openssl"), 3, "commands of the recipe")
    subprocess.run(["sh", "-e", "-c", commands], cwd=folder, check=True, capture_output=True)


def testssl_finds_nothing_above_low(scratch):
    testssl = shutil.which("testssl") or shutil.which("testssl.sh")
    if not testssl:
        raise Skip("testssl is not installed: apt-get install testssl.sh")
    make_by_the_recipe(scratch)
    config, found = scratch / "tls.conf", scratch / "found.json"
    values = {**FAST, "tls_cert": f'"{scratch}/node.pem"', "tls_key": f'"{scratch}/node.key"', "listen": '{"tls://127.0.0.1:0"}'}
    config.write_text("".join(f"{key} = {value}\n" for key, value in values.items()))
    broker = Process([HILLOCKD, "--data", scratch / "data", "--config", config])
    port = broker.wait_for(r"ready: listening on tls://127\.0\.0\.1:(\d+)\n").group(1)
    openssl = scratch / "patient-openssl"
    openssl.write_text(PATIENT_OPENSSL)
    openssl.chmod(0o755)
    done = subprocess.run([testssl, "--quiet", "--color", "0", "--warnings", "batch", "--nodns", "none", "--ip", "127.0.0.1", "--add-ca",
                           scratch / "ca.pem", "--jsonfile", found, "--openssl", openssl, f"broker.example:{port}"],
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600, check=False)
    findings = json.loads(found.read_text())
    seen = {finding["id"].split()[0]: finding["severity"] for finding in findings}
    for looked_at in ("TLS1_3", "TLS1_2", "cert_trust", "cert_chain_of_trust", "heartbleed", "CCS", "ticketbleed"):
        if looked_at not in seen:
            raise AssertionError(f"it has not looked at {looked_at}:\n{done.stdout}{done.stderr}")
    equal(seen["TLS1_3"], "OK", "TLS 1.3")
    equal([f"{f['id']} {f['severity']}: {f['finding']}" for f in findings if f["severity"] not in HARMLESS
           and f["id"] != "engine_problem"], [], "above LOW")  # that one is about the scanner's own openssl, which lacks GOST


if __name__ == "__main__":
    main([testssl_finds_nothing_above_low])
