"""What the tests of blobs in S3 share: a broker whose blobs are in a given service, and the checks that hold for every service."""

import hashlib
import os
import pathlib
import random
import subprocess
from typing import Any

from broker import HILLOCK, HILLOCKD, Broker, Process, Skip, contains, equal, wait_until

MIB = 1 << 20
AFTER_OUTAGE_S = 90  # a task waits up to 15 s for its next delivery, and a request that hangs ends after 30 s
os.environ["no_proxy"] = "*"


class S3Site:
    """A broker with its blobs at http://127.0.0.1:PORT, in the bucket `bucket`. Every task has one attempt."""

    def __init__(self, scratch: pathlib.Path, port: int, key_id: str, secret: str, region: str = "us-east-1") -> None:
        if b"libcurl.so" not in HILLOCKD.read_bytes():
            raise Skip("a build without S3")
        self.scratch, self.files = scratch, 0
        (scratch / "keys").write_text(f"aws_access_key_id = {key_id}\naws_secret_access_key = {secret}\n")
        self.settings = {"blob_backend": "s3", "blob_s3_bucket": '"bucket"', "blob_s3_region": f'"{region}"', "blob_s3_prefix": '"ours/"',
                         "blob_s3_endpoint": f'"http://127.0.0.1:{port}"', "blob_s3_credentials": f'"{scratch}/keys"',
                         "heartbeat": "10s", "session_grace": "60s", "queue_max_attempts": "1"}
        self.broker = Broker(scratch / "data", **self.settings)

    def restart(self, **changed: str) -> None:
        self.broker.kill_group()
        self.broker = Broker(self.scratch / "data", port=self.broker.port, **{**self.settings, **changed})

    def file(self, size: int = 400_000) -> pathlib.Path:
        self.files += 1
        path = self.scratch / f"file{self.files}"
        path.write_bytes(random.Random(self.files).randbytes(size))
        return path

    def submit(self, kind: str, *args: object, size: int = 400_000) -> int:
        return int(self.broker.ask("submit", kind, "--file", self.file(size), *args)["id"])

    def show(self, task: int) -> Any:
        return self.broker.ask("task", "show", task)

    def damaged(self) -> list[str]:
        return [row["digest"] for row in self.broker.ask("blob", "ls", "--all") or [] if row["damaged"]]

    def outcome(self, task: int) -> str:
        def final() -> str:
            state = self.show(task)["state"]
            return "" if state in ("scheduled", "ready", "leased", "started") else str(state)
        return str(wait_until(final, f"the end of task {task}", AFTER_OUTAGE_S))

    def check_done(self, tasks: list[int], when: str) -> None:
        equal([self.show(task) for task in tasks if self.outcome(task) != "done"], [], f"tasks that are not done {when}")

    def given_back(self, task: int) -> None:
        """Waits until the task has been delivered and has come back, with no attempt counted."""
        row = wait_until(lambda: (row := self.show(task))["acquired"] > 0 and row["state"] not in ("leased", "started") and row,
                         f"task {task} to come back")
        equal((row["state"] in ("scheduled", "ready"), row["failed"]), (True, 0), f"what became of it: {row}")

    def pipe(self, size: int) -> Process:
        """An upload from a pipe that pauses after `size` bytes."""
        reader, writer = os.pipe()
        process = Process(["sh", "-c", f'exec "$0" --server {self.broker.url} blob put - </dev/fd/{reader}', HILLOCK], pass_fds=[reader])
        os.close(reader)
        process.source = open(writer, "wb", buffering=0)
        process.source.write(os.urandom(size))
        return process


def check_round_trips(site: S3Site) -> None:
    for size in (0, 1000, 8 * MIB, 17 * MIB):
        path = site.file(size)
        digest = site.broker.ask("blob", "put", path)["digest"]
        got = subprocess.run([HILLOCK, "--server", site.broker.url, "blob", "get", digest], capture_output=True, timeout=60, check=True)
        equal(hashlib.sha256(got.stdout).hexdigest(), hashlib.sha256(path.read_bytes()).hexdigest(), f"{size} bytes that came back")


def check_wrong_locations(site: S3Site) -> None:
    task = site.submit("t.Place")
    for wrong in {"blob_s3_prefix": '"typo/"'}, {"blob_s3_bucket": '"typo"'}:
        site.restart(**wrong)
        worker = site.broker.worker("t.Place", "wc -c")
        worker.wait_for("its payload cannot be fetched")
        site.given_back(task)
        worker.kill_group()
        contains(site.broker.run("blob", "put", site.file(), status=None).stderr, "check blob_s3_endpoint")
        equal(site.damaged(), [], f"damaged blobs with {wrong}")
    site.restart()
    site.broker.worker("t.Place", "wc -c")
    equal(site.outcome(task), "done", "the task, once the settings are right again")
