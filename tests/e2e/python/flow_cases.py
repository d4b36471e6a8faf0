"""Flow control, batches and child tasks in Python. Each case takes a Site, so that it runs against the mock and against a broker."""

import asyncio
import contextlib
import dataclasses
import decimal
import itertools
import threading
import time
import uuid

from broker import WAIT_S, contains, equal, wait_until
from package import hillock, raises

TRACE = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
NEVER = 3600  # seconds


class Site(contextlib.ExitStack):
    def __init__(self, url):
        super().__init__()
        self.url, self.app, self.gate = url, hillock.App("f", url), threading.Event()
        self.client = self.enter_context(hillock.blocking.Client(url))
        self.callback(hillock.close)

    def serve(self):
        self.enter_context(self.app)
        self.callback(self.gate.set)

    def hold(self):
        equal(self.gate.wait(WAIT_S), True, "the gate")


def results(tasks):
    return [task.result(WAIT_S) for task in tasks]


def refused(kind, words, action):
    try:
        action()
    except kind as error:
        return contains(str(error), words)
    raise AssertionError(f"no {kind.__name__} with {words!r}")


def keys_are_derived_on_every_path(site):
    @site.app.register(flow_key=lambda customer: customer, cost=lambda size: size)
    def key(customer: int, ctx: hillock.Context, size: int = 2) -> str:
        return ctx.flow_key
    site.serve()
    task = key.submit(7)
    equal((task.result(WAIT_S), task.show().options["cost"]), ("7", 2), "submit")
    equal(asyncio.run(key.asubmit(size=3, customer=8)).result(WAIT_S), "8", "asubmit")
    equal((key.map([1, 2]), list(key.imap([3, 4])), asyncio.run(key.amap([5]))), (["1", "2"], ["3", "4"], ["5"]), "maps")
    equal(hillock.group(key.s(1), key.s(2)).submit().result(WAIT_S), ["1", "2"], "a group")
    equal(key.options(flow_key="fixed").submit(1).result(WAIT_S), "fixed", "options")
    site.app.periodic(key.s(9), every=NEVER)
    equal(site.client.schedule("f.key").options["flow_key"], "9", "a schedule")
    site.app.periodic(key.options(debounce="d", delay=60).s(9), every=NEVER, name="quiet")
    equal(site.client.schedule("f.quiet").options["debounce"], "d", "a debounced schedule")
    refused(TypeError, "previous step's result", (key.s(1) | key.s()).submit)
    refused(TypeError, "would be one task", lambda: key.options(unique="x").map([1, 2]))
    refused(TypeError, "a step of a chain", (key.options(latest="x").s(1) | key.si(2)).submit)
    refused(TypeError, "must return a string", lambda: key.options(flow_key=lambda customer: [customer]).submit(1))
    for options, words in (({"debounce": "k"}, "needs delay"), ({"cancel_running": True}, "needs latest"), ({"cost": -1}, "cost must be"),
                           ({"unique": "a", "latest": "b"}, "exclude each other"), ({"inherit": ["x"]}, "inherit must be")):
        refused(ValueError, words, lambda: site.client.submit("t", **options))
    for rate in "100", "1/2d", "x/s", 5:
        refused(ValueError, "rate must be", lambda: site.client.set_queue("q", rate=rate))


@dataclasses.dataclass
class Charge:
    cents: int
    tags: frozenset[int] = frozenset()


@dataclasses.dataclass
class Refund:
    cents: int
    tags: frozenset[int] = frozenset()


@dataclasses.dataclass
class Stamped:
    cents: int
    id: uuid.UUID = dataclasses.field(default_factory=uuid.uuid4)


