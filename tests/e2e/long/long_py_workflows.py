"""Workflows of the Python package over crashes, with blobs, principals and child processes, and at a size of 10,000.

Usage: run.py long_py_workflows BUILD_DIR [TEST...]"""

import os
import pathlib
import shutil
import signal
import sys
import time
from typing import Any

from broker import WAIT_S, Broker, Process, equal, main, wait_until
from cluster import Cluster
from package import hillock, program, raises


def a_workflow_outlives_its_submitter_its_worker_and_the_broker(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", session_grace="1ms")
    submitter = program(broker.url, """
        from hillock import find, group
        jobs = find("app")
        (group(jobs.blob.s(letter) for letter in "ab") | jobs.sizes.s() | jobs.last.s()).submit()""")
    equal(submitter.process.wait(WAIT_S), 0, "the submitter's exit status")
    worker = program(broker.url, """
        import os, hillock
        app = hillock.App("app")
        app.register(lambda letter: letter * 1_500_000, name="blob")
        app.register(lambda texts: os._exit(9), name="sizes")
        app.run()""")
    equal(worker.process.wait(WAIT_S), 9, "the worker's exit status")
    broker.end(signal.SIGKILL)
    broker = Broker(scratch / "data")
    app, seen = hillock.App("app", broker.url), list[Any]()
    app.register(lambda texts: [(text[0], len(text)) for text in texts], name="sizes")
    app.register(lambda sizes: seen.append(sizes), name="last")
    with app:
        wait_until(lambda: seen, "the last step runs")
    equal(seen, [[("a", 1_500_000), ("b", 1_500_000)]], "its argument")
    hillock.close()


def a_blob_result_stays_for_its_follower_and_goes_afterwards(scratch: pathlib.Path) -> None:
    broker, large = Broker(scratch / "data", blob_grace="1s"), b"x" * 1_100_000
    with hillock.blocking.Client(broker.url) as client:
        client.serve("make", lambda job: large + job.payload)
        needed, other = client.submit("make", b"1", retention=0.001, delay=0.2), client.submit("make", b"2", retention=0.001, delay=0.3)
        client.submit("read", after=[needed])
        wait_until(lambda: broker.ask("task", "show", other)["state"] == "done", "both results are stored")
        wait_until(lambda: len(client.request("blob list")["specs"]) == 1, "the other blob is collected")
        equal(client.result(needed) == large + b"1", True, "the result")
        client.serve("read", lambda job: b"")
        wait_until(lambda: not client.request("blob list")["specs"], "the needed blob is collected, too")


def results_outlast_their_retention_over_a_failover(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    leader = cluster.whole()
    with hillock.blocking.Client(cluster.urls()) as client:
        member, before, other = (client.submit("make", b"result", retention=0.001, group=group) for group in ("g", "", ""))
        client.submit("read", after_group="g")
        client.submit("read", after=[before])
        client.serve("make", lambda job: job.payload)

        def is_gone(task: int) -> bool:
            try:
                return not client.result(task, WAIT_S)
            except hillock.NotFound:
                return True
        wait_until(lambda: is_gone(other), "a result without a follower is deleted")
        cluster.end(leader)
        equal([client.result(task, WAIT_S) for task in (member, before)], [b"result"] * 2, "the results at the new leader")
        client.serve("read", lambda job: b"")
        wait_until(lambda: is_gone(member) and is_gone(before), "they are deleted afterwards")


def child_processes_run_steps_and_the_supervisor_adds_schedules(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    (scratch / "jobs.py").write_text("""import hillock
app = hillock.App("app")
app.register(lambda x: x * 2, name="double")
@app.register
async def total(xs: list[int]) -> int:
    return sum(xs)
@app.periodic(cron="@daily")
def nightly() -> None: ...
""")
    worker = Process([sys.executable, "-m", "hillock", "worker", "jobs:app", "--processes", "2"], cwd=scratch,
                     env={**os.environ, "HILLOCK_URL": broker.url})
    jobs = hillock.find("app", url=broker.url)
    equal((hillock.group(jobs.double.s(n) for n in range(10)) | jobs.total.s() | jobs.double.s()).submit().result(WAIT_S), 180, "result")
    wait_until(lambda: "app.nightly" in str(broker.ask("schedule", "ls")), "the schedule is there")
    worker.end(signal.SIGTERM)
    hillock.close()


def principals_get_no_results_of_others_and_start_without_rights_to_schedules(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with hillock.blocking.Client(broker.url) as client:
        root = client.request("principal add", "root", spec={"admin": True, "with_token": True})["specs"][0]["secret"]
    tokens = {}
    for name, verbs in (("worker", "serve,see"), ("alice", "submit,see"), ("mallory", "submit,see")):
        with hillock.blocking.Client(broker.url, token=root) as client:
            tokens[name] = client.request("principal add", name, spec={"with_token": True})["specs"][0]["secret"]
        os.environ["HILLOCK_TOKEN"] = root
        broker.run("acl", "add", "allow", name, verbs, "app.*")
        broker.run("acl", "add", "deny", name, "submit,control" if name == "worker" else "control", "*")
        del os.environ["HILLOCK_TOKEN"]
    worker = program(broker.url, f"""
        import hillock
        app = hillock.App("app", token={tokens["worker"]!r})
        app.periodic(app.register(lambda x=0: x, name="same"), every=60)
        app.run()""")
    alice, mallory = (hillock.find("app", "same", url=broker.url, token=tokens[name]) for name in ("alice", "mallory"))
    secret = (alice.s("secret") | alice.s()).submit()
    equal(secret.result(WAIT_S), "secret", "her own result")
    with hillock.blocking.Client(broker.url, token=tokens["mallory"]) as client, raises("DEPENDENCY", "another principal"):
        client.result(client.submit(mallory.service, b"%d\n" % secret.id, headers={"hillock-inputs": "1"}), WAIT_S)
    worker.wait_for("app serves")
    worker.wait_for(r"periodic task app\.same could not be scheduled: .* \(PERMISSION\)")
    hillock.close()


def inputs_whose_submitter_is_forgotten_reach_only_their_own_workflow(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", segment_size="1MiB", batch_size="256KiB")
    with hillock.blocking.Client(broker.url) as client:
        root = client.request("principal add", "root", spec={"admin": True, "with_token": True})["specs"][0]["secret"]
    with hillock.blocking.Client(broker.url, token=root) as admin:
        tokens = {name: admin.request("principal add", name, spec={"with_token": True})["specs"][0]["secret"] for name in ("alice", "bob")}
        os.environ["HILLOCK_TOKEN"] = root
        for name, target in (("alice", "app.*"), ("bob", "app.echo")):
            broker.run("acl", "add", "allow", name, "submit,see", target)
        broker.run("acl", "add", "deny", "bob", "see", "app.make")
        del os.environ["HILLOCK_TOKEN"]
        alice = hillock.find("app", url=broker.url, token=tokens["alice"])
        chained = (alice.make.s("private") | alice.echo.s()).submit()
        gathered = (hillock.group(map(alice.make.s, range(1025))) | alice.echo.s()).submit()
        with hillock.blocking.Client(broker.url, token=tokens["alice"]) as client:
            member = client.submit("app.make", b'{"x": "private"}', group="open")
        admin.serve("churn", lambda job: b"")

        def churn() -> None:
            for _ in range(12):
                admin.result(admin.submit("churn", bytes(100_000), retention=0.001, after=[admin.submit("churn")]), WAIT_S)
        churn()  # the results go into a later segment than the tasks
        maker = hillock.App("app", broker.url, token=root)
        maker.register(lambda x: x, name="make")
        with maker:
            admin.result(member, WAIT_S)

        def records_are_deleted() -> bool:
            churn()
            admin.request("checkpoint")
            return not (broker.data / "seg-00000001.log").exists()
        wait_until(records_are_deleted, "the first segment is deleted")
        broker.end(signal.SIGTERM)
        shutil.rmtree(broker.data / "history")  # as on a new member of a cluster
        broker = Broker(broker.data, port=broker.port, segment_size="1MiB", batch_size="256KiB")
        shown = admin.request("task show", tasks=[chained.id - 1, gathered.id - 1, member])["tasks"]
        equal([info["type"] for info in shown], [""] * 3, "the types of the forgotten tasks")
    (scratch / "jobs.py").write_text("import hillock\napp = hillock.App('app')\napp.register(lambda x: x, name='echo')\n")
    worker = Process([sys.executable, "-m", "hillock", "worker", "jobs:app", "--processes", "1"], cwd=scratch,
                     env={**os.environ, "HILLOCK_URL": broker.url, "HILLOCK_TOKEN": root})
    with hillock.blocking.Client(broker.url, token=tokens["bob"]) as bob:
        for task, group in ((chained.id - 1, ""), (gathered.id - 1, ""), (member, "open")):
            with raises("DEPENDENCY", "no longer known"):
                bob.result(bob.submit("app.echo", b"%d\n" % task, headers={"hillock-inputs": "1"}, after_group=group), WAIT_S)
        with raises("NOT_FOUND"):
            bob.submit("app.echo", b"%d\n" % member, headers={"hillock-inputs": "1"}, after=[member])
    equal((chained.result(WAIT_S), gathered.result(WAIT_S)), ("private", list(range(1025))), "the results of her own workflows")
    worker.end(signal.SIGTERM)
    hillock.close()


def a_group_of_ten_thousand_reaches_its_callback_in_order(scratch: pathlib.Path) -> None:
    app = hillock.App("app", Broker(scratch / "data").url)
    same = app.register(lambda x: x, name="same")
    with app:
        for size in (2_000, 10_000):
            before = time.process_time()
            equal((hillock.group(map(same.s, range(size))) | same.s()).submit().result(10 * WAIT_S), list(range(size)), "the results")
            print(f"        {size} members: {(time.process_time() - before) / size * 1e6:.0f} us of CPU each")
    hillock.close()


main([a_workflow_outlives_its_submitter_its_worker_and_the_broker, a_blob_result_stays_for_its_follower_and_goes_afterwards,
      child_processes_run_steps_and_the_supervisor_adds_schedules, a_group_of_ten_thousand_reaches_its_callback_in_order,
      principals_get_no_results_of_others_and_start_without_rights_to_schedules, results_outlast_their_retention_over_a_failover,
      inputs_whose_submitter_is_forgotten_reach_only_their_own_workflow])
