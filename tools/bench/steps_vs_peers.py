#!/usr/bin/env python3
"""steps_vs_peers.py BUILD_DIR [SECONDS [ROUNDS]]: the same TypeScript workflow with durable steps on Hillock, Restate and DBOS.

SECONDS is the time for which each round starts workflows (default 3), and ROUNDS the number of rounds (default 3). steps_vs_peers.mjs
describes the measurement. The data of the servers is below TMPDIR. Needs Debian's postgresql, and installs Restate and DBOS from npm into
a temporary directory.

Everything runs in a network namespace that has only loopback, because Restate asks GitHub for its latest release even with telemetry
off. It logs that this has failed."""

import glob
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

PACKAGES = "@restatedev/restate-server@1.8.1", "@restatedev/restate-sdk@1.17.2", "@dbos-inc/dbos-sdk@5.3.0"

if __name__ == "__main__":
    if len(sys.argv) not in (2, 3, 4) or not all(number.isdecimal() and int(number) > 0 for number in sys.argv[2:]):
        sys.exit(__doc__)
    postgres = max(glob.glob("/usr/lib/postgresql/*/bin"), default=None)
    if not postgres:
        sys.exit("PostgreSQL is missing: apt-get install postgresql")
    os.environ.setdefault("HILLOCKD_HISTORY", "1d")  # as `hillock up` sets it
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        folder.chmod(0o755)  # PostgreSQL does not run as root
        (folder / "package.json").write_text("{}\n")
        toolchains.run(["npm", "install", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund", *PACKAGES], folder)
        (folder / "node_modules/hillock").symlink_to(toolchains.node_package())
        for script in "steps_vs_peers.mjs", "medians.mjs", "processes.mjs":
            shutil.copy(HERE / script, folder)
        hillockd = pathlib.Path(sys.argv[1]).resolve() / "hillockd"
        unshare = ["unshare", "--net", *(["--map-current-user", "--keep-caps"] if os.getuid() else [])]
        measure = ["node", "steps_vs_peers.mjs", str(hillockd), postgres, *sys.argv[2:]]
        command = [*unshare, "sh", "-c", 'ip link set lo up && exec "$@"', "sh", *measure]
        sys.exit(subprocess.run(command, cwd=folder, check=False).returncode)