def a_derived_key_is_equal_for_equal_calls_only(site):
    @site.app.register(unique=True)
    def work(value=None, size: float = 1, charge: Charge | None = None, stamped: Stamped | None = None, *, flag: bool = False) -> None:
        pass
    one, other = frozenset([0, 8]), frozenset([8, 0])
    equal(list(one) != list(other), True, "the equal sets have different orders")
    found, submit = hillock.find("f", "work", url=site.url).options(unique=True), work.submit
    equal_calls = [
        [submit(7), submit(value=7), submit(7, 1), submit(7, 1.0, flag=False), found.submit(7)],
        [submit(7, 2), submit(7, size=2.0), found.submit(7, 2.0)],
        [submit(7, flag=True), found.submit(7, flag=True)],
        [submit(charge=Charge(5)), submit(None, 1, {"cents": 5})],
        [submit(stamped={"cents": 5}), submit(stamped={"cents": 5})],
        [submit({"a": 1, "b": [one]}), submit({"b": [other], "a": 1})],
        [submit(Charge(5, one)), submit(Charge(5, other))],
        [submit({one: 1}), submit({other: 1})],
        *([submit(value)] for value in (Charge(5), Refund(5), {"cents": 5, "tags": []}, Stamped(5), Stamped(5), 1, True, "1", b"1",
                                        decimal.Decimal(1), [0, 8], [8, 0], (0, 8), {0, 8}, {1: 2}, {"1": 2}, [[1], 2], [[1, 2]]))]
    ids = [sorted({task.id for task in tasks}) for tasks in equal_calls]
    equal(ids, [[number] for number in sorted({*itertools.chain(*ids)})], "one task for each row")

    @site.app.register(flow_key=lambda charge: charge.cents)
    def run(charge: Charge, ctx: hillock.Context) -> tuple[int, str]:
        return ctx.task, ctx.flow_key
    site.serve()
    equal(run.submit({"cents": 5}).result(WAIT_S)[1], "5", "a key function gets the converted argument")
    keyed = run.options(key="K")
    equal(keyed.map([Charge(5, one)]), list(keyed.imap([Charge(5, other)])), "a repeated map")
    groups = [hillock.group(keyed.s(Charge(6, tags)), keyed.s(Charge(7))).submit().result(WAIT_S) for tags in (one, other)]
    equal(groups[0], groups[1], "a repeated group")


def a_replaced_task_is_ready_when_its_replacement_is(site):
    work = site.app.register(lambda value: value, name="work")
    first, _, last = [work.options(debounce="d", delay=NEVER).submit(value) for value in (1, 2, 3)]
    equal((first.state, first.ready(), asyncio.run(first.aready())), ("cancelled", False, False), "while the replacement waits")
    with raises("TIMEOUT"):
        first.result(0)
    last = work.options(debounce="d", delay=0.001).submit(4)
    site.serve()
    last.result(WAIT_S)
    equal((first.ready(), first.result(0)), (True, 4), "after the replacement has ended")


def only_the_caller_checks_a_result_against_its_hint(site):
    @site.app.register
    def work() -> int:
        return "x"
    site.serve()
    with raises("INVALID_INPUT", "want int"):
        (task := work.submit()).result(WAIT_S)
    equal(task.state, "done", "the task")


def a_parent_can_wait_for_a_workflow_within_its_limit(site):
    leaf = site.app.register(lambda value: value, name="leaf", queue="q")
    elsewhere = site.app.register(lambda value: value, name="elsewhere")
    flows = leaf.s(1) | leaf.s(), hillock.group(leaf.s(1), leaf.s(2)) | leaf.s(), leaf.s(3) | elsewhere.s()
    parent = site.app.register(lambda: [flow.submit().result(WAIT_S) for flow in flows], name="parent", queue="q", max_attempts=1)
    site.client.set_queue("q", key_concurrency=1)
    site.serve()
    equal(parent.options(flow_key="k").submit().result(WAIT_S), [1, [1, 2], 3], "the results")


def cancelling_a_parent_ends_its_wait_for_children(site):
    held = site.app.register(lambda _: site.hold(), name="held", concurrency=8)
    clean_up, cleaned = site.app.register(lambda how: how, name="clean_up"), []
    waits = {"result": lambda: held.submit(0).result(), "map": lambda: held.map([0]), "imap": lambda: list(held.imap([0])),
             "group": lambda: hillock.group(held.s(0)).submit().result()}
    running = []

    @site.app.register(latest="k", cancel_running=True)
    def parent(how: str, ctx: hillock.Context) -> None:
        if how:
            running.append(ctx)
            try:
                waits[how]()
            except hillock.Cancelled:
                cleaned.append(clean_up.submit(how).result(WAIT_S))
                raise
    site.serve()
    for how in waits:
        parent.submit(how)
        wait_until(lambda: running and running[0]._job.waits, "the wait of the parent")
        running.clear()
        parent.submit("").result(WAIT_S)
    equal(cleaned, list(waits), "the waits that were ended")


