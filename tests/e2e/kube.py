"""A release of the Helm chart in a namespace of its own, on the Kubernetes cluster that the environment names (docs/testing.md)."""

import base64
import contextlib
import functools
import json
import os
import pathlib
import secrets
import shlex
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import s3_server
from broker import Skip, equal, wait_until

CHART = pathlib.Path(__file__).resolve().parents[2] / "tools/helm/hillock"
IMAGE = os.environ.get("HILLOCK_KUBE_IMAGE", "")
PREFIX = shlex.split(os.environ.get("HILLOCK_KUBE_PREFIX", ""))
WAIT_S = 300
BROKERS = "app.kubernetes.io/component=broker"
eventually = functools.partial(wait_until, wait_s=WAIT_S, pause_s=1)  # at a pace that an API server tolerates


def call(*args: object, given: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    return subprocess.run([*PREFIX, *map(str, args)], input=given, capture_output=True, timeout=2 * WAIT_S, check=False)


def run(*args: object, given: bytes = b"", status: int = 0) -> str:
    """The standard output of a command; for one that must fail, also its standard error."""
    done = call(*args, given=given)
    said = (done.stdout + done.stderr).decode(errors="replace")
    equal(done.returncode, status, f"the exit code of {shlex.join(map(str, args))}, which said:\n{said}")
    return said if status else done.stdout.decode()


def is_ready(pod: Any) -> bool:
    return "deletionTimestamp" not in pod["metadata"] and any(
        (c["type"], c["status"]) == ("Ready", "True") for c in pod["status"].get("conditions", []))


class Release:
    def __init__(self, scratch: pathlib.Path, release: str) -> None:
        self.scratch, self.release, self.namespace = scratch, release, f"hillock-test-{secrets.token_hex(3)}"
        self.zone = f".{self.namespace}.svc.cluster.local"  # completes the name of a Service
        self.name = release  # of the StatefulSet, once it is installed
        repository, tag = IMAGE.rsplit(":", 1)
        self.values: dict[str, Any] = {"image": {"repository": repository, "tag": tag}, "resources": {"requests": {"cpu": "100m"}}}

    def kubectl(self, *args: object, **more: Any) -> str:
        return run("kubectl", "-n", self.namespace, *args, **more)

    def get(self, *args: object) -> Any:
        return json.loads(self.kubectl("get", *args, "-o", "json"))

    def create(self, manifest: Any) -> None:
        self.kubectl("create", "-f", "-", given=json.dumps(manifest).encode())

    def helm(self, verb: str, *args: object, status: int = 0, **changes: Any) -> str:
        """Installs or upgrades. The changed values stay for later calls, unless this one is to fail."""
        values = self.values | changes
        said = run("helm", "-n", self.namespace, verb, self.release, CHART, "-f", "-", f"--timeout={WAIT_S}s", *args,
                   given=json.dumps(values).encode(), status=status)
        if status == 0:
            self.values = values
            self.name = self.get("statefulsets")["items"][0]["metadata"]["name"]
        return said

    def secret(self, name: str, key: str) -> str:
        return base64.b64decode(self.get("secret", name)["data"][key]).decode()

    def pods(self) -> dict[str, Any]:
        return {pod["metadata"]["name"]: pod for pod in self.get("pods", "-l", BROKERS)["items"]}

    def hillock(self, pod: str, *args: object) -> Any:
        """The JSON answer of a command on a broker's admin socket."""
        return json.loads(self.kubectl("exec", pod, "--", "hillock", *args, "--timeout", "60s", "-o", "json") or "null")

    def leader(self) -> str:
        """The leader if all members are up, otherwise ""."""
        done = call("kubectl", "-n", self.namespace, "exec", f"{self.name}-0", "--", "hillock", "cluster", "show", "-o", "json")
        rows = json.loads(done.stdout) if done.returncode == 0 else []
        whole = len(rows) == self.values.get("replicas", 3) and all(row["state"] == "up" for row in rows)
        return next((row["name"] for row in rows if whole and row["role"] == "leader"), "")

    def rolled_out(self) -> bool:
        brokers = self.get("statefulset", self.name)
        status, pods = brokers["status"], self.pods().values()
        return (status.get("observedGeneration") == brokers["metadata"]["generation"] and len(pods) == brokers["spec"]["replicas"] and
                all(is_ready(pod) and pod["metadata"]["labels"]["controller-revision-hash"] == status["updateRevision"] for pod in pods))

    def whole(self) -> str:
        """Waits until all brokers are ready, of the latest revision, and up. None may have crashed. Returns the leader."""
        eventually(self.rolled_out, "all pods are updated and ready")
        equal([name for name, pod in self.pods().items() if pod["status"]["containerStatuses"][0]["restartCount"]], [], "restarted brokers")
        return f"{self.name}-0" if self.values.get("replicas") == 1 else str(eventually(self.leader, "all members are up"))

    def describe(self) -> None:
        for args in (["get", "pods,pvc", "-o", "wide"], ["get", "events", "--field-selector", "type=Warning"],
                     ["logs", "-l", "app.kubernetes.io/name=hillock", "--prefix", "--tail=40"]):
            print(call("kubectl", "-n", self.namespace, *args).stdout.decode(errors="replace"), flush=True)


class Client:
    """A pod with the administrator's token, or with that of a service account.

    It has no DNS and knows only the Services' addresses, so it cannot bypass them."""

    def __init__(self, x: Release, account: str = "") -> None:
        self.x, self.pod, self.url = x, f"client-{secrets.token_hex(3)}", f"tls://{x.name}:4334"
        brokers = x.get("statefulset", x.name)["spec"]["template"]["spec"]
        volumes = {volume["name"]: volume for volume in brokers["volumes"]}
        own = {"projected": {"sources": [{"serviceAccountToken": {"audience": "hillock", "path": "token"}}]}}
        mounted = [volumes["tls"], (own if account else volumes["admin"]) | {"name": "login"}]
        env = {"HILLOCK_URL": self.url, "HILLOCK_TLS_CA": "/tls/ca.crt", "HILLOCK_TOKEN_FILE": "/login/token"}
        x.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": self.pod}, "spec": {
            "securityContext": brokers["securityContext"], "terminationGracePeriodSeconds": 0, "serviceAccountName": account,
            "dnsPolicy": "None", "dnsConfig": {"nameservers": ["127.0.0.1"]},
            "hostAliases": [{"ip": service["spec"]["clusterIP"], "hostnames": [service["metadata"]["name"] + end for end in ("", x.zone)]}
                            for service in x.get("services")["items"] if service["spec"]["clusterIP"] != "None"],
            "volumes": [*mounted, {"name": "tmp", "emptyDir": {}}],
            "containers": [{
                "name": "client", "image": IMAGE, "imagePullPolicy": "IfNotPresent", "command": ["sleep", "infinity"],
                "securityContext": brokers["containers"][0]["securityContext"], "resources": {"requests": {"cpu": "100m"}},
                "env": [{"name": name, "value": value} for name, value in env.items()],
                "volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in ("tls", "login", "tmp")]}]}})
        eventually(lambda: is_ready(x.get("pod", self.pod)), "the client's pod")

    def command(self, *args: object) -> list[str]:
        return ["kubectl", "-n", self.x.namespace, "exec", "-i", self.pod, "--", *map(str, args)]

    def run(self, *args: object, **more: Any) -> str:
        return run(*self.command(*args), **more)

    def hillock(self, *args: object) -> Any:
        return json.loads(self.run("hillock", *args, "--timeout", "60s", "-o", "json") or "null")


@contextlib.contextmanager
def release(scratch: pathlib.Path, name: str = "hillock") -> Iterator[Release]:
    """Not installed yet. Its namespace enforces the Pod Security level `restricted`, and is deleted afterwards."""
    if not IMAGE or not os.environ.get("KUBECONFIG"):
        raise Skip("set KUBECONFIG and HILLOCK_KUBE_IMAGE")
    x = Release(scratch, name)
    x.create({"apiVersion": "v1", "kind": "Namespace",
              "metadata": {"name": x.namespace, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
    try:
        yield x
    except Exception:
        x.describe()
        raise
    finally:
        x.kubectl("delete", "statefulsets,deployments,pods", "--all", "--wait=false")
        x.kubectl("delete", "namespace", x.namespace, "--wait=false")


@contextlib.contextmanager
def bucket(x: Release) -> Iterator[str]:
    """Runs the S3 test server on the address of the cluster's first node, and yields its URL."""
    host = next(one["address"] for one in x.get("nodes")["items"][0]["status"]["addresses"] if one["type"] == "InternalIP")
    command = [*PREFIX, sys.executable, s3_server.__file__, "--host", host]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server:
        assert server.stdout
        yield f"http://{host}:{server.stdout.readline().split()[1]}"
