"""What the Helm chart renders and refuses with cells, without a cluster. It needs helm and PyYAML.

Usage: run.py long_helm_cells BUILD_DIR [TEST...]"""

import base64
import json
import pathlib
import re
import subprocess
from typing import Any

from broker import HILLOCK, Broker, contains, equal, main
from cells import Cell, ask, run
from chart import Objects, helm, manual_values, render
from kube import CHART

CELLS = manual_values("Cells")["cells"]
EVERYTHING: dict[str, Any] = {
    "definitions": {"queues": [{"name": "a"}, {"name": "b", "vnet": "shop"}, {"name": "c", "vnet": "Other"}],
                    "principals": [{"name": "web"}], "schedules": [{"name": "s", "vnet": "shop", "type": "t", "every": "1m"}]},
    "outboxes": [{"name": vnet.lower(), "vnet": vnet, "databaseSecret": "db", "tokenSecret": "relay"} for vnet in ("shop", "Other")],
    "podMonitor": {"enabled": True, "tokenSecret": "prometheus"}, "prometheusRule": {"enabled": True},
    "networkPolicy": {"enabled": True, "clients": [{"ipBlock": {"cidr": "192.0.2.0/24"}}]},
    "backup": {"schedule": "@daily", "url": "s3://bucket/site"}}


def pods(objects: Objects) -> dict[str, Any]:
    return {name: one["spec"]["template"] for (kind, name), one in objects.items() if kind in ("StatefulSet", "Deployment", "Job")}


def picked(objects: Objects, selector: Any) -> set[str]:
    def matches(labels: Any) -> bool:
        return (selector.get("matchLabels", selector).items() <= labels.items() and
                all(labels[rule["key"]] in rule["values"] for rule in selector.get("matchExpressions", [])))
    return {name for name, pod in pods(objects).items() if matches(pod["metadata"]["labels"])}


def environment(pod: Any) -> dict[str, Any]:
    return {one["name"]: one.get("value", one.get("valueFrom")) for one in pod["spec"]["containers"][0]["env"]}


def a_release_without_cells_has_no_trace_of_them_and_can_become_the_cell_main(scratch: pathlib.Path) -> None:
    values = EVERYTHING | {key: {"existingSecret": "mine"} for key in ("tls", "clusterKey", "adminToken")}
    plain, cells = render(**values), render(**values, cells=CELLS)
    equal(re.findall(r"(?i)\bcells?\b|_cell|-ns-|await-copy|hillock/map", str(plain)), [], "traces")
    equal(set(plain) - set(cells), set(), "objects that the cell main lacks")
    for key, one in plain.items():
        for fixed in {"selector", "serviceName", "volumeClaimTemplates"} & set(one.get("spec", {})):
            equal(cells[key]["spec"][fixed], one["spec"][fixed], f"{fixed} of {key}")


def each_cell_has_its_own_pods_and_values(scratch: pathlib.Path) -> None:
    small = {"namespaces": ["tiny"], "replicas": 1, "gateway": {"enabled": False}, "image": {"tag": "next"}}
    objects = render(**EVERYTHING, cells=CELLS | {"small": small}, settings={"keys_max": 2000000})
    for (kind, name), one in objects.items():
        if kind in ("Service", "StatefulSet", "Deployment", "PodDisruptionBudget", "PodMonitor") and not re.search("-ns-|outbox", name):
            equal(picked(objects, one["spec"]["selector"]), {name.removesuffix("-nodes")}, f"the pods of {kind} {name}")
    names = ("hillock", "hillock-big", "hillock-small")
    envs = [environment(pods(objects)[name]) for name in names]
    equal([(env["HILLOCKD_CELL"], env["HILLOCKD_HISTORY"], env["HILLOCKD_KEYS_MAX"], "HILLOCKD_CLUSTER" in env) for env in envs],
          [("main", "1d", "2000000", True), ("big", "1h", "2000000", True), ("small", "1d", "2000000", False)], "settings")
    source = envs[1]["HILLOCKD_CELL_OWNERS"]["configMapKeyRef"]
    equal(objects["ConfigMap", source["name"]]["data"][source["key"]], "*=main,default=main,mail=main,shop=big,tiny=small", "the map")
    equal([pods(objects)[name]["spec"]["containers"][0]["image"].endswith(":next") for name in names], [False, False, True], "images")
    equal(("Deployment", "hillock-small-gateway") in objects, False, "a gateway that is switched off")
    equal([environment(objects["CronJob", f"{name}-backup"]["spec"]["jobTemplate"]["spec"]["template"])["BACKUP_URL"] for name in names],
          [f"s3://bucket/site/{folder}" for folder in ("", "big/", "small/")], "backups")
    equal([objects["PodMonitor", name]["spec"]["podMetricsEndpoints"][0]["relabelings"][-1]["replacement"] for name in names],
          ["main", "big", "small"], "the label cell")
    contains(str(objects["PrometheusRule", "hillock"]), "unless on (job, namespace, cell)")
    admitted = objects["NetworkPolicy", "hillock-big"]["spec"]["ingress"]
    equal([picked(objects, rule["from"][-1]["podSelector"]) for rule in admitted[:2]], [{"hillock-big"}, set(pods(objects))], "peers")
    done = helm("lint", "--strict", CHART, values=EVERYTHING | {"cells": CELLS})
    equal(done.returncode, 0, f"helm lint, which said {done.stdout}")