def a_parent_without_cancel_running_goes_on_waiting(site):
    child, running, got = site.app.register(lambda: "late", name="child"), [], []

    @site.app.register
    def parent(ctx: hillock.Context) -> None:
        running.append(ctx)
        got.append(child.options(debounce="d", delay=NEVER).submit().result())
    site.serve()
    task = parent.submit()
    wait_until(lambda: running and running[0]._job.waits, "the wait of the parent")
    task.cancel()
    wait_until(lambda: running[0].cancelled, "the cancellation")
    child.options(debounce="d", delay=0.001).submit()
    wait_until(lambda: got == ["late"], "the child's result in the parent")


def a_full_key_is_passed_over_and_limits_change_while_work_runs(site):
    running = []

    @site.app.register(concurrency=8, flow_key=lambda key: key)
    def work(key: str, holds: bool) -> None:
        if holds:
            running.append(key)
            site.hold()
    site.client.set_queue("f.work", key_concurrency=1, key_rate="500/10s")
    site.client.set_key_limit("f.work", "big-*", concurrency=2)
    tasks = [work.submit(key, True) for key in ("a", "a", "big-1", "big-1", "big-1")]
    site.serve()
    work.submit("b", False).result(WAIT_S)
    wait_until(lambda: len(running) == 3, "the first tasks")
    equal([task.state for task in (tasks[1], tasks[4])], ["ready"] * 2, "the tasks of full keys")
    equal(site.client.limits("f.work"),
          hillock.QueueLimits(0, "off", 0, 1, "500/10s", 0, "off", [hillock.KeyLimit("big-*", 2, None, None, None)]), "after the start")
    site.client.set_queue("f.work", key_concurrency=2)
    wait_until(lambda: running.count("a") == 2, "the effect of a higher limit")
    site.gate.set()
    results(tasks)


def a_rate_counts_the_cost_of_each_task(site):
    work = site.app.register(lambda: None, name="work")
    site.client.set_queue("f.work", key_rate="3/d")
    site.serve()
    work.options(flow_key="a", cost=2).submit().result(WAIT_S)
    held = work.options(flow_key="a", cost=2).submit()
    work.options(flow_key="b", cost=3).submit().result(WAIT_S)
    equal(held.state, "ready", "a task beyond the rate")
    began = time.monotonic()
    site.client.set_queue("f.work", key_rate="off", rate="50/s", rate_burst=1)
    results([held, *(work.submit() for _ in range(3))])
    equal(time.monotonic() - began >= 0.055, True, "four starts at 50 a second take 60 ms")


def rate_limited_pauses_the_key_and_uses_no_attempt(site):
    calls = []

    @site.app.register(max_attempts=1, prefetch=4, flow_key=lambda key: key)
    def fetch(key: str, pause: float, ctx: hillock.Context) -> int:
        calls.append(key)
        if pause and ctx.attempt < 3:
            raise hillock.RateLimited(retry_after=pause)
        return ctx.attempt
    tasks = [fetch.submit("slow", NEVER), fetch.submit("slow", 0)]
    site.serve()
    equal(fetch.submit("brief", 0.01).result(WAIT_S), 3, "the delivery that succeeds")
    equal((calls.count("slow"), [task.ready() for task in tasks]), (1, [False, False]), "the paused key")


def unique_debounce_and_latest_tasks(site):
    ran = []

    @site.app.register(concurrency=4)
    def work(value: int, holds: bool = False) -> int:
        ran.append(value)
        while holds and not site.gate.wait(0.005):
            hillock.current_task().check()
        return value
    unique = work.options(unique=True)
    first = unique.submit(1)
    equal((unique.submit(value=1, holds=False).id, unique.submit(2).id != first.id), (first.id, True), "unique by arguments")
    debounced = [work.options(debounce="d", delay=delay).submit(value) for value, delay in ((10, NEVER), (11, NEVER), (12, 0.01))]
    site.serve()
    equal((results(debounced), debounced[0].show().replaced_by), ([12] * 3, debounced[1].id), "debounced tasks")
    first.result(WAIT_S)
    equal(unique.submit(1).id != first.id, True, "the key is free after the end")
    cancelled = work.options(latest="c", cancel_running=True).submit(20, True)
    wait_until(lambda: 20 in ran, "the start")
    equal(results([work.options(latest="c", cancel_running=True).submit(21), cancelled]), [21, 21], "cancel_running")
    latest = [work.options(latest="l").submit(30, True)]
    wait_until(lambda: 30 in ran, "the start")
    latest += [work.options(latest="l").submit(value) for value in (31, 32)]
    site.gate.set()
    equal((results(latest), {10, 11, 31} & set(ran)), ([30, 32, 32], set()), "latest wins")


