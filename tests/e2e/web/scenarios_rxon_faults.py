"""RXON under cuts and kill -9: no task is lost, none is settled twice, and no result that counts is called ignored.

Usage: run.py scenarios_rxon_faults BUILD_DIR [TEST...]. HILLOCK_RXON_KILLS says how long the storm is."""

import contextlib
import http.client
import itertools
import os
import pathlib
import random
import resource
import select
import signal
import socket
import struct
import time
from typing import Any

from broker import WAIT_S, Process, at_the_same_time, equal, main, wait_until
from cluster import Cluster
from gateway import Gateway
from proxy import Proxy
from rxon_workers import Site, Worker


def reset(link: socket.socket) -> None:
    link.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    link.close()


def a_task_that_does_not_arrive_counts_as_nothing(scratch: pathlib.Path) -> None:
    site = Site(scratch, "--worker-silence", "1h")
    w = Worker(site).register()
    poll = w.begin("poll")
    site.credit(1)
    poll.close()
    site.credit(0)
    for size, all_in_the_kernel in (6_000, True), (1_000_000, False):
        number = site.submit(payload=b"\1" * size)
        poll = socket.socket()
        poll.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
        poll.connect(("127.0.0.1", site.gateway.port))
        poll.sendall(w.bytes_of("poll"))
        equal(poll.recv(12), b"HTTP/1.1 200", "the beginning")
        if all_in_the_kernel:
            wait_until(lambda: b'waiting{kind="stream"} 0' in site.gateway.ask("GET", "/metrics").body, "the end of the answer")
        reset(poll)
        site.until(number, state="ready", failed=0, acquired=1)
        w.settle(w.ask("poll"))
    site.gateway.stop()


def behind_a_proxy(site: Site) -> Proxy:
    proxy = Proxy(site.broker.port)
    site.gateway.stop()
    site.gateway = Gateway(proxy.url)
    return proxy


def a_task_with_one_attempt_leaves_only_after_its_start_is_acknowledged(scratch: pathlib.Path) -> None:
    site = Site(scratch, heartbeat="60s")
    proxy, w = behind_a_proxy(site), Worker(site).register()
    for hangs_up in False, True:
        poll = w.begin("poll")
        site.credit(1)
        proxy.mute = b"\0"  # the Start is the next frame, and nothing is answered from then on
        number = site.submit("--max-attempts", 1)
        site.until(number, state="started")
        w.ask("heartbeat", raw="")
        equal(select.select([poll], [], [], 0)[0], [], "an answer to the poll")
        if hangs_up:
            poll.close()
            site.until(number, state="ready", failed=0)
        proxy.restore()
        proxy.cut()
        w.settle(w.ask("poll") if hangs_up else w.answer(poll))
        site.until(number, state="done", failed=0, acquired=2)
    site.gateway.stop()
    proxy.close()


def a_lost_gateway_costs_an_attempt_only_of_the_tasks_that_it_has_handed_out(scratch: pathlib.Path) -> None:
    site = Site(scratch, heartbeat="2s", session_grace="100ms")
    proxy, w = behind_a_proxy(site), Worker(site).register()
    given = site.submit("--max-attempts", 1)
    w.ask("poll")
    with w.begin("poll"):
        site.credit(1)
        proxy.down = True
        proxy.silence()
        kept = site.submit("--max-attempts", 1)
        site.until(given, state="dead", failed=1)
        site.until(kept, state="ready", failed=0)
    site.gateway.stop()
    proxy.close()


