"""Backups to S3 and restores from it. The tests render the Helm chart and run its commands here, against mocks on loopback.

Usage: run.py long_s3_backup BUILD_DIR [TEST...]. It needs helm, PyYAML and curl."""

import json
import os
import re
import shutil
import subprocess

import s3_server
from broker import BUILD, HILLOCK, HILLOCKD, Broker, Skip, contains, equal, main, memory_is_measured, wait_until
from chart import helm, render
from cluster import Cluster
from kube import CHART
from s3_identity import Cloud

MIB = 1 << 20
URL = "s3://bucket/my backups/$x"
BACKUP = {"schedule": "0 3 * * *", "url": URL, "region": s3_server.REGION}


def fixed_keys(cloud):
    return {"AWS_ACCESS_KEY_ID": cloud.store.keys["id"], "AWS_SECRET_ACCESS_KEY": cloud.store.keys["secret"]}


def run_job(job, data, variables, web=""):
    """Runs the Job's command as Kubernetes would, but on the directory `data` and with `web` as the address of broker 0."""
    container, = job["spec"]["template"]["spec"]["containers"]
    *shell, script = container["command"]
    script = script.replace("$$", "$").replace("/var/lib/hillock/data", str(data))
    script = script.replace("http://hillock-0.hillock-nodes.default.svc.cluster.local:4337", web)
    equal(re.findall(r"http://(?!127\.)", script), [], "addresses that are not loopback")
    env = {one["name"]: one["value"].replace("$$", "$") for one in container["env"]}
    contains(env["HILLOCKD_BLOB_S3_ENDPOINT"], "http://127.0.0.1:")
    return subprocess.run([*shell, script], env={**env, **variables, "PATH": f"{BUILD}:{os.environ['PATH']}"}, capture_output=True,
                          text=True, timeout=120, check=False)


def back_up(cloud, data, variables, web):
    cron = render(backup=BACKUP | {"endpoint": cloud.endpoint})["CronJob", "hillock-backup"]
    return run_job(cron["spec"]["jobTemplate"], data, variables, web)


def restore(cloud, data, variables, replicas):
    key, = cloud.store.objects
    name = re.fullmatch(r"my backups/\$x/(\d{8}T\d{6}Z\.tar)", key)[1]
    objects = render(backup=BACKUP | {"endpoint": cloud.endpoint, "restore": name}, maintenance=True, replicas=replicas)
    equal(objects["CronJob", "hillock-backup"]["spec"]["suspend"], True, "backups are suspended")
    return run_job(objects["Job", "hillock-restore"], data, variables)


def succeeds(done):
    equal(done.returncode, 0, f"the exit code, after {done.stderr}")


def filled_broker(scratch, blob_bytes):
    """A broker with one blob, and the address of its /readyz."""
    broker = Broker(scratch / "data", flags=["--listen", "http://127.0.0.1:0"], segment_size="4MiB")
    (scratch / "payload").write_bytes(os.urandom(blob_bytes))
    broker.run("submit", "t.Large", "--file", scratch / "payload")
    return broker, broker.wait_for(r"listening on (http://127\.0\.0\.1:\d+)\n")[1]


def transfer(cloud, *args):
    return [HILLOCKD, *args, "--blob-s3-endpoint", cloud.endpoint, "--blob-s3-region", s3_server.REGION]


def every_task_comes_back_from_a_backup_in_several_parts(scratch):
    cloud = Cloud(scratch)
    broker, web = filled_broker(scratch, 70 * MIB)
    tasks = [broker.ask("submit", "t.Small", "--payload", f"payload {number}")["id"] for number in range(20)]
    cloud.store.fault = {"mode": "503", "sub": "part", "count": 2}
    succeeds(back_up(cloud, broker.data, fixed_keys(cloud), web))
    equal((cloud.store.requests["PUT part"], cloud.store.uploads), (5, {}), "three parts with two retries, and unfinished uploads")
    cloud.store.fault = {"mode": "cut", "method": "GET", "count": 1}
    succeeds(restore(cloud, scratch / "restored", fixed_keys(cloud), 1))
    contains(restore(cloud, scratch / "restored", fixed_keys(cloud), 1).stderr, "is not empty")
    restored = Broker(scratch / "restored")
    equal([restored.ask("task", "show", task)["state"] for task in tasks], ["ready"] * len(tasks), "the tasks")
    restored.worker("t.Large", f"cmp - {scratch}/payload && touch {scratch}/same")
    wait_until((scratch / "same").exists, "the large payload")