def children_inherit_and_never_deadlock_on_a_limit(site):
    @site.app.register(concurrency=4)
    def tree(depth: int, how: str = "") -> int:
        if not depth:
            return hillock.current_task().task
        if how == "client":
            return int(site.client.result(site.client.submit("f.tree", b'{"depth": 0}'), WAIT_S))
        child = tree.options(**{"alone": {"inherit": False}, "priority": {"inherit_priority": True},
                                "named": {"parent": hillock.current_task()}}.get(how, {}))
        return child.map([0])[0] if how == "map" else child.submit(depth - 1).result(WAIT_S)
    site.client.set_queue("f.tree", key_concurrency=1)
    site.serve()
    parents = tree.options(flow_key="a", trace=TRACE, priority=9, headers={"tracestate": "a=b"})
    for how in "", "map", "client", "priority", "named", "alone":
        child = site.client.show((parent := parents.submit(1, how)).result(WAIT_S))
        got = child.parent, child.options.get("flow_key"), child.options.get("trace"), child.options.get("headers"), child.priority
        inherited = parent.id, "a", TRACE, {"tracestate": "a=b"}, 9 if how == "priority" else 4
        equal(got, (0, None, None, None, 4) if how == "alone" else inherited, f"a child ({how})")
    equal(len(set(results([parents.submit(2) for _ in range(20)]))), 20, "the grandchildren of many parents")


def submitted_tasks_are_found_with_their_payloads(site):
    client = site.client
    first = client.submit("mail.Send", b"one", flow_key="a", headers={"to": "x"}, key="k")
    second = client.submit("mail.Sent", b"two", queue="q", delay=NEVER, group="g")
    third = client.submit("other.Type", bytes(70_000))
    for filters, want in (({}, [third, second, first]), ({"type": "mail.Send"}, [first]), ({"type": "mail.*"}, [second, first]),
                          ({"queue": "q"}, [second]), ({"state": "scheduled"}, [second]), ({"flow_key": "a"}, [first]),
                          ({"header": "to=x"}, [first]), ({"header": "to=y"}, []), ({"key": "k"}, [first]), ({"group": "g"}, [second]),
                          ({"code": "TIMEOUT"}, []), ({"error": "x"}, []), ({"until": NEVER}, []), ({"since": NEVER, "limit": 1}, [third])):
        equal([task.id for task in client.search(**filters).tasks], want, str(filters))
    rest = client.search(cursor=client.search(limit=2).cursor)
    equal(([task.id for task in rest.tasks], rest.cursor), ([first], 0), "the second page")
    equal((client.show(first).payload, client.show(first, data=True).payload), (None, b"one"), "the payload")
    equal([client.show(task, data=True).truncated for task in (first, third)], [False, True], "which payloads are truncated")


def a_parent_waits_for_a_task_that_another_submitted(site):
    @site.app.register(concurrency=2, flow_key="a")
    def work(how: dict[str, str]) -> int:
        if not how:
            return hillock.current_task().task
        site.gate.wait(WAIT_S)
        return work.options(**how).submit({}).result(WAIT_S)
    site.client.set_queue(work, key_concurrency=1)
    site.serve()
    for how in {"key": "k"}, {"unique": "u"}:
        site.gate.clear()
        parent, other = work.submit(how), work.options(**how).submit({})
        site.gate.set()
        equal(parent.result(WAIT_S), other.id, f"the child with {how}")


