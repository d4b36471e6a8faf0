"""The Python package on the oldest and the newest Python that it supports, and the manual's FastAPI example.

Usage: run.py long_py_versions BUILD_DIR [TEST...]. The interpreters come from conda-forge, and are kept in HILLOCK_CACHE (default:
~/.cache/hillock). Without micromamba or the network, the tests are skipped."""

import os
import re
import subprocess
import sys

from broker import BUILD, WAIT_S, equal, main
from long_py_values import round_trips
from conda_python import conda_python
from package import ROOT

OLDEST, NEWEST = "3.9", "3.14"
PACKAGES = ("pandas", "pydantic", "freezegun", "hypothesis", "fastapi", "httpx")
PROGRAMS = ("scenarios_py_libraries", "scenarios_py_values", "scenarios_functions", "scenarios_py_hooks", "scenarios_py_processes",
            "scenarios_py_steps_branches", "scenarios_py_steps_joins", "scenarios_py_steps_limits", "scenarios_py_steps_threads",
            "scenarios_py_steps_wrappers", "scenarios_py_single")


def interpreter(version):
    return conda_python(version, *PACKAGES)


def run_scenarios(version):
    python = interpreter(version)
    failed = [name for name in PROGRAMS if subprocess.call([python, ROOT / "tests/e2e/run.py", name, BUILD], stdout=sys.stderr)]
    equal(failed, [], f"the programs that fail on Python {version}")


def the_scenarios_pass_on_the_oldest_python(_):
    equal(re.findall(r"Requires-Python: >=([\d.]+)", (ROOT / "clientlib/python/backend.py").read_text()), [OLDEST], "the oldest version")
    run_scenarios(OLDEST)


def the_scenarios_pass_on_the_newest_python(_):
    run_scenarios(NEWEST)


def many_generated_values_arrive_with_the_newest_pydantic(_):
    round_trips(400, interpreter(NEWEST))


CLIENT = """
from fastapi.testclient import TestClient
from web import api, app, welcome
with TestClient(api) as client:
    print(welcome.task(client.post("/users/ada").json()["task"]).result(30))
print(len(app._entries))
"""


def the_fastapi_example_serves_during_its_lifespan(scratch):
    page = (ROOT / "docs/guides/python/environments.md").read_text()
    (scratch / "web.py").write_text(re.findall(r'```python title="web.py"\n(.*?)```', page, re.S)[0])
    done = subprocess.run([interpreter(NEWEST), "-c", CLIENT], cwd=scratch, env={**os.environ, "HILLOCK_URL": "mock://"},
                          capture_output=True, text=True, timeout=3 * WAIT_S, check=False)
    equal(done.stdout, "welcome, ada\n0\n", done.stderr)


main([the_scenarios_pass_on_the_oldest_python, the_scenarios_pass_on_the_newest_python,
      many_generated_values_arrive_with_the_newest_pydantic, the_fastapi_example_serves_during_its_lifespan])