def a_cluster_comes_back_from_a_follower_by_cloud_identity(scratch):
    cloud, cluster = Cloud(scratch), Cluster(scratch)
    cluster.before["a"] = ["sh", "-c", 'exec "$@" --listen http://127.0.0.1:0', "sh"]
    if cluster.start().whole() == "a":
        cluster.lead("b")
    cluster.fill("t.Small", 1000)
    wait_until(lambda: cluster.rows()["a"]["lag"] == 0, "the follower to catch up")
    web = re.search(r"listening on (http://127\.0\.0\.1:\d+)\n", cluster.said("a"))[1]
    succeeds(back_up(cloud, scratch / "a", cloud.web, web))
    cluster.end("bc")
    wait_until(lambda: subprocess.run(["curl", "-fs", f"{web}/readyz"], capture_output=True, check=False).returncode, "the loss of quorum")
    refused = back_up(cloud, scratch / "a", cloud.web, web)
    equal((refused.returncode, "broker 0 is not ready" in refused.stderr), (1, True), "a backup of a broker that is cut off")
    cluster.end("a")
    cluster.wipe("abc")
    succeeds(restore(cloud, scratch / "a", cloud.container, 3))
    cluster.start().whole()
    equal(cluster.ready("t.Small"), 1000, "tasks in the restored cluster")


def the_chart_passes_on_the_encryption(scratch):
    cloud = Cloud(scratch)
    broker, web = filled_broker(scratch, MIB + 1)
    cloud.store.required_headers = {s3_server.ENCRYPTION: "aws:kms", s3_server.KMS_KEY: "alias/backups"}
    values = BACKUP | {"endpoint": cloud.endpoint, "encryption": "aws:kms", "kmsKey": "alias/backups"}
    job = render(backup=values)["CronJob", "hillock-backup"]["spec"]["jobTemplate"]
    succeeds(run_job(job, broker.data, fixed_keys(cloud), web))


def a_backup_that_fails_leaves_no_object(scratch):
    cloud = Cloud(scratch)
    broker, web = filled_broker(scratch, 40 * MIB)
    for data, fault, cause in ((scratch / "missing", {}, "is incomplete"), (broker.data, {"mode": "403", "sub": "part"}, "HTTP 403"),
                               (broker.data, {"mode": "403", "sub": "complete"}, "HTTP 403")):
        cloud.store.fault = fault
        done = back_up(cloud, data, fixed_keys(cloud), web)
        contains(done.stderr, cause)
        equal((done.returncode, cloud.store.objects, cloud.store.uploads), (3, {}, {}), f"exit code, objects and uploads with {fault}")
    archive = subprocess.run([HILLOCK, "backup", broker.data, "-"], capture_output=True, check=True).stdout

    def upload(data):
        return subprocess.run(transfer(cloud, "upload", "s3://bucket/a"), input=data, env=fixed_keys(cloud), capture_output=True,
                              timeout=60, check=False).returncode
    cloud.store.fault = {}
    for data in archive[:35 * MIB], archive[:-1024], archive[:512] + bytes(1024), b"no archive" * 100:
        equal((upload(data), cloud.store.objects, cloud.store.uploads), (3, {}, {}), f"the outcome with {len(data)} bytes")
    equal(upload(archive), 0, "the exit code with the whole archive")
    for mode in "403", "503":
        cloud.store.fault = {"mode": mode, "sub": "complete"}
        equal((upload(archive), list(cloud.store.objects)), (3, ["a"]), f"after {mode}, with an older object of the same name and size")