def functions_and_header_texts_are_taken_where_users_pass_them(site):
    work = site.app.register(lambda: None, name="work", queue="own")
    site.client.set_queue(work, concurrency=3)
    equal((site.client.limits("own").concurrency, site.client.limits(work).concurrency), (3, 3), "the limit of a function's queue")
    for wrong, kind, words in (lambda: site.client.demand(len), TypeError, "registered function"), \
                              (lambda: work.delay(), AttributeError, "use submit("), (lambda: work.nope, AttributeError, "nope"):
        try:
            equal(wrong(), kind, "an error")
        except kind as error:
            contains(str(error), words)
    headers = {"120": 120, b" 1.5 ": 1.5, "Sun, 06 Nov 1994 08:49:37 GMT": 0, "Fri, 31 Dec 9999 23:59:59 GMT": 86400, "9" * 400: 86400,
               "Sun Nov  6 08:49:37 1994": 0, "soon": 1, "nan": 1, "": 1, None: 1}
    equal({text: hillock.RateLimited(text).delay for text in headers}, headers, "the pauses")


def a_batch_has_one_key_and_a_result_for_each_task(site):
    batches = []

    def body(numbers, words, tasks):
        batches.append([task.flow_key for task in tasks])
        return [hillock.Permanent("odd") if word == "bad" else word * number for number, word in zip(numbers, words)]

    @site.app.batch(3, wait=NEVER, prefetch=9)
    def plain(numbers: list[int], words: list[str], tasks: list[hillock.Context]) -> list["str | Exception"]:
        return body(numbers, words, tasks)

    @site.app.batch(3, wait=NEVER, prefetch=9)
    async def awaited(numbers: list[int], words: list[str], ctx: hillock.Context) -> list[str]:
        return body(numbers, words, ctx.batch)
    failed = []
    site.app.on_failure(lambda ctx, error: failed.append(ctx.task))
    site.serve()
    for function in plain, awaited:
        batches.clear()
        tasks = [function.options(flow_key="ab"[number % 2]).submit(number, "bad" if number == 5 else "x") for number in range(6)]
        equal(results(tasks[:5]), ["x" * number for number in range(5)], "the results")
        with raises("PERMANENT", "odd"):
            tasks[5].result(WAIT_S)
        equal((sorted(batches), failed[-1]), ([["a"] * 3, ["b"] * 3], tasks[5].id), "the batches, and the failure hook")
        with raises("INVALID_INPUT", "want int"):
            function.submit([1], "x")
        misfit, *others = (hillock.find("f", function.__name__, url=site.url).submit(value, "y") for value in ("no", 1, 2))
        equal(results(others), ["y", "yy"], "the neighbours of a wrong argument")
        with raises("INVALID_INPUT", "want int"):
            misfit.result(WAIT_S)
    refused(TypeError, "must be a list", lambda: hillock.App("g").batch(2, name="one")(lambda value=1: None))


def a_batch_starts_by_time_or_size_and_waiting_is_not_an_attempt(site):
    def sizes(items: list[str]) -> list[int]:
        return [len(items)] * len(items)
    timed = site.app.batch(100, wait=0.02, name="timed")(sizes)
    heavy = site.app.batch(100, wait=NEVER, max_bytes=250, name="heavy")(sizes)
    mixed = site.app.batch(2, wait=NEVER, name="mixed")(sizes)
    site.serve()
    task = timed.submit("a")
    equal((task.result(WAIT_S), timed.call("a")), (1, 1), "a task and a call that stay alone")
    tasks = [heavy.submit("x" * 100) for _ in range(3)]
    equal(results(tasks[:2]), [2, 2], "a batch within max_bytes")
    equal(tasks[2].state, "leased", "a task that waits for its batch has not started")
    equal(results([mixed.options(flow_key=key).submit("a") for key in "ab"][:1]), [1], "a batch when no more tasks can arrive")


def one_bad_task_uses_no_attempt_of_the_others(site):
    calls = []

    @site.app.batch(4, wait=NEVER, max_attempts=1)
    def invert(numbers: list[int]) -> list[float]:
        calls.append(len(numbers))
        if len(calls) == 1:
            raise hillock.Retry(0.001)
        return [1 / number for number in numbers]
    short = site.app.batch(1, name="short", max_attempts=1)(lambda items: [])
    site.serve()
    tasks = [invert.submit(number) for number in (0, 1, 2, 4)]
    equal(results(tasks[1:]), [1, 0.5, 0.25], "the good tasks")
    with raises("INTERNAL", "ZeroDivisionError"):
        tasks[0].result(WAIT_S)
    equal((calls, [len(task.show().failures) for task in tasks]), ([4, 4, 1, 1, 1, 1], [1, 0, 0, 0]), "the calls and the failed attempts")
    with raises("INTERNAL", "got 1 tasks, but returned 0"):
        short.submit(1).result(WAIT_S)


