"""The Python package as pip installs it, without a network, runs the programs of its README outside the checkout.

Usage: run.py scenarios_wheel BUILD_DIR [TEST...]"""

import importlib.util
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys

from broker import Broker, Process, Skip, contains, equal, main, offline
from toolchains import ROOT
from working_tree import commit_working_tree


def the_pages_run_with_wheel_sdist_and_git_url(scratch: pathlib.Path) -> None:
    if not importlib.util.find_spec("pip"):
        raise Skip("this Python has no pip")
    broker = Broker(scratch / "data")
    built = subprocess.check_output([sys.executable, ROOT / "clientlib/python/backend.py", scratch], text=True).split()
    page = (ROOT / "docs/guides/python/README.md").read_text()
    programs = dict(re.findall(r'```python title="(.*?)"\n(.*?)```', page, re.S))
    shown = re.findall(r"\$ python3 producer.py\n(.*?)```", page, re.S)[0]
    equal(len(built), 2, "a wheel and an sdist")
    for name in built:
        contains(offline("--version").stdout, re.findall(r"\d+\.\d+\.\d+", name)[0])
    for number, name in enumerate([*built, f"git+{commit_working_tree(scratch / 'clone').as_uri()}"]):
        subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-index", "--no-cache-dir", "--no-compile",
                        "--target", f"site{number}", name], cwd=scratch, check=True)
        place = {"cwd": scratch, "env": {**os.environ, "PYTHONPATH": f"site{number}", "HILLOCK_URL": broker.url}}
        worker = Process([sys.executable, "-c", programs["worker.py"]], **place)
        worker.wait_for(" serves ")
        user = Process([sys.executable, "-c", programs["producer.py"]], **place)
        equal((user.end(), user.text, user.output(), worker.end(signal.SIGINT)), (0, "", shown, 0), name)


def a_copy_of_the_folder_alone_can_be_installed(scratch: pathlib.Path) -> None:
    if not importlib.util.find_spec("pip"):
        raise Skip("this Python has no pip")
    shutil.copytree(ROOT / "clientlib/python", scratch / "vendor/python", ignore=shutil.ignore_patterns("__pycache__"))
    subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-index", "--no-cache-dir", "--no-compile",
                    "--target", "site", "./vendor/python"], cwd=scratch, check=True)
    equal((scratch / "site/hillock/client.py").read_text(), (ROOT / "clientlib/python/hillock/client.py").read_text(), "the module")


def the_lines_of_the_main_readme_work_on_debian(scratch: pathlib.Path) -> None:
    if not importlib.util.find_spec("ensurepip"):
        raise Skip("python3-venv is not installed")
    readme = (ROOT / "README.md").read_text()
    lines = re.findall(r"```sh\napt-get install -y python3-venv\n(.*?)```", readme, re.S)[0]
    serving, using = re.findall(r"```python\n(.*?)```", readme, re.S)
    shutil.copytree(ROOT / "clientlib/python", scratch / "clientlib/python", ignore=shutil.ignore_patterns("__pycache__"))

    # Without PYTHONPATH, the programs can only find the package that pip has installed.
    env = {"PATH": "/usr/bin:/bin", "HOME": str(scratch), "PIP_NO_INDEX": "1"}
    subprocess.run(["bash", "-ec", lines], cwd=scratch, env=env, stdout=subprocess.DEVNULL, check=True)

    broker = Broker(scratch / "data")
    python, place = scratch / "build/venv/bin/python3", {"cwd": scratch, "env": env | {"HILLOCK_URL": broker.url}}
    worker = Process([python, "-c", serving], **place)
    worker.wait_for(" serves ")
    user = Process([python, "-c", using], **place)
    equal((user.end(), user.text, worker.end(signal.SIGINT)), (0, "", 0), "the programs of the README")


main([the_pages_run_with_wheel_sdist_and_git_url, a_copy_of_the_folder_alone_can_be_installed,
      the_lines_of_the_main_readme_work_on_debian])
