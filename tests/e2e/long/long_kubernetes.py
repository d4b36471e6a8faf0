"""The Helm chart on a real Kubernetes cluster: the procedures of docs/operate/kubernetes.md, and faults under load.

It needs KUBECONFIG and HILLOCK_KUBE_IMAGE; see docs/testing.md. Usage: run.py long_kubernetes BUILD_DIR [TEST...]"""

import json
import os
import pathlib
import re
import select
import subprocess
import time
from typing import Any

import s3_server
from broker import BUILD, HILLOCK, Process, contains, equal, main
from chart import manual_values
from kube import BROKERS, CHART, PREFIX, WAIT_S, Client, Release, bucket, call, eventually, is_ready, release, run

DATA = "/var/lib/hillock/data"


class Ledger:
    """cluster_ledger in the client's pod: 2,000 tasks a second, and a check that each confirmed task is settled exactly once."""

    def __init__(self, client: Client) -> None:
        client.run("sh", "-c", "cat >/tmp/ledger && chmod +x /tmp/ledger", given=(BUILD / "tests/cluster_ledger").read_bytes())
        self.process = subprocess.Popen([*PREFIX, *client.command("/tmp/ledger", client.url)], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, bufsize=0)
        self.confirms("the start")

    def confirms(self, after: str) -> None:
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(b"?")
        equal(bool(select.select([self.process.stdout], [], [], WAIT_S)[0]), True, f"confirms after {after}")
        print(f"        {after}: the longest pause was {int(self.process.stdout.readline())} ms", flush=True)

    def end(self) -> None:
        print("       ", self.process.communicate(timeout=WAIT_S)[0].decode(), end="")
        equal(self.process.returncode, 0, "the ledger")


def uids(x: Release) -> set[str]:
    return {pod["metadata"]["uid"] for pod in x.pods().values()}


def fill(client: Client, count: int = 5) -> None:
    client.run("hillock", "submit", "t.Kept", "--lines", "--timeout", "60s", "-", given=b"task\n" * count)


def kept(client: Client) -> int:
    return int(client.hillock("queue", "show", "t.Kept")["ready"])


def replace_volume(x: Release, pod: str) -> None:
    before = x.get("pvc", f"data-{pod}")["metadata"]["uid"]
    x.kubectl("delete", "pvc", f"data-{pod}", "--wait=false")
    x.kubectl("delete", "pod", pod)
    x.whole()
    equal(x.get("pvc", f"data-{pod}")["metadata"]["uid"] != before, True, "it has another volume")


def forwarded(x: Release, target: str, port: int) -> int:
    process = Process([*PREFIX, "kubectl", "-n", x.namespace, "port-forward", "--address=127.0.0.1", target, f":{port}"])
    return int(eventually(lambda: re.search(r"127\.0\.0\.1:(\d+)", process.output()), "the port is forwarded").group(1))


def evict(x: Release, pod: str, status: int = 0) -> str:
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    return x.kubectl("create", "--raw", f"/api/v1/namespaces/{x.namespace}/pods/{pod}/eviction", "-f", "-",
                     given=json.dumps(eviction).encode(), status=status)


def own_certificate(x: Release, *names: str) -> None:
    """The Secret own-tls, as cert-manager makes it: RSA keys, and no common name."""
    new = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "30"]
    for args in (["-subj", "/CN=test CA", "-keyout", "ca.key", "-out", "ca.crt"],
                 ["-subj", "/", "-keyout", "tls.key", "-out", "tls.crt", "-CA", "ca.crt", "-CAkey", "ca.key", "-addext",
                  "basicConstraints=CA:FALSE", "-addext", "subjectAltName=critical," + ",".join(f"DNS:{name}" for name in names)]):
        subprocess.run([*new, *args], cwd=x.scratch, check=True, capture_output=True)
    x.kubectl("create", "secret", "generic", "own-tls", *(f"--from-file={x.scratch / file}" for file in ("tls.crt", "tls.key", "ca.crt")))


