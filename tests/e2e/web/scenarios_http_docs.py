"""Runs the curl lines of docs/reference/http-admin.md in their order. Usage: BUILD_DIR [TEST...]

Each must get 2xx, or the status in its comment."""

import pathlib
import re
import shutil
import subprocess

from broker import WAIT_S, Broker, Skip, contains, equal, main
from gateway import Gateway

PAGE = pathlib.Path(__file__).parents[3] / "docs/reference/http-admin.md"
CURL = r"""curl() { command curl -q -sS --noproxy '*' -w '%{stderr}%{http_code}' "$@"; }; set -o pipefail"""


def the_lines_of_the_administration_work(scratch: pathlib.Path) -> None:
    if not shutil.which("curl"):
        raise Skip("no curl")
    broker = Broker(scratch / "data", queue_retention=0)
    gateway = Gateway(broker.url)
    text = PAGE.read_text().replace("\\\n", "").replace("http://127.0.0.1:4336", gateway.url)
    examples = re.findall(r"(?m)^ *(curl .*)", text)
    equal((len(examples) > 0, len(examples)), (True, len(re.findall(r"\bcurl .*/v1/", text))), "none is left out")
    for line in examples:
        contains(line, gateway.url)
        done = subprocess.run(["bash", "-c", "\n".join([CURL, line])], cwd=scratch, capture_output=True, text=True,
                              timeout=WAIT_S, stdin=subprocess.DEVNULL, check=False)
        status = (re.findall(r"# (\d{3})\b", line) or ["2"])[0]
        equal((done.returncode, done.stderr[:len(status)]), (0, status), f"{line}\n{done.stdout}{done.stderr}")
    gateway.stop()


main([the_lines_of_the_administration_work])