def a_task_that_does_not_arrive_keeps_its_only_attempt_and_its_expiry(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    w = Worker(site).register()
    with socket.socket() as poll:
        poll.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
        poll.connect(("127.0.0.1", site.gateway.port))
        poll.sendall(w.bytes_of("poll"))
        site.credit(1)
        number = site.submit("--max-attempts", 1, "--expires", "5s", payload=b"\1" * 6000)
        equal(poll.recv(12), b"HTTP/1.1 200", "the beginning")
        reset(poll)
    site.until(number, state="expired", failed=0, acquired=1)
    site.gateway.stop()


def a_task_that_its_worker_lacks_goes_back(scratch: pathlib.Path) -> None:
    site = Site(scratch, "--worker-silence", "4s")
    w = Worker(site)
    lost, once, kept = site.submit(), site.submit("--never-again"), site.submit()
    alive = w.register().begin("poll", query="available_skills=resize")
    site.credit(1)
    tasks = [w.ask("poll"), w.answer(alive), w.ask("poll")]
    w.register(supported_skills=["resize"])
    alive = w.begin("poll")
    task = next(task for task in tasks if task["job_id"] == str(kept))
    wait_until(lambda: time.sleep(0.2) or w.ask("heartbeat", task) and site.ask("task", "show", once)["state"] == "dead", "its end")
    site.until(lost, state="ready", failed=1)
    site.until(kept, state="started", failed=0)
    unnamed, _ = site.submit(kind="resize"), w.answer(alive)
    site.until(unnamed, state="started")
    site.new_gateway()
    wait_until(lambda: time.sleep(0.2) or w.ask("heartbeat", task, 404) and site.ask("task", "show", unnamed)["failed"], "its return")
    w.register(supported_skills=[]).ask("heartbeat", task)
    equal(site.ask("task", "show", kept)["state"], "started", "what it has named")
    time.sleep(4)
    site.until(kept, state="ready", failed=1)
    equal(w.ask("success", task)["reason"], "stale_task", "after its silence")
    site.gateway.stop()


def a_result_is_answered_when_it_is_settled(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    w = Worker(site).register()
    number, task = site.submit("--never-again"), w.ask("poll")
    site.broker.process.send_signal(signal.SIGSTOP)
    os.waitpid(site.broker.process.pid, os.WUNTRACED)
    links = [w.begin("success", task) for _ in range(3)]
    for _ in range(3):
        w.ask("heartbeat")
    equal(select.select(links, [], [], 0)[0], [], "answers")
    reset(links[0])
    site.new_broker()
    equal([w.answer(link) for link in links[1:]], [w.fine] * 2, "answers")
    site.until(number, state="done", acquired=1)
    site.gateway.stop()


def each_request_bears_each_cut(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    cuts = list(itertools.product(("b3", "b14"), ((40, 0), (-1, 0), (None, 0), (None, 20), (None, 9999)), (reset, socket.socket.close)))
    for i, (dialect, (sent, read), end) in enumerate(cuts):
        w, task = Worker(site, dialect, f"n{i}"), None
        site.gateway.ask("POST", "/api/v1/echo", {}, 202)
        for request in "register", "token", "socket", "heartbeat", "success":
            link = w.send(w.bytes_of(request, task)[:sent])
            link.recv(read)
            end(link)
            answer = w.ask(request, task, 101 if request == "socket" else 200)
            task = task or w.ask("poll")
        equal(answer, w.fine, "the repeated result")
    equal(site.ask("queue", "show", "echo")["done_total"], len(cuts), "done")
    site.gateway.stop()


def work_outlives_its_gateway(scratch: pathlib.Path) -> None:
    site = Site(scratch, closed=True)
    for dialect in "b3", "b14":
        w = Worker(site, dialect, dialect).register()
        numbers = [site.submit("--max-attempts", 1) for _ in range(4)]
        settled, first, later, stopped = (w.ask("poll") for _ in numbers)
        w.settle(settled)
        w.token = w.ask("token")["access_token"]
        if dialect == "b14":
            site.gateway.stop()
        site.new_gateway()
        w.settle(first)
        w.settle(settled)
        w.ask("heartbeat", stopped, 404)
        w.ask("poll", query="timeout=0&available_skills=", want=204 if dialect == "b3" else 404)
        w.register().settle(later)
        site.ask("task", "cancel", numbers[3])
        wait_until(lambda w=w, stopped=stopped: w.ask("heartbeat", stopped).get("cancel_task_ids") == [stopped["task_id"]], "the cancel")
        w.settle(stopped, "cancelled")
        equal([site.until(number, acquired=1)["state"] for number in numbers], ["done"] * 3 + ["cancelled"], "ends")
    number, task = site.submit("--never-again"), w.ask("poll")
    site.gateway.kill_group()
    site.new_broker()
    site.new_gateway()
    w.settle(task)
    w.settle(later)
    site.until(number, state="done")
    site.gateway.stop()


def work_outlives_broker_and_gateway_whatever_comes_first(scratch: pathlib.Path) -> None:
    def nothing() -> None:
        pass

    def empty_heartbeat() -> None:  # its results are on their way
        w.register().ask("heartbeat", current_tasks=[])

    def second_gateway() -> None:
        w.register()
        site.new_gateway()

    def second_broker() -> None:
        w.register()
        site.new_broker()

    for begin in nothing, empty_heartbeat, second_gateway, second_broker:
        (scratch / begin.__name__).mkdir()
        site = Site(scratch / begin.__name__, claim_wait="60s")
        w = Worker(site).register()
        numbers = [site.submit(*flags) for flags in ([], ["--max-attempts", 1], ["--at-most-once"])]
        first, young, logged = (w.ask("poll") for _ in numbers)
        site.gateway.kill_group()
        site.new_broker()
        site.new_gateway()

        begin()
        w.settle(first)
        answer = w.register().ask("heartbeat", current_tasks=[young["task_id"], logged["task_id"]])
        equal(answer.get("cancel_task_ids"), None, "what it is to stop")
        w.settle(young)
        w.settle(logged)
        for number in numbers:
            site.until(number, state="done", acquired=1, failed=0)
        site.gateway.stop()


def a_task_that_no_heartbeat_names_after_a_crash_goes_back(scratch: pathlib.Path) -> None:
    site = Site(scratch, "--worker-silence", "6s", claim_wait="60s")
    w = Worker(site).register()
    number = site.submit()
    w.ask("poll")
    site.gateway.kill_group()
    site.new_broker()
    site.new_gateway()

    w.register()
    wait_until(lambda: w.ask("heartbeat", current_tasks=[]) and "waits for workers" not in site.broker.run("task", "why", number),
               "the end of the wait")
    w.settle(w.ask("poll"))
    site.until(number, state="done", failed=0)
    site.gateway.stop()


def a_repeat_is_known_when_the_session_is_gone(scratch: pathlib.Path) -> None:
    site = Site(scratch, session_grace="100ms")
    w = Worker(site).register()
    site.submit()
    number, done, late = site.submit(), w.ask("poll"), w.ask("poll")
    w.settle(done)
    site.new_gateway()
    site.until(number, state="ready")
    w.settle(done)
    w.settle(w.register().ask("poll"))
    equal(w.ask("success", late)["reason"], "stale_task", "of an attempt that does not count")
    site.gateway.stop()


class ClusterSite(Site):
    def __init__(self, scratch: pathlib.Path) -> None:
        self.scratch, self.token = scratch, "any"
        self.cluster = Cluster(scratch, session_grace="60s").start()
        self.cluster.whole()
        self.gateway = Gateway(self.cluster.urls())

    def ask(self, *args: object) -> Any:
        return self.cluster.ask(*args)


def work_outlives_a_leader(scratch: pathlib.Path) -> None:
    site = ClusterSite(scratch)
    cluster, busy = site.cluster, Worker(site).register(supported_skills=["echo"])
    idle = Worker(site, "b3", "idle").register(supported_skills=["resize"])
    for change in lambda: cluster.lead(cluster.followers()[0]), lambda: cluster.end(cluster.whole()):
        numbers = [site.submit("--never-again") for _ in range(3)]
        before, during, after = (busy.ask("poll") for _ in numbers)
        poll = idle.begin("poll")
        busy.settle(before)
        change()
        busy.settle(during)
        equal(busy.ask("heartbeat", after).get("cancel_task_ids"), None, "what it is to stop")
        busy.settle(after)
        busy.settle(before)
        numbers.append(site.submit(kind="resize"))
        idle.settle(idle.answer(poll, None) or idle.ask("poll"))
        for number in numbers:
            site.until(number, state="done", acquired=1, failed=0)
    equal(site.ask("queue", "show", "echo")["done_total"], 6, "done")
    site.gateway.stop()


def a_crowd_that_waits_is_heard(scratch: pathlib.Path) -> None:
    """From 1,000 connections on, the gateway rests between its looks at them."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    site = Site(scratch)
    w = Worker(site).register()
    beat = w.bytes_of("heartbeat", current_tasks=[])
    crowd = [w.send(beat) for _ in range(1001)]
    for link in crowd:
        w.answer(link.dup())
    for _ in range(2):
        time.sleep(0.15)
        for link in crowd[::200]:
            link.sendall(beat)
            equal(w.answer(link.dup())["status"], "ok", "a heartbeat")
        crowd[0].sendall(w.bytes_of("poll"))
        site.submit()
        crowd[-1].sendall(w.bytes_of("success", w.answer(crowd[0].dup())))
        equal(w.answer(crowd[-1].dup()), w.fine, "the result")
    site.gateway.stop()
    for link in crowd:
        link.close()


class Storm:
    """Workers that repeat as the real ones do, and now and then start anew without their task."""

    def __init__(self, scratch: pathlib.Path) -> None:
        self.site = Site(scratch, "--worker-silence", "1s", queue_max_attempts="1000", session_grace="1s")
        self.answers: list[tuple[str, str, bool]] = []
        self.jobs: list[str] = []
        self.over = False

    def insist(self, w: Worker, request: str, task: Any = None, **more: Any) -> Any:
        def once() -> Any:
            with contextlib.suppress(OSError, http.client.HTTPException):
                if random.random() < 0.03:
                    link = w.begin(request, task, **more)
                    time.sleep(random.random() / 500)
                    reset(link)
                return [w.ask(request, task, None, **more)]
            return None
        return wait_until(once, f"an answer to {request}")[0]

    def work(self, w: Worker) -> None:
        while not self.over:
            task = self.insist(w, "poll", query="timeout=0.05")
            if "error" in task or random.random() < 0.02:
                self.insist(w, "register")
                continue
            self.insist(w, "heartbeat", task)
            if task:
                time.sleep(random.random() / 50)
                answer = self.insist(w, "success", task, data={"by": task["task_id"]})
                self.answers.append((task["job_id"], task["task_id"], answer == w.fine))

    def kill_a_worker(self, w: Worker) -> None:
        """A process has the connection on which it polls."""
        self.insist(w, "register")
        with w.begin("poll") as link:
            link.setblocking(True)
            victim = Process(["bash", "-c", f"exec cat <&{link.fileno()}"], pass_fds=[link.fileno()])
        time.sleep(random.random() / 100)
        victim.kill_group()

    def rage(self) -> None:
        try:
            for i in range(int(os.environ.get("HILLOCK_RXON_KILLS", "6"))):
                before = len(self.answers)
                self.jobs += [self.site.gateway.ask("POST", "/api/v1/echo", {}, 202).json["job_id"] for _ in range(16)]
                self.kill_a_worker(Worker(self.site, name=f"victim{i}"))
                wait_until(lambda before=before: len(self.answers) > before, "work")
                time.sleep(random.random() / 100)
                for kill in ([self.site.new_gateway], [self.site.new_broker], [self.site.new_broker, self.site.new_gateway])[i % 3]:
                    kill()
            wait_until(lambda: time.sleep(0.1) or self.site.ask("queue", "show", "echo")["done_total"] >= len(self.jobs), "the end", WAIT_S)
        finally:
            self.over = True


def kills_at_any_moment_lose_nothing(scratch: pathlib.Path) -> None:
    storm = Storm(scratch)
    at_the_same_time(storm.rage, *(lambda i=i: storm.work(Worker(storm.site, ("b3", "b14")[i % 2], f"n{i}")) for i in range(4)))
    counted = {(job, storm.site.gateway.ask("GET", f"/api/v1/jobs/{job}").json["result"]["by"]) for job in storm.jobs}
    accepted = [(job, lease) for job, lease, fine in storm.answers if fine]
    equal((set(accepted) - counted, counted - set(accepted)), (set(), set()), "accepted in vain, and counted but not accepted")
    equal((len(accepted), storm.site.ask("queue", "show", "echo")["done_total"]), (len(counted),) * 2, "settled")
    print(f"        {len(counted)} tasks; {len(storm.answers) - len(counted)} attempts were made again")
    storm.site.gateway.stop()


if __name__ == "__main__":
    main([a_task_that_does_not_arrive_counts_as_nothing, a_task_that_its_worker_lacks_goes_back, a_result_is_answered_when_it_is_settled,
          a_task_with_one_attempt_leaves_only_after_its_start_is_acknowledged,
          a_lost_gateway_costs_an_attempt_only_of_the_tasks_that_it_has_handed_out,
          a_task_that_does_not_arrive_keeps_its_only_attempt_and_its_expiry,
          each_request_bears_each_cut, work_outlives_its_gateway, a_repeat_is_known_when_the_session_is_gone,
          work_outlives_broker_and_gateway_whatever_comes_first, a_task_that_no_heartbeat_names_after_a_crash_goes_back,
          work_outlives_a_leader, a_crowd_that_waits_is_heard, kills_at_any_moment_lose_nothing])