def default_values_give_a_working_closed_cluster(scratch: pathlib.Path) -> None:
    with release(scratch) as x:
        del x.values["resources"]
        notes = x.helm("install", "--wait")
        leader = x.whole()
        follower = min(set(x.pods()) - {leader})
        for pod in x.pods():
            equal(re.findall(r".*(?:warn|error) +main +settings.*", x.kubectl("logs", pod), re.I), [], "warnings about settings")
        for line in notes.splitlines():
            if line.startswith("  ") and "kubectl" in line and "port-forward" not in line:
                run("sh", "-c", f'cd "$0" && {line}', scratch)
        token = (scratch / "hillock.token").read_text()
        equal({row["name"] for row in x.hillock(follower, "principal", "ls")}, {"admin", "my-app"}, "principals, asked of a follower")

        client = Client(x)
        fill(client)
        contains(client.run("env", "-u", "HILLOCK_TOKEN_FILE", "hillock", "queue", "ls", status=5), "token")
        contains(client.run("env", "-u", "HILLOCK_TLS_CA", "hillock", "queue", "ls", "--timeout", "3s", status=5), "unknown CA")

        # A forwarded connection arrives from the pod's loopback address, which must give it no rights.
        outside = [HILLOCK.resolve(), "--server", f"tls://localhost:{forwarded(x, f'pod/{follower}', 4334)}", "--timeout", "60s",
                   "--tls-ca", scratch / "hillock-ca.crt"]
        run(*outside, "--token-file", scratch / "hillock.token", "submit", "t.Kept", "--payload", "forwarded")
        equal(kept(client), 6, "tasks")
        contains(run(*outside, "queue", "ls", status=5), "token")

        def status_of(path: str, *args: str) -> str:
            return client.run("curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", *args, f"http://{path}")
        bearer = ("-H", f"Authorization: Bearer {token}")
        equal([status_of("hillock-gateway:4336/v1/submit/t.Kept", "-d", "x", *more) for more in ((), bearer)], ["401", "202"], "submit")
        scraper = x.hillock(follower, "principal", "add", "prometheus", "--vnets", "monitoring", "--with-token")["secret"]
        x.hillock(follower, "acl", "add", "allow", "prometheus", "see", "*", "--vnet", "*")
        for metrics in (f"{x.pods()[follower]['status']['podIP']}:4337/metrics", "hillock-gateway:4336/metrics"):
            equal([status_of(metrics, *more) for more in ((), ("-H", f"Authorization: Bearer {scraper}"))], ["401", "200"], metrics)
        equal(status_of("hillock-gateway:4336/"), "200", "the console")
        equal(kept(client), 7, "tasks")

        eventually(lambda: x.get("pdb", x.name)["status"]["disruptionsAllowed"] == 1, "the budget allows one eviction")
        evict(x, follower)
        contains(evict(x, leader, status=1), "disruption budget")


def no_confirmed_task_is_lost(scratch: pathlib.Path, backend: str) -> None:
    with release(scratch) as x:
        x.helm("install", settings={"io_backend": backend})
        x.whole()
        client = Client(x)
        print("        I/O back end:", used := re.findall(r"io backend name=(\w+)", x.kubectl("logs", "hillock-0"))[0])
        equal(backend in ("auto", used), True, "the back end")
        fill(client)
        ledger = Ledger(client)
        try:
            before = uids(x)
            x.helm("upgrade", settings={"io_backend": backend, "keys_max": 2000000})

            def rolled() -> bool:
                pods = x.pods()
                equal(sum("deletionTimestamp" not in pod["metadata"] and pod["status"]["phase"] == "Running" for pod in pods.values()) >= 2,
                      True, "two brokers run throughout a rolling update")
                return not before & {pod["metadata"]["uid"] for pod in pods.values()}
            eventually(rolled, "all pods are replaced")
            leader = x.whole()
            ledger.confirms("a rolling update")
            x.kubectl("delete", "pod", leader)
            leader = x.whole()
            ledger.confirms("deleting the leader's pod")
            x.kubectl("delete", "pod", leader, "--grace-period=0", "--force")
            x.whole()
            ledger.confirms("deleting the leader's pod by force")
            x.kubectl("delete", "pods", "-l", BROKERS)
            x.whole()
            ledger.confirms("deleting all pods")
            for pod in ("hillock-0", "hillock-2"):
                replace_volume(x, pod)
                ledger.confirms(f"replacing the volume of {pod}")
            ledger.end()
        finally:
            ledger.process.kill()
        if x.whole() != "hillock-0":
            client.hillock("cluster", "transfer", "hillock-0")
        equal(kept(client), 5, "tasks from before, on a replaced volume")