def an_upload_needs_bounded_memory_while_s3_stalls(scratch):
    cloud = Cloud(scratch)
    broker, _ = filled_broker(scratch, 150 * MIB)
    cloud.store.fault = {"mode": "slow", "sub": "part", "seconds": 1}
    with subprocess.Popen([HILLOCK, "backup", broker.data, "-"], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as source, \
         subprocess.Popen(transfer(cloud, "upload", "s3://bucket/a"), stdin=source.stdout, env=fixed_keys(cloud)) as upload:
        source.stdout.close()
        source.wait(60)
        peak = int(re.search(r"VmHWM:\s+(\d+) kB", open(f"/proc/{upload.pid}/status", encoding="ascii").read())[1]) * 1024
    equal(upload.returncode, 0, "the exit code")
    equal(peak < 100 * MIB or not memory_is_measured(), True, f"a peak of {peak} bytes is small enough")


def wrong_urls_are_refused(scratch):
    cloud = Cloud(scratch)
    for url, status, cause in (("s3://bucket/missing", 3, "does not exist"), ("s3://bucket/", 1, "expected s3://"),
                               ("bucket/a", 1, "expected s3://"), ("s3:///a", 1, "the bucket must"),
                               ("s3://bucket/" + "a" * 1025, 1, "1024")):
        done = subprocess.run(transfer(cloud, "download", url), env=fixed_keys(cloud), capture_output=True, text=True, check=False)
        equal((done.returncode, done.stdout), (status, ""), f"the outcome with {url}")
        contains(done.stderr, cause)


def the_pods_reach_the_volume_the_broker_and_their_credentials(scratch):
    equal([kind for kind, _ in render() if kind == "CronJob"], [], "CronJobs by default")
    objects = render(backup=BACKUP | {"existingSecret": "keys", "serviceAccountName": "mine"},
                     networkPolicy={"enabled": True, "scrapers": [{"podSelector": {"matchLabels": {"app": "prometheus"}}}]})
    pod = objects["CronJob", "hillock-backup"]["spec"]["jobTemplate"]["spec"]["template"]
    equal((pod["spec"]["serviceAccountName"], pod["spec"]["containers"][0]["envFrom"]), ("mine", [{"secretRef": {"name": "keys"}}]), "keys")
    equal(pod["spec"]["volumes"][0]["persistentVolumeClaim"], {"claimName": "data-hillock-0"}, "the volume")
    admitted = objects["NetworkPolicy", "hillock"]["spec"]["ingress"][-1]["from"][-1]["podSelector"]["matchLabels"]
    equal(admitted.items() <= pod["metadata"]["labels"].items(), True, "the pod may ask for /readyz")
    equal([len(name) <= 52 for kind, name in render("a" * 53, backup=BACKUP) if kind == "CronJob"], [True], "the name is short enough")
    for backup, word in (({"schedule": "@daily"}, "backup.url"), (BACKUP | {"restore": "a.tar"}, "maintenance"),
                         (BACKUP | {"url": "bucket"}, "url"), (BACKUP | {"schedule": "daily"}, "schedule")):
        contains(helm("template", "hillock", CHART, values={"backup": backup}).stderr, word)


def the_alert_fires_until_a_backup_succeeds(scratch):
    if not shutil.which("promtool"):
        raise Skip("promtool is not installed")
    rule = render(backup=BACKUP, prometheusRule={"enabled": True})["PrometheusRule", "hillock-backup"]
    (scratch / "rules.yml").write_text(json.dumps(rule["spec"]))
    query = 'count(ALERTS{alertname="HillockBackupFailing", alertstate="firing"}) or vector(0)'
    series = 'kube_cronjob_status_last_%s_time{namespace="default", cronjob="hillock-backup"}'
    tests = [{"input_series": [{"series": series % "schedule", "values": "100x100"},
                               {"series": series % "successful", "values": successes}],
              "interval": "1m",
              "promql_expr_test": [{"expr": query, "eval_time": "70m", "exp_samples": [{"labels": "{}", "value": firing}]}]}
             for successes, firing in (("_x100", 1), ("50x100", 1), ("50x10 110x90", 0))]
    (scratch / "test.yml").write_text(json.dumps({"rule_files": ["rules.yml"], "tests": tests}))
    succeeds(subprocess.run(["promtool", "test", "rules", "test.yml"], cwd=scratch, capture_output=True, text=True, check=False))


main([every_task_comes_back_from_a_backup_in_several_parts, a_cluster_comes_back_from_a_follower_by_cloud_identity,
      a_backup_that_fails_leaves_no_object, an_upload_needs_bounded_memory_while_s3_stalls, wrong_urls_are_refused,
      the_pods_reach_the_volume_the_broker_and_their_credentials, the_alert_fires_until_a_backup_succeeds,
      the_chart_passes_on_the_encryption])
