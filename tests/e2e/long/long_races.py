"""Runs other scenarios against a broker and a gateway that are built with ThreadSanitizer.

Usage: long_races.py build/tsan [TEST...]. The other programs come from build/release. `tools/check.sh tsan` builds both.

Most scenarios kill their broker, so its exit code would not show a race. The reports go to files instead."""

import concurrent.futures
import os
import re
import shutil
import subprocess
import sys

from broker import BUILD, RUN, equal, main

RELEASE = BUILD.with_name("release")
SANITIZED = ("hillockd", "hillock-gateway")


def sanitized_build(folder):
    """Fills `folder` with links to build/release, and with the sanitized programs. `hillock` is copied: it looks for them beside itself."""
    folder.mkdir()
    for program in (RELEASE / "hillock", *(BUILD / name for name in SANITIZED)):
        shutil.copy(program, folder)
    for entry in RELEASE.iterdir():
        if not (folder / entry.name).exists():
            (folder / entry.name).symlink_to(entry)


def check(scratch, *names):
    scratch.chmod(0o777)  # some scenarios run as another user
    sanitized_build(scratch / "build")
    env = os.environ | {"TSAN_OPTIONS": f"log_path={scratch}/report", "HILLOCK_SANITIZE": "thread", "HILLOCKD_IO_THREADS": "2",
                        "HILLOCKD_SANDBOX": "false"}  # the sandbox would not let the broker write a report

    def run(name):
        return subprocess.run([sys.executable, RUN, name, scratch / "build"], env=env, capture_output=True, text=True,
                              timeout=600, check=False)
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        runs = list(pool.map(run, names))
    reports = sorted(scratch.glob("report.*"))
    equal(len(reports), 0, "".join(report.read_text() for report in reports[:2]))
    for done in runs:
        print(*re.findall(r"(?m)^skipped.*", done.stdout), sep="\n")
        equal(done.returncode in (0, 77), True, done.stdout + done.stderr)


def storage_has_no_races(scratch):
    check(scratch, "scenarios_blobs_s3", "scenarios_blobs", "blobs_kill9", "store", "scenarios_backup", "scenarios_history")


def connections_have_no_races(scratch):
    check(scratch, "scenarios_tls", "cluster_faults", "scenarios_relay", "scenarios_events", "scenarios_renewal", "hostile", "workers")


def the_gateway_has_no_races(scratch):
    check(scratch, "scenarios_http", "scenarios_http_admin", "scenarios_rxon", "scenarios_gateway_outage")


main([storage_has_no_races, connections_have_no_races, the_gateway_has_no_races])