def no_confirmed_task_is_lost_with_the_default_back_end(scratch: pathlib.Path) -> None:
    no_confirmed_task_is_lost(scratch, "auto")


def no_confirmed_task_is_lost_with_epoll(scratch: pathlib.Path) -> None:
    no_confirmed_task_is_lost(scratch, "epoll")


def secrets_and_tasks_outlive_upgrades_and_a_reinstall(scratch: pathlib.Path) -> None:
    with release(scratch) as x:
        def generated() -> Any:
            return {one["metadata"]["name"]: one["data"] for one in x.get("secrets", "-l", BROKERS)["items"]}
        x.helm("install", gateway={"enabled": False})
        x.whole()
        client, first, pods = Client(x), generated(), uids(x)
        equal(len(first), 4, "generated Secrets")
        fill(client)
        x.helm("upgrade")
        equal(generated(), first, "Secrets after an upgrade")

        x.helm("upgrade", tls={"extraNames": ["broker.example"]})
        second = generated()
        equal([name for name in first if first[name] != second[name]], ["hillock-tls"], "Secrets that a new name changes")
        x.kubectl("annotate", "pods", "-l", BROKERS, "test/refresh=1")  # the kubelet updates mounted Secrets now, not within a minute
        eventually(lambda: call(*client.command("hillock", "queue", "ls", "--tls-server-name", "broker.example", "--timeout", "2s"))
                   .returncode == 0, "the new certificate is served")
        equal(uids(x), pods, "pods after upgrades that change none of them")

        contains(x.helm("upgrade", replicas=5, status=1), "were set up for 3")
        blind = run("helm", "-n", x.namespace, "template", x.release, CHART, "--set", "replicas=1", "-s", "templates/statefulset.yaml")
        contains(x.kubectl("apply", "--dry-run=server", "-f", "-", given=blind.encode(), status=1), "Forbidden")
        run("helm", "-n", x.namespace, "uninstall", x.release)
        eventually(lambda: not x.pods(), "the pods are gone")
        contains(x.helm("install", replicas=1, status=1), "were set up for 3")
        x.helm("install")
        x.whole()
        equal(generated(), second, "Secrets after a reinstall")
        equal(kept(Client(x)), 5, "tasks")


