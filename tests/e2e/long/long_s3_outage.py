"""Outages of S3, as real workers meet them: no task loses an attempt, and no blob is called damaged.

Usage: run.py long_s3_outage BUILD_DIR [TEST...]. The service is tests/e2e/s3_server.py, in this process.
HILLOCK_OLD_COMMAND names a `hillock` of an earlier release, which then joins the workers."""

import asyncio
import os
import pathlib
import time
from typing import Any

import s3_server
from broker import HILLOCK, Process, equal, main, wait_until
from columns import columns
from package import hillock
from rxon_workers import Site, Worker
from s3_site import AFTER_OUTAGE_S, MIB, S3Site, check_wrong_locations

PAGE = {"mode": "proxy", "status": 200, "body": "<html>Back soon</html>", "headers": {"ETag": '"5f3a-16"'}}
OUTAGES = [{"mode": "proxy", "status": 404, "body": "404 page not found"}, PAGE, {"mode": "403"}, {"mode": "503"}, {"mode": "held"}]
COMMANDS = [HILLOCK, *filter(None, [os.environ.get("HILLOCK_OLD_COMMAND")])]


def start(scratch: pathlib.Path) -> tuple[S3Site, Any]:
    (scratch / "s3").mkdir(parents=True)
    server = s3_server.serve(scratch / "s3")
    keys = server.store.keys
    return S3Site(scratch, server.server_address[1], keys["id"], keys["secret"], s3_server.REGION), server.store


def payloads_wait_out_every_outage_and_small_tasks_go_on(scratch: pathlib.Path) -> None:
    for number, outage in enumerate(OUTAGES):
        site, store = start(scratch / str(number))
        kinds = ["t.Python", *(f"t.Command{i}" for i in range(len(COMMANDS)))]
        tasks = [site.submit(kind, "--execution", "1500ms") for kind in kinds for _ in range(3)]
        once = site.submit("t.Once", "--never-again", "--execution", "1500ms")
        store.fault = outage
        with hillock.blocking.Client(site.broker.url) as client:
            for kind in "t.Python", "t.Once":
                client.serve(kind, lambda job: str(len(job.payload)))
            for kind, command in zip(kinds[1:], COMMANDS):
                Process([command, "--server", site.broker.url, "work", kind, "--exec", "wc -c"])
            for task in tasks:
                site.given_back(task)
            equal([site.outcome(site.submit(kind, size=10)) for kind in kinds], ["done"] * len(kinds), f"small tasks during {outage}")
            store.fault = {}
            site.check_done([*tasks, once], f"after {outage}")
        equal(site.damaged(), [], f"damaged blobs after {outage}")


def results_wait_out_every_outage_and_are_computed_once(scratch: pathlib.Path) -> None:
    for number, outage in enumerate(OUTAGES):
        site, store = start(scratch / str(number))
        runs, make = site.scratch / "runs", "head -c 9000000 /dev/urandom"
        runs.write_text("")
        store.fault, kinds = outage, ["t.Python"]

        def large(_: object, runs: pathlib.Path = runs) -> bytes:
            with runs.open("a") as file:
                file.write("\n")
            return os.urandom(MIB)
        with hillock.blocking.Client(site.broker.url) as client:
            client.serve("t.Python", large)
            for command in COMMANDS:
                for how in [f"echo >>{runs}; {make}"], [f"echo >>{runs}; {make} >$HILLOCK_RESULT_FILE", "--result-file"]:
                    kinds.append(f"t.Command{len(kinds)}")
                    Process([command, "--server", site.broker.url, "work", kinds[-1], "--exec", *how])
            tasks = [site.submit(kind, "--execution", "5s", size=1) for kind in kinds]
            wait_until(lambda: len(runs.read_text()) == len(tasks), "all to run")
            time.sleep(7)  # the outage lasts longer than the tasks may take
            store.fault = {}
            site.check_done(tasks, f"after {outage}")
            equal(len(runs.read_text()), len(tasks), f"runs after {outage}")


def a_handler_that_uploads_is_given_the_wait(scratch: pathlib.Path) -> None:
    site, store = start(scratch)
    task, store.fault = site.submit("t.Upload", "--execution", "3s", size=1), {"mode": "503"}
    with hillock.blocking.Client(site.broker.url) as client:
        client.serve("t.Upload", lambda _: client.put_blob(os.urandom(MIB)).digest)
        time.sleep(6)  # the outage lasts longer than the task may take
        store.fault = {}
        site.check_done([task], "after the outage")


def each_task_is_given_only_its_own_wait(scratch: pathlib.Path) -> None:
    """One worker waits to store a result and to read a payload. Meanwhile a third task overruns, and later the second."""
    site, store = start(scratch)
    limits = "--never-again", "--execution", "2s"
    result, small, large = site.submit("t.Result", size=1), site.submit("t.Hang", *limits, size=1), site.submit("t.Hang", *limits)
    store.fault, began = {"mode": "503"}, {}

    async def hang(job: Any) -> None:
        began[job.task] = time.time() * 1000
        await asyncio.sleep(600)
    with hillock.blocking.Client(site.broker.url) as client:
        client.serve("t.Result", lambda _: os.urandom(MIB))
        client.serve("t.Hang", hang, concurrency=2)
        equal(site.outcome(small), "dead", "the task without blobs, during the outage")
        time.sleep(8)
        store.fault = {}
        equal((site.outcome(result), site.outcome(large)), ("done", "dead"), "the other tasks")
    ran_ms = site.show(large)["settled_ms"] - began[large]
    assert ran_ms < 8000, f"the handler was given the outage once more: it ran for {ran_ms} ms"