def a_namespace_leads_to_its_cell(scratch: pathlib.Path) -> None:
    objects = render(**EVERYTHING, cells=CELLS)
    for namespace, cell in ("mail", "hillock"), ("shop", "hillock-big"):
        service = objects["Service", f"hillock-ns-{namespace}"]["spec"]
        served = [(own["name"], name) for name in picked(objects, service["selector"])
                  for own in pods(objects)[name]["spec"]["containers"][0].get("ports", [])]
        equal([[name for own, name in served if own == port["targetPort"]] for port in service["ports"]], [[cell], [f"{cell}-gateway"]],
              "the pods of each port")
        contains(pods(objects)[f"{cell}-gateway"]["spec"]["containers"][0]["args"], f"--host=hillock-ns-{namespace}")
    equal([environment(pods(objects)[f"hillock-outbox-{name}"])["HILLOCK_URL"] for name in ("shop", "other")],
          [f"tls://{name}.default.svc.cluster.local:4334" for name in ("hillock-ns-shop", "hillock")], "the relays' brokers")
    files = [json.loads(objects["ConfigMap", f"{cell}-definitions"]["data"]["definitions.json"]) for cell in ("hillock", "hillock-big")]
    equal([{section: [one["name"] for one in entries] for section, entries in file.items()} for file in files],
          [{"queues": ["a", "c"], "schedules": [], "principals": ["web"]}, {"queues": ["b"], "schedules": ["s"], "principals": ["web"]}],
          "definitions")


def one_set_of_secrets_covers_all_cells(scratch: pathlib.Path) -> None:
    objects = render(replicas=1, cells=CELLS | {"big": CELLS["big"] | {"replicas": 5}})
    mounted = {volume["secret"]["secretName"] for pod in pods(objects).values() for volume in pod["spec"]["volumes"] if "secret" in volume}
    equal(mounted | {"hillock-ca"}, {name for kind, name in objects if kind == "Secret"}, "Secrets")
    for key, data in objects["Secret", "hillock-tls"]["data"].items():
        (scratch / key).write_bytes(base64.b64decode(data))
    members = re.findall(r"tls://([^:]+)", environment(pods(objects)["hillock-big"])["HILLOCKD_CLUSTER"])
    services = [f"{name}.default.svc.cluster.local" for name in ("hillock", "hillock-big", "hillock-ns-shop")]
    for name in members + services:
        subprocess.run(["openssl", "verify", "-CAfile", "ca.crt", "-verify_hostname", name, "tls.crt"], cwd=scratch, check=True,
                       stdout=subprocess.DEVNULL)


def a_broker_serves_with_the_certificate_of_many_cells_and_namespaces(scratch: pathlib.Path) -> None:
    objects = render(cells={f"c{cell}": {"namespaces": [f"customer-{cell}-{one}" for one in range(5)]} for cell in range(60)})
    for key, data in objects["Secret", "hillock-tls"]["data"].items():
        (scratch / key).write_bytes(base64.b64decode(data))
    broker = Broker(scratch / "data", flags=("--listen", "tls://127.0.0.1:0"), tls_cert=f'"{scratch}/tls.crt"',
                    tls_key=f'"{scratch}/tls.key"')
    subprocess.run([HILLOCK, "queue", "ls", "--server", broker.wait_for(r"tls://127\.0\.0\.1:\d+")[0], "--tls-ca", scratch / "ca.crt",
                    "--tls-server-name", "hillock-ns-customer-59-4.default.svc.cluster.local"], check=True, stdout=subprocess.DEVNULL)