def definitions_are_applied_to_one_node_with_a_long_name_and_existing_secrets(scratch: pathlib.Path) -> None:
    with release(scratch, "1." + "long-" * 10 + "x") as x:
        rendered = run("helm", "-n", x.namespace, "template", x.release, CHART, "-s", "templates/services.yaml")
        name = re.findall(r'^  name: "(.*)"', rendered, re.M)[0]
        own_certificate(x, f"{name}.{x.namespace}.svc.cluster.local", name, f"{name}-gateway")
        token = os.urandom(24).hex()
        x.kubectl("create", "secret", "generic", "own-token", f"--from-literal=password={token}\n")
        mail = {"name": "mail", "max_attempts": 3, "length_max": 10000000}
        schedule = {"name": "yearly", "cron": "0 0 1 1 *", "timezone": "Europe/Berlin", "type": "t.Year", "payload": "{{ $(HOME) }}: <\"'"}
        x.helm("install", replicas=1, tls={"existingSecret": "own-tls"}, adminToken={"existingSecret": "own-token", "key": "password"},
               gateway={"tlsSecret": "own-tls"}, settings={"log_format": "json", "io_backend": "epoll"}, apply={"prune": True},
               ingress={"enabled": True, "host": "console.example", "tlsSecret": "own-tls"},
               resources={"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "128Mi"}}, persistence={"size": "1Gi"},
               definitions={"queues": [mail, {"name": "old"}], "schedules": [schedule], "principals": [{"name": "web"}]})
        pod, client = x.whole(), Client(x)
        equal(x.get("secrets", "-l", BROKERS)["items"], [], "generated Secrets")
        equal(all(json.loads(line) for line in x.kubectl("logs", pod).splitlines()), True, "the log is JSON")

        def queues() -> Any:
            return {queue["name"]: queue for queue in client.hillock("export")["queues"] if queue["name"] in ("mail", "old")}
        equal((sorted(queues()), queues()["mail"]["length_max"]), (["mail", "old"], 10000000), "queues")
        equal(client.hillock("export")["schedules"][0]["payload"], schedule["payload"], "the schedule's payload")
        x.helm("upgrade", definitions={"queues": [mail | {"max_attempts": 7}]})
        equal({key: queue["max_attempts"] for key, queue in queues().items()}, {"mail": 7}, "queues after an upgrade")
        contains(x.helm("upgrade", definitions={"queues": [{"name": "mail", "max_atempts": 1}]}, status=1), "failed")
        contains(x.kubectl("logs", f"job/{name}-definitions"), "max_atempts")
        run("helm", "-n", x.namespace, "rollback", x.release, "1")
        equal(sorted(queues()), ["mail", "old"], "queues after a rollback")

        x.kubectl("rollout", "status", f"deployment/{name}-gateway", f"--timeout={WAIT_S}s")
        client.run("curl", "-sSf", "--retry", "20", "--retry-all-errors", "--cacert", "/tls/ca.crt", "-H", f"Authorization: Bearer {token}",
                   "-H", "Host: console.example", "-d", "x", f"https://{name}-gateway:4336/v1/submit/t.Kept")
        x.kubectl("delete", "pod", pod)
        x.whole()
        equal(kept(client), 1, "tasks after a restart")


def rendered_manifests_work_with_own_secrets_and_a_backup_is_restored(scratch: pathlib.Path) -> None:
    with release(scratch) as x:
        own_certificate(x, f"*.hillock-nodes.{x.namespace}.svc.cluster.local", "hillock")
        x.kubectl("create", "secret", "generic", "own",
                  *(f"--from-literal={key}={os.urandom(32).hex()}" for key in ("token", "cluster.key")))
        x.values |= {"tls": {"existingSecret": "own-tls"}, "clusterKey": {"existingSecret": "own"}, "adminToken": {"existingSecret": "own"},
                     "gateway": {"enabled": False}}
        manifests = run("helm", "-n", x.namespace, "template", x.release, CHART, "-f", "-", given=json.dumps(x.values).encode()).encode()
        x.kubectl("apply", "-f", "-", given=manifests)
        leader, client = x.whole(), Client(x)
        fill(client)
        printed = x.kubectl("exec", "hillock-0", "--", "hillock", "principal", "add", "my-app", "--with-token")
        client.run("sh", "-c", "cat >/tmp/app && hillock submit t.Kept --payload x --token-file /tmp/app", given=printed.encode())

        backup = call("kubectl", "-n", x.namespace, "exec", leader, "--", "hillock", "backup", DATA, "-").stdout
        x.kubectl("delete", "-f", "-", given=manifests)
        x.kubectl("delete", "pvc,secret,job", "-l", "app.kubernetes.io/instance=hillock,app.kubernetes.io/name=hillock")
        x.helm("install", replicas=1, maintenance=True)
        eventually(x.rolled_out, "the pod is in maintenance")
        x.kubectl("exec", "-i", "hillock-0", "--", "hillock", "restore", "-", DATA, given=backup)
        x.helm("upgrade", maintenance=False)
        x.whole()
        equal(kept(Client(x)), 6, "tasks on one node, from the backup of three")


def a_site_is_installed_from_values_and_secrets_and_restored_from_s3(scratch: pathlib.Path) -> None:
    with release(scratch) as x, bucket(x) as endpoint:
        own_certificate(x, f"*.hillock-nodes.{x.namespace}.svc.cluster.local", f"hillock.{x.namespace}.svc.cluster.local", "hillock")
        admin, key, web, monitor = (os.urandom(32).hex() for _ in range(4))
        for name, data in (("own", {"token": admin, "cluster.key": key, "web": web}), ("hillock-monitor", {"token": monitor}),
                           ("s3", {"AWS_ACCESS_KEY_ID": "AKTEST", "AWS_SECRET_ACCESS_KEY": "secret+/of_the_test"})):
            x.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data})
        x.kubectl("create", "serviceaccount", "worker")
        definitions = manual_values("Monitor")["definitions"] | {"queues": [{"name": "t.Kept", "retention": "1d"}]}
        definitions["principals"] += [{"name": "web", "tokenSecret": "own", "tokenKey": "web"},
                                      {"name": "worker", "claims": [f"k8s:sub=system:serviceaccount:{x.namespace}:worker"]}]
        issuer = json.loads(x.kubectl("get", "--raw", "/.well-known/openid-configuration"))["issuer"]
        x.helm("install", "--wait", tls={"existingSecret": "own-tls"}, clusterKey={"existingSecret": "own"}, minReadySeconds=0,
               adminToken={"existingSecret": "own"}, definitions=definitions, serviceAccountLogin={"enabled": True, "issuer": issuer},
               networkPolicy={"enabled": True}, backup={"schedule": "0 0 1 1 *", "url": f"s3://{s3_server.BUCKET}/site/",
                                                        "endpoint": endpoint, "region": s3_server.REGION, "existingSecret": "s3"})
        leader, worker = x.whole(), Client(x, "worker")

        def http(client: Client, token: str, path: str, *args: str) -> tuple[str, str]:
            body, _, status = client.run("curl", "-s", "-w", "\n%{http_code}", "-H", f"Authorization: Bearer {token}", *args,
                                         f"http://{path}").rpartition("\n")
            return status, body

        def work(client: Client, count: int) -> None:
            client.run("hillock", "work", "t.Kept", "--exec", "tr a-z A-Z", "--count", count)
        payloads = [f"task {number}" for number in range(20)]
        worker.run("sh", "-c", "cat >/tmp/web", given=web.encode())
        ids = [json.loads(line)["id"] for line in worker.run("hillock", "submit", "t.Kept", "--lines", "-", "--token-file", "/tmp/web",
                                                             "-o", "jsonl", given="\n".join(payloads).encode()).splitlines()]
        work(worker, 5)
        contains(worker.run("sh", "-c", "cat >/tmp/other && hillock queue ls --token-file /tmp/other", status=5,
                            given=x.kubectl("create", "token", "default", "--audience=hillock").encode()), "no enabled principal")

        gateway = "hillock-gateway:4336"
        contains(http(worker, monitor, f"{x.pods()[leader]['status']['podIP']}:4337/metrics")[1], 'queue="t.Kept"')
        equal(json.loads(http(worker, monitor, f"{gateway}/v1/queues/t.Kept/demand")[1])["demand"], 15, "the demand")
        equal([http(worker, monitor, gateway + path, *args)[0] for path, *args in
               (["/metrics"], ["/v1/queues"], [f"/v1/tasks/{ids[0]}"], ["/v1/submit/t.Kept", "-d", "x"])], ["200", "200", "404", "403"],
              "the monitor's requests")

        x.kubectl("create", "job", "first-backup", "--from=cronjob/hillock-backup")
        x.kubectl("wait", "job/first-backup", "--for=condition=Complete", f"--timeout={WAIT_S}s")
        (stored,) = json.loads(run("curl", "-sSf", "--noproxy", "*", f"{endpoint}/-/state"))["objects"]

        run("helm", "-n", x.namespace, "uninstall", x.release)
        x.kubectl("delete", "pvc,secret,job", "-l", "app.kubernetes.io/instance=hillock,app.kubernetes.io/name=hillock")
        equal(x.get("pvc")["items"], [], "volumes")
        x.helm("install", "--set", f"maintenance=true,backup.restore={stored.removeprefix('site/')}")
        x.kubectl("delete", "statefulset", x.name, "--cascade=foreground")
        x.helm("upgrade", "--wait")
        x.whole()
        worker = Client(x, "worker")
        equal(kept(worker), 15, "waiting tasks")
        work(worker, 15)
        results = worker.run("sh", "-ec", 'for id; do hillock task wait "$id" -o raw; echo; done', "sh", *ids)
        equal(results.splitlines(), [payload.upper() for payload in payloads], "the results from before and after the restore")
        equal(http(worker, web, f"{gateway}/v1/submit/t.Kept", "-d", "x")[0], "202", "a submit with the token from the Secret")