def batches_are_cancelled_and_stopped(site):
    started = []

    @site.app.batch(2, wait=NEVER)
    async def work(numbers: list[int], ctx: hillock.Context) -> list[int]:
        started.append(ctx)
        while not site.gate.is_set():
            await asyncio.sleep(0.005)
        return numbers
    with site.app:
        for before in 0, 1:  # a task that waits for its batch, then a whole batch
            tasks = [work.submit(number) for number in range(1 + before)]
            wait_until(lambda: tasks[-1].state == ("leased", "started")[before] and len(started) == before, "the delivery")
            for task in tasks:
                task.cancel()
            for task in tasks:
                with raises("CANCELLED"):
                    task.result(WAIT_S)
        tasks = [work.submit(number) for number in (1, 2)]
        wait_until(lambda: len(started) == 2, "the second batch")
        tasks[0].cancel()
        wait_until(lambda: started[1].batch[0].cancelled, "the cancellation")
        site.gate.set()
        equal((tasks[1].result(WAIT_S), started[1].cancelled), (2, False), "the other task of the batch")
        waiting = work.submit(3)
        wait_until(lambda: waiting.state == "leased", "the delivery")
    wait_until(lambda: waiting.state == "ready", "the release at the stop")
    equal(waiting.show().failures, [], "its failed attempts")


def the_client_level_serves_batches(site):
    def upper(jobs):
        return [job.payload.upper() or hillock.InvalidInput("empty") for job in jobs]
    site.client.serve("upper", upper, batch=hillock.Batching(2, wait=NEVER))
    good, bad = site.client.submit("upper", b"a"), site.client.submit("upper", b"")
    equal(site.client.result(good, WAIT_S), b"A", "the result")
    with raises("INVALID_INPUT", "empty"):
        site.client.result(bad, WAIT_S)
    equal(site.client.state(bad), "failed", "the state")


def tasks_with_keys_share_frames_and_have_their_own_window(site):
    runs = []

    @site.app.register(key=lambda n: str(n % 100), key_window=NEVER)
    def once(n: int) -> int:
        runs.append(n)
        return n
    site.serve()
    equal(once.submit(0).show().options["key_window"], NEVER, "the window")
    producer = once._shared.client()._producer
    before = producer.frames
    equal((once.map(range(200)), sorted(runs)), (2 * list(range(100)), list(range(100))), "results and runs")
    equal(producer.frames - before, 1, "frames")
    first = site.client.submit("t", key="k", key_window=0.001)
    wait_until(lambda: site.client.submit("t", key="k") != first, "the end of the window")


CASES = [keys_are_derived_on_every_path, a_full_key_is_passed_over_and_limits_change_while_work_runs, a_rate_counts_the_cost_of_each_task,
         rate_limited_pauses_the_key_and_uses_no_attempt, unique_debounce_and_latest_tasks, children_inherit_and_never_deadlock_on_a_limit,
         a_parent_waits_for_a_task_that_another_submitted, functions_and_header_texts_are_taken_where_users_pass_them,
         a_batch_has_one_key_and_a_result_for_each_task, a_batch_starts_by_time_or_size_and_waiting_is_not_an_attempt,
         one_bad_task_uses_no_attempt_of_the_others, batches_are_cancelled_and_stopped, the_client_level_serves_batches,
         a_derived_key_is_equal_for_equal_calls_only, a_replaced_task_is_ready_when_its_replacement_is,
         only_the_caller_checks_a_result_against_its_hint, a_parent_can_wait_for_a_workflow_within_its_limit,
         cancelling_a_parent_ends_its_wait_for_children, a_parent_without_cancel_running_goes_on_waiting,
         submitted_tasks_are_found_with_their_payloads, tasks_with_keys_share_frames_and_have_their_own_window]


def on(url_of, case):
    """The case as a test. `url_of` takes the test's directory."""
    def test(scratch):
        with Site(url_of(scratch)) as site:
            case(site)
    test.__name__ = case.__name__
    return test
