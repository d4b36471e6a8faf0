"""A first start without a shell: settings from variables and options, and the first administrator's token from a file."""

import base64
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import urllib.request

from broker import HILLOCK, HILLOCKD, WAIT_S, Broker, Process, Skip, contains, equal, main
from cluster import Cluster
from gateway import Gateway

PYTHON = pathlib.Path(__file__).resolve().parents[3] / "clientlib/python"


def run(*args: object, **variables: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run([str(word) for word in args], env=os.environ | variables, capture_output=True, text=True,
                          timeout=WAIT_S, check=False)


def secret_volume(scratch: pathlib.Path, content: bytes) -> pathlib.Path:
    """As Kubernetes mounts a Secret: behind two links, and readable by the group."""
    (scratch / "secret/..2026").mkdir(parents=True)
    (scratch / "secret/..2026/token").write_bytes(content)
    (scratch / "secret/..2026/token").chmod(0o440)
    (scratch / "secret/..data").symlink_to("..2026")
    (scratch / "secret/token").symlink_to("..data/token")
    return scratch / "secret/token"


def every_client_logs_in_with_the_file_of_the_broker(scratch: pathlib.Path) -> None:
    lines = base64.encodebytes(os.urandom(64))
    file, token = secret_volume(scratch, lines.replace(b"\n", b"\r\n")), lines.decode().replace("\n", "")
    broker = Broker(scratch / "data", flags=("--admin-token-file", file, "--listen", "http://127.0.0.1:0",
                                             "--listen", f"unix://{scratch}/socket"))
    broker.run("stats", status=5)
    contains(run(HILLOCK, "-s", f"unix://{scratch}/socket", "doctor").stdout, "you are the local administrator")
    equal([row["name"] for row in broker.ask("principal", "ls", "--token-file", file)], ["admin"], "principals")
    equal(run(HILLOCK, "-s", broker.url, "submit", "a.v1.B", "--vnet", "lab", HILLOCK_TOKEN=token).returncode, 0, "from a variable")
    contains(run(HILLOCK, "-s", broker.url, "stats", HILLOCK_TOKEN=token[1:]).stderr, "is not the one that admin_token_file had")
    done = run(sys.executable, "-c", f"import hillock.blocking\nwith hillock.blocking.Client({broker.url!r}) as c: c.submit('a.v1.B', b'')",
               PYTHONPATH=str(PYTHON), HILLOCK_TOKEN_FILE=str(file))
    equal((done.returncode, done.stderr), (0, ""), "Python")
    gateway = Gateway(broker.url)
    equal(gateway.ask("GET", "/v1/login", token=token).json, {"principal": "admin", "open": False}, "through the gateway")
    gateway.ask("GET", "/v1/queues", token=token[1:], status=401)
    gateway.ask("POST", "/v1/login", {"token": token})
    scrape = urllib.request.Request(broker.wait_for(r"listening on (http://\S+)\n")[1] + "/metrics",
                                    headers={"Authorization": f"Bearer {token}"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(scrape, timeout=WAIT_S) as answer:
        contains(answer.read().decode(), "a.v1.B")
    gateway.stop()
    equal(broker.end(signal.SIGTERM), 0, "stop")
    printed = run(HILLOCKD, "--print-config", HILLOCKD_ADMIN_TOKEN_FILE=str(file)).stdout
    contains(printed, f'# Set by HILLOCKD_ADMIN_TOKEN_FILE.\nadmin_token_file = "{file}"')
    equal(token[:20] in printed + broker.text + (scratch / "data/audit.log").read_text(), False, "the token is shown")


def a_broker_on_all_addresses_without_a_principal_refuses_other_addresses(scratch: pathlib.Path) -> None:
    network = 'ip link set lo up && ip address add 192.0.2.1/32 dev lo && exec "$@"'
    isolated = "unshare", "--net", "sh", "-c", network, "sh"
    if not shutil.which("unshare") or run(*isolated, "true").returncode != 0:
        raise Skip("cannot create a network namespace")
    broker = Process([*isolated, HILLOCKD, "--data", scratch / "data", "--segment-size=4MiB", "--listen=tcp://*:4333,http://0.0.0.0:4337"])
    broker.wait_for("(?s)no_principal.*admin_token_file.*listening on http")
    inside = "nsenter", "--net", "--target", broker.process.pid
    submit = *inside, HILLOCK, "submit", "a.v1.B", "-s"
    equal(run(*submit, "tcp://127.0.0.1").returncode, 0, "from loopback")
    done = run(*submit, "tcp://192.0.2.1")
    equal(done.returncode, 5, "from another address")
    contains(done.stderr, "set admin_token_file, or use 'hillock principal add' on the broker's host")
    scrape = "import http.client, sys; c = http.client.HTTPConnection(sys.argv[1]); " \
             "c.request('GET', '/metrics'); print(c.getresponse().read())"
    for host, shown in ("127.0.0.1", True), ("192.0.2.1", False):
        answer = run(*inside, sys.executable, "-c", scrape, f"{host}:4337").stdout
        equal(("hillock_" in answer, "a.v1.B" in answer), (True, shown), f"metrics for {host}")
    (scratch / "token").write_text(run(*inside, HILLOCK, "-s", "tcp://127.0.0.1", "principal", "add", "ops", "--with-token").stdout)
    equal(run(*submit, "tcp://192.0.2.1", "--token-file", scratch / "token").returncode, 0, "with a token")


def a_bad_token_file_stops_the_start_before_it_creates_anything(scratch: pathlib.Path) -> None:
    (scratch / "short").write_text("hunter2\n")
    for value, reason in (scratch / "short", "too short"), (scratch / "none", "No such file"), ("hunter2hunter2hunter2", "not the token"):
        for mode in (), ("--check-config",):
            done = run(HILLOCKD, "--data", scratch / "data", "--listen", "tcp://127.0.0.1:0", *mode, HILLOCKD_ADMIN_TOKEN_FILE=str(value))
            equal((done.returncode, "hunter2" in done.stderr, (scratch / "data").exists()), (1, False, False), done.stderr)
            contains(done.stderr, reason)


def a_cluster_is_closed_from_its_start_and_a_new_disk_revives_no_token(scratch: pathlib.Path) -> None:
    file = secret_volume(scratch, os.urandom(16).hex().encode())
    cluster = Cluster(scratch, admin_token_file=str(file)).start()
    anonymous = cluster.beside("submit", "a.v1.B", "--timeout", "60s")
    cluster.options = ["--token-file", file, "--timeout", "60s"]
    (scratch / "ops").write_text(cluster.run("principal", "add", "ops", "--admin", "--with-token"))
    equal(anonymous.end(), 5, "a client without a token that was there first")
    (row,) = cluster.ask("token", "ls", "admin")
    cluster.options = ["--token-file", scratch / "ops"]
    cluster.run("token", "rm", row["token"])
    wiped = cluster.followers()[0]
    cluster.end(wiped)
    cluster.wipe(wiped)
    cluster.start(wiped).whole()
    cluster.lead(wiped)
    cluster.says(wiped, "admin_token_unused")
    equal(cluster.ask("token", "ls", "admin"), [], "tokens of admin")


def a_reload_keeps_variables_and_options_above_the_file(scratch: pathlib.Path) -> None:
    conf = scratch / "conf"
    conf.write_text("segment_size = 4MiB\nqueue_max_attempts = 1\n")
    broker = Process([HILLOCKD, "--listen=tcp://127.0.0.1:0", "--queue-length-max", "9"],
                     env=os.environ | {"HILLOCKD_CONFIG": str(conf), "HILLOCKD_DATA": str(scratch / "data"),
                                       "HILLOCKD_QUEUE_MAX_ATTEMPTS": "17"})
    hillock = HILLOCK, "-s", broker.wait_for(r"listening on (tcp://\S+)\n")[1]
    conf.write_text("segment_size = 4MiB\nqueue_max_attempts = 2\nqueue_length_max = 2\nqueue_lease = 7s\n")
    broker.process.send_signal(signal.SIGHUP)
    broker.wait_for("settings applied: 1\n")
    conf.write_text('blob_backend = s3\nblob_s3_bucket = "b${NO_SUCH_VARIABLE}"\n')
    reason = f"{conf}:2: blob_s3_bucket: the variable NO_SUCH_VARIABLE is not set"
    done = run(*hillock, "node", "reload")
    equal(done.returncode != 0, True, "the reload fails")
    contains(done.stderr, "the next start will refuse")
    broker.wait_for("NO_SUCH_VARIABLE")
    contains(run(HILLOCKD, "--config", conf, "fsck", scratch / "data").stderr, reason)


main([every_client_logs_in_with_the_file_of_the_broker, a_broker_on_all_addresses_without_a_principal_refuses_other_addresses,
      a_bad_token_file_stops_the_start_before_it_creates_anything,
      a_cluster_is_closed_from_its_start_and_a_new_disk_revives_no_token,
      a_reload_keeps_variables_and_options_above_the_file])
