#!/usr/bin/env python3
"""outbox_vs_peers.py BUILD_DIR [ROWS [SECONDS [ROUNDS]]]: the rate and the latency of the outbox, and a comparison with pg-boss.

ROWS is the largest backlog (default 1000000), SECONDS the time for which a round commits (default 5), and ROUNDS the number of rounds
(default 3). outbox_vs_peers.mjs describes the measurements. One PostgreSQL with its default settings serves all of them, and its data
and the broker's are below TMPDIR. Needs Debian's postgresql, and installs pg-boss from npm into a temporary directory.
Everything listens on loopback only."""

import importlib
import pathlib
import shutil
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1] / "tests/e2e"))
postgres, toolchains = importlib.import_module("postgres"), importlib.import_module("toolchains")

PACKAGES = "pg-boss@10.4.2", "pg@8.16.3"  # the last release of pg-boss for Node.js 20

if __name__ == "__main__":
    if len(sys.argv) not in (2, 3, 4, 5) or not all(number.isdecimal() and int(number) > 0 for number in sys.argv[2:]):
        sys.exit(__doc__)
    if not postgres.programs():
        sys.exit("PostgreSQL is missing: apt-get install postgresql")
    with tempfile.TemporaryDirectory() as name, postgres.Postgres(fsync=True) as database:
        folder = pathlib.Path(name)
        (folder / "package.json").write_text("{}\n")
        toolchains.run(["npm", "install", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund", *PACKAGES], folder)
        (folder / "node_modules/hillock").symlink_to(toolchains.node_package())
        for script in "outbox_vs_peers.mjs", "medians.mjs", "processes.mjs":
            shutil.copy(HERE / script, folder)
        database.install_outbox()
        command = ["node", "outbox_vs_peers.mjs", pathlib.Path(sys.argv[1]).resolve(), database.bin, database.url, *sys.argv[2:]]
        sys.exit(subprocess.run(command, cwd=folder, check=False).returncode)