def resize(x: Release, replicas: int) -> None:
    x.kubectl("delete", "statefulset", x.name, "--cascade=orphan")
    x.kubectl("label", "pvc", "-l", BROKERS, f"hillock/replicas={replicas}", "--overwrite")
    x.helm("upgrade", replicas=replicas)


def the_number_of_nodes_changes_as_the_manual_says(scratch: pathlib.Path) -> None:
    with release(scratch) as x:
        x.helm("install", replicas=1, gateway={"enabled": False}, minReadySeconds=0)
        x.whole()
        client = Client(x)
        fill(client)
        resize(x, 3)
        x.kubectl("delete", "pod", "hillock-0")
        x.whole()
        equal(kept(client), 5, "tasks on three nodes")
        for pod in ("hillock-3", "hillock-4"):
            x.hillock("hillock-0", "cluster", "add", pod, f"tls://{pod}.hillock-nodes.{x.namespace}.svc.cluster.local:4335")
        resize(x, 5)
        if x.whole() != "hillock-0":
            x.hillock("hillock-0", "cluster", "transfer", "hillock-0")
        equal(kept(client), 5, "tasks on five nodes")
        for pod in ("hillock-4", "hillock-3"):
            x.hillock("hillock-0", "cluster", "rm", pod)
        resize(x, 3)
        x.whole()
        equal(kept(client), 5, "tasks on three nodes again")