def long_names_stay_valid_and_distinct(scratch: pathlib.Path) -> None:
    cells = {name: {"namespaces": [name[-1]]} for name in ("a" * 20, "a" * 19 + "b")}
    objects = render("r" * 40, cells=cells)
    equal(len(pods(objects)), 4, "brokers and gateways")
    for (kind, name), one in objects.items():
        longest = max(map(len, one["metadata"]["labels"].values()))
        equal(len(name) <= (52 if kind == "StatefulSet" else 63) and longest <= 63, True, f"{kind} {name} is valid")


def cells_that_cannot_work_are_refused(scratch: pathlib.Path) -> None:
    def big(**values: Any) -> Any:
        return {"cells": CELLS | {"big": {"namespaces": ["shop"]} | values}}
    for values, words in ((big(namespaces=["mail"]), 'the namespace "mail" is listed in the cell big and again in the cell main'),
                          (big(namespaces=["*"]), "list it once"), (big(namespaces=["My_shop"]), "no DNS label"),
                          (big(namespaces=["s" * 53]), "no DNS label"), ({"cells": {"Big": CELLS["big"]}}, "not valid"),
                          ({"cells": {"gateway": CELLS["big"]}}, "choose another"), ({"cells": {"a": {}}}, "namespaces"),
                          ({"cells": {"a": {"namespaces": []}}}, "no cell has a namespace"), (big(replicas=2), "replicas"),
                          (big(tls={"existingSecret": "a"}), "tls"), (big(persistence={"size": "8GB"}), "size"),
                          (big(settings={"memory_cpa": 1}), "memory_cpa"), (big(settings={"data": "/tmp"}), "the chart sets it"),
                          (big(settings={"cluster_advertise": ""}), "cluster_advertise=none"), (big(service={"port": 1}), "keeps its URL"),
                          (big() | {"service": {"type": "NodePort", "nodePort": 30334}}, "the same nodePort 30334"),
                          (big() | {"ingress": {"enabled": True, "host": "h.example"}}, "the same ingress.host"),
                          (EVERYTHING | {"cells": {"big": CELLS["big"]}}, 'the namespace "default", which no cell has'),
                          (big() | {"move": {"namespace": "shpo", "step": "copy"}}, 'no cell lists the namespace "shpo"'),
                          ({"persistence": {"size": None}}, "size"), ({"gateway": {"service": {"port": None}}}, "port")):
        done = helm("template", "hillock", CHART, values=values)
        equal(done.returncode, 1, f"the exit code with {values}")
        contains(done.stderr, words)


def a_rollback_past_a_move_keeps_the_volumes_and_the_owner(scratch: pathlib.Path) -> None:
    """A rollback deletes the objects that the older revision lacks, and gives the brokers that revision's map."""
    before, after = render(cells={"main": {"namespaces": ["shop", "*"]}}), render(cells=CELLS)
    equal({kind for kind, _ in set(after) - set(before)} - {"Service", "Deployment", "PodDisruptionBudget", "ServiceAccount"},
          {"StatefulSet"}, "the kinds that a rollback deletes")
    policy = after["StatefulSet", "hillock-big"]["spec"].get("persistentVolumeClaimRetentionPolicy", {})
    equal(policy.get("whenDeleted", "Retain"), "Retain", "what happens to the volumes")
    old, new = (json.dumps(objects["ConfigMap", "hillock-cells"]["data"]["owners"]) for objects in (before, after))
    source, target = (Cell(scratch / name, cell=name, cell_owners=old) for name in ("main", "big"))
    task = ask(source.start().url, "shop", "submit", "t.Any", "-p", "x")["id"]
    target.take(source, "shop")
    for settings in {"cell_owners": new}, {"cell_owners": old}, {"cell": '""', "cell_owners": '""'}, {"cell": "main", "cell_owners": new}:
        source.settings |= settings
        target.settings["cell_owners"] = settings["cell_owners"]
        source.crash()
        target.crash()
        contains(run(source.url, "--namespace", "shop", "--timeout", "500ms", "queue", "ls", status=4), 'belongs to cell "big"')
        contains(run(source.url, "namespace", "resume", "shop", status=5), "cannot be undone")  # so --cancel deletes no volume
        equal(ask(target.url, "shop", "task", "show", task)["state"], "ready", f"the task with {settings}")


main([a_release_without_cells_has_no_trace_of_them_and_can_become_the_cell_main, each_cell_has_its_own_pods_and_values,
      a_namespace_leads_to_its_cell, one_set_of_secrets_covers_all_cells, long_names_stay_valid_and_distinct,
      a_broker_serves_with_the_certificate_of_many_cells_and_namespaces, cells_that_cannot_work_are_refused,
      a_rollback_past_a_move_keeps_the_volumes_and_the_owner])
