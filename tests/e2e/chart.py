"""Renders the Helm chart without a cluster. It needs helm and PyYAML."""

import importlib
import json
import shutil
import subprocess
from typing import Any

from broker import Skip, equal
from kube import CHART

Objects = dict[tuple[str, str], Any]


def helm(*args: object, values: Any) -> subprocess.CompletedProcess[str]:
    if not shutil.which("helm"):
        raise Skip("helm is not installed")
    return subprocess.run(["helm", *map(str, args), "-f", "-"], input=json.dumps(values), capture_output=True, text=True, check=False)


def documents(text: str) -> list[Any]:
    try:
        return [one for one in importlib.import_module("yaml").safe_load_all(text) if one]
    except ImportError:
        raise Skip("PyYAML is not installed") from None


def manual_values(heading: str) -> Any:
    """The first YAML example under that heading of docs/operate/kubernetes.md."""
    section = (CHART.parents[2] / "docs/operate/kubernetes.md").read_text().split(f"# {heading}\n")[1]
    return documents(section.split("```yaml\n")[1].split("```")[0])[0]


def render(release: str = "hillock", namespace: str = "default", **values: Any) -> Objects:
    """The objects, by kind and name."""
    done = helm("template", release, CHART, "-n", namespace, values=values)
    equal(done.returncode, 0, f"helm template, which said {done.stderr}")
    return {(one["kind"], one["metadata"]["name"]): one for one in documents(done.stdout)}