def a_node_without_a_quorum_waits_and_can_be_recovered(scratch: pathlib.Path) -> None:
    with release(scratch) as x:
        x.helm("install", gateway={"enabled": False}, minReadySeconds=0,
               livenessProbe={"periodSeconds": 2, "failureThreshold": 3}, startupProbe={"failureThreshold": 30})
        if x.whole() != "hillock-1":
            x.hillock("hillock-0", "cluster", "transfer", "hillock-1")
        client = Client(x)
        fill(client)
        x.kubectl("scale", "statefulset", x.name, "--replicas=1")
        eventually(lambda: [is_ready(pod) for pod in x.pods().values()] == [False], "the last node is not ready")
        time.sleep(15)  # more than twice what the shortened liveness probe needs to kill it
        equal(x.pods()["hillock-0"]["status"]["containerStatuses"][0]["restartCount"], 0, "restarts without a quorum")
        x.kubectl("scale", "statefulset", x.name, "--replicas=3")

        x.helm("upgrade", maintenance=True)
        x.kubectl("delete", "pods", "-l", BROKERS)
        eventually(x.rolled_out, "all pods are in maintenance")
        for pod in ("hillock-0", "hillock-2"):
            x.kubectl("exec", pod, "--", "mv", DATA, f"{DATA}.old")
        contains(x.kubectl("exec", "hillock-1", "--", "hillockd", "fsck", "--blobs", DATA), "last entry")
        x.kubectl("exec", "hillock-1", "--", "hillockd", "recover", DATA)
        x.helm("upgrade", maintenance=False)
        x.kubectl("delete", "pods", "-l", BROKERS)
        x.whole()
        equal(kept(client), 5, "tasks after the recovery")


main([default_values_give_a_working_closed_cluster, no_confirmed_task_is_lost_with_the_default_back_end,
      no_confirmed_task_is_lost_with_epoll, secrets_and_tasks_outlive_upgrades_and_a_reinstall,
      definitions_are_applied_to_one_node_with_a_long_name_and_existing_secrets, the_number_of_nodes_changes_as_the_manual_says,
      rendered_manifests_work_with_own_secrets_and_a_backup_is_restored, a_node_without_a_quorum_waits_and_can_be_recovered,
      a_site_is_installed_from_values_and_secrets_and_restored_from_s3])