def the_clock_of_every_library_waits_with_the_broker(scratch: pathlib.Path) -> None:
    """An at-most-once task stays at its worker while its payload cannot be read, and the worker measures the attempt timeout too."""
    site, store = start(scratch)
    (scratch / "finish.1").touch()
    (scratch / "journal").touch()
    (scratch / "payload").write_text(f"{'silent' * 100_000} {scratch}")
    workers = {f"table.{column.name}": column.build(scratch) if column.build else column.command
               for column in columns(HILLOCK, HILLOCK) if column.name in ("python", "processes", "go", "node")}
    workers["table.c"] = [HILLOCK, "work", "--exec", "wc -c"]
    tasks = [site.broker.ask("submit", kind, "--file", scratch / "payload", "--never-again", "--execution", "3s")["id"] for kind in workers]
    store.fault = {"mode": "503"}
    for kind, command in workers.items():
        Process([*command, kind], env=os.environ | {"HILLOCK_URL": site.broker.url})
    wait_until(lambda: all(site.show(task)["acquired"] for task in tasks), "the deliveries")
    time.sleep(5)  # the outage lasts longer than the tasks may take
    store.fault = {}
    site.check_done(tasks, "after the outage")


def an_rxon_worker_gets_its_task_when_the_payload_can_be_read(scratch: pathlib.Path) -> None:
    s3, store = start(scratch / "first")
    site = Site(scratch, **s3.settings)
    for size in 400_000, 2 * MIB:
        task = site.submit(payload=b"y" * size)
        store.fault = OUTAGES[0]
        worker = Worker(site, name=f"w{size}").register()
        poll = worker.begin("poll")
        site.until(task, state="scheduled", failed=0)
        store.fault = {}
        worker.settle(worker.answer(poll))
        site.until(task, state="done", failed=0)
    task = site.submit(payload=b"z" * 2 * MIB)
    worker = Worker(site, name="direct").register(capabilities={"s3_config_hash": "1234"})
    job = worker.ask("poll")
    store.fault = OUTAGES[0]  # the worker's own download fails
    worker.ask("failure", job)
    equal(site.ask("task", "show", task)["failed"], 0, "failed attempts")
    site.gateway.stop()


def a_wrong_bucket_or_prefix_damages_nothing(scratch: pathlib.Path) -> None:
    check_wrong_locations(start(scratch)[0])


def a_service_that_has_started_empty_damages_nothing(scratch: pathlib.Path) -> None:
    site, store = start(scratch)
    tasks = [site.submit("t.Size") for _ in range(2)]
    objects, store.objects = store.objects, {}
    site.restart()
    site.broker.wait_for("no object of this store")
    site.broker.worker("t.Size", "wc -c")
    wait_until(lambda: site.show(tasks[0])["acquired"] > 2 or site.damaged(), "several deliveries")
    equal(site.damaged(), [], "damaged blobs")
    store.objects = objects
    equal([site.outcome(task) for task in tasks], ["done"] * 2, "the tasks")


def a_lost_object_is_damage_until_it_is_back(scratch: pathlib.Path) -> None:
    site, store = start(scratch)
    task = site.submit("t.Lost")
    objects, store.objects = store.objects, {}
    site.restart()
    wait_until(site.damaged, "the start to find the loss")
    site.broker.worker("t.Lost", "cat")
    equal(site.outcome(task), "failed", "its task")
    site.broker.run("blob", "pin", site.damaged()[0], "kept")
    store.objects = objects
    wait_until(lambda: not site.damaged(), "the blob to recover", AFTER_OUTAGE_S)


def an_upload_that_is_abandoned_during_an_outage_is_removed_after_it(scratch: pathlib.Path) -> None:
    site, store = start(scratch)
    pipe = site.pipe(10 * MIB)
    wait_until(lambda: store.uploads, "the multipart upload")
    store.fault = PAGE
    pipe.kill_group()
    site.broker.wait_for("blobs removal", AFTER_OUTAGE_S)
    store.fault = {}
    wait_until(lambda: not store.uploads, "its removal", AFTER_OUTAGE_S)


def paused_uploads_that_hold_all_memory_give_way(scratch: pathlib.Path) -> None:
    site, _ = start(scratch)
    pipes = [site.pipe(8 * MIB) for _ in range(4)]
    wait_until(lambda: site.broker.ask("stats")["blob_s3_memory_bytes"] > 31 * MIB, "the memory to fill")
    other = Process([HILLOCK, "--server", site.broker.url, "--timeout", "2m", "blob", "put", site.file(2 * MIB)])
    wait_until(lambda: other.process.poll() is not None, f"an upload behind {len(pipes)} paused ones", AFTER_OUTAGE_S)
    equal(other.end(), 0, "its exit status")


main([payloads_wait_out_every_outage_and_small_tasks_go_on, results_wait_out_every_outage_and_are_computed_once,
      a_handler_that_uploads_is_given_the_wait, the_clock_of_every_library_waits_with_the_broker,
      each_task_is_given_only_its_own_wait,
      an_rxon_worker_gets_its_task_when_the_payload_can_be_read, a_wrong_bucket_or_prefix_damages_nothing,
      a_service_that_has_started_empty_damages_nothing, a_lost_object_is_damage_until_it_is_back,
      an_upload_that_is_abandoned_during_an_outage_is_removed_after_it, paused_uploads_that_hold_all_memory_give_way])
