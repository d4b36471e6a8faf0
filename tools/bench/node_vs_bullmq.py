#!/usr/bin/env python3
"""node_vs_bullmq.py BUILD_DIR [SECONDS]: tasks per second with empty handlers, for the TypeScript library and for BullMQ on Redis.

SECONDS is the time for which each round submits tasks (default 3). node_vs_bullmq.mjs describes the measurement. The data of both
servers is below TMPDIR. Needs redis-server, and installs BullMQ from npm into a temporary directory."""

import importlib
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1] / "tests/e2e"))
toolchains = importlib.import_module("toolchains")

PACKAGES = "bullmq@6.9.0", "ioredis@5.11.1"

if __name__ == "__main__":
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    if not shutil.which("redis-server"):
        sys.exit("redis-server is missing: apt-get install redis-server")
    os.environ.setdefault("HILLOCKD_HISTORY", "1d")  # as `hillock up` sets it
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        (folder / "package.json").write_text("{}\n")
        toolchains.run(["npm", "install", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund", *PACKAGES], folder)
        (folder / "node_modules/hillock").symlink_to(toolchains.node_package())
        for module in "medians.mjs", "processes.mjs":
            shutil.copy(HERE / module, folder)
        script = shutil.copy(HERE / "node_vs_bullmq.mjs", folder)
        hillockd = pathlib.Path(sys.argv[1]).resolve() / "hillockd"
        sys.exit(subprocess.run(["node", script, hillockd, *sys.argv[2:]], cwd=folder, check=False).returncode)
