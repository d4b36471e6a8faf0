"""Compares a tenant's records with the tasks that its cell lists, including those in the history.

Only two losses are accepted, and the manual documents both. A restore loses the tasks that came after the start of the backup. A full
disk deletes the oldest part of the history, and searches then report from when it is complete."""

import asyncio
import collections
import contextlib
import datetime
import json
import time
from collections.abc import Callable, Iterator
from typing import Any

from broker import WAIT_S, equal, wait_until
from package import hillock
from tenant import BEAT, FAILURE, NIGHTLY, STEPS, Record, Tenant

DEADLINE_S = 2 * WAIT_S
OPEN_STATES = "scheduled", "ready", "leased", "started"
CLOCK_MARGIN_S = 1  # between the dates of the cluster and those of the records
Listing = dict[int, dict[str, Any]]


def await_none(obstacles: Callable[[], list[Any]], what: str, pause_s: float) -> None:
    """Like wait_until, but the error shows what is left."""
    end = time.monotonic() + DEADLINE_S
    while left := obstacles():
        if time.monotonic() > end:
            raise AssertionError(f"never came: {what}; {len(left)} are left, such as {left[:3]}")
        time.sleep(pause_s)


def output_of(tenant: Tenant, *args: object) -> str:
    """On a busy machine the leader can change at any time, so the command is repeated."""
    end = time.monotonic() + DEADLINE_S
    while (done := tenant.cell.call(tenant.command(*args))).returncode != 0:
        if time.monotonic() > end:
            raise AssertionError(f"hillock {args} keeps failing: {done.stderr}")
        time.sleep(0.5)
    return done.stdout


def list_tasks(tenant: Tenant) -> Listing:
    rows = map(json.loads, output_of(tenant, "task", "ls", "--type", "ledger.*", "-o", "jsonl").splitlines())
    return {row["id"]: row for row in rows}


def await_progress(tenant: Tenant) -> None:
    """Waits until all submissions so far are confirmed, and a further task of each kind has run."""
    began, before = time.time(), tenant.runs.copy()

    def outstanding() -> list[str]:
        tenant.check()
        refusals = [f"{record.kind.type}: {text}" for record, text in list(tenant.unconfirmed.items()) if record.created < began]
        return refusals[:1] + [f"no {kind.type} runs" for kind in tenant.served if tenant.runs[kind.type] == before[kind.type]]

    await_none(outstanding, f"progress in {tenant.namespace}", pause_s=0.1)


def history_may_lack_until(tenant: Tenant) -> float:
    def history_from() -> datetime.datetime | None:
        with contextlib.suppress(hillock.Error):  # the leader has changed
            return tenant.call(tenant.client.search(key="no such key")).history_from

    if not tenant.disk_was_full:
        return 0
    reported = wait_until(history_from, f"a search in {tenant.namespace}", DEADLINE_S, 0.5)
    return min(tenant.disk_was_full, reported.timestamp() + CLOCK_MARGIN_S)


def final_states(record: Record) -> tuple[str, ...]:
    return ("dead", "failed") if record.kind == FAILURE else ("done",)


def faults_in(tenant: Tenant, known: dict[Record, int], listing: Listing, trimmed_until: float) -> Iterator[tuple[str, Record]]:
    """`known` has the task of each record from before the listing, or 0. Notes the losses that are documented."""
    tasks_by_key = collections.defaultdict(list)
    for task, row in listing.items():
        tasks_by_key[row.get("key")].append(task)

    for record, task in known.items():
        same_key = tasks_by_key[record.key] if record.key else []
        if len(set(same_key) - {record.late_task}) > 1:
            yield f"has the tasks {same_key}", record
        if not task:
            if same_key and not record.task:  # an outbox row that no worker has seen since its task was made or restored
                tenant.note_task(record, max(same_key))
        elif task in listing:
            record.may_be_lost = False
            if listing[task]["state"] not in OPEN_STATES + final_states(record):
                yield f"is {listing[task]['state']}", record
        elif record.may_be_lost:
            tenant.beats -= record.kind == BEAT
            del tenant.records[record.name]
        elif 0 < record.archived <= trimmed_until:
            record.trimmed = True
        else:
            yield "is lost from the history" if record.archived else "is lost", record


def check_tasks(tenant: Tenant) -> Listing:
    """Every confirmed task is listed, once, and has not ended in the wrong way."""
    known = {record: record.task for record in list(tenant.records.values()) if record.confirmed and not record.trimmed}
    listing = list_tasks(tenant)

    found, trimmed_until = collections.defaultdict(list), history_may_lack_until(tenant)
    for fault, record in faults_in(tenant, known, listing, trimmed_until):
        found[f"{record.kind.type} {fault}"].append(record)
    tenant.check()
    if found:
        lines = [f"{fault}: {len(records)} times, last task {records[-1].task}, which ran at {records[-1].ran:.1f}"
                 for fault, records in found.items()]
        reach = f"its disk was full until {tenant.disk_was_full:.1f}, and its history may lack tasks until {trimmed_until:.1f}"
        raise AssertionError("\n  ".join([f"in {tenant.namespace}, {reach}:" if trimmed_until else f"in {tenant.namespace}:", *lines]))
    return listing


async def check_results(tenant: Tenant, records: list[Record]) -> None:
    async def check(record: Record) -> None:
        try:
            result = await tenant.client.result(record.task, DEADLINE_S)
        except hillock.Error as error:
            if record.task == record.late_task:
                return
            raise AssertionError(f"the result of task {record.task} of {record.kind.type} is lost: {error}") from None

        is_unknown = record.kind == STEPS and not record.step_value  # the step was stored while a backup ran
        expected = record.step_value.encode() if record.kind == STEPS else record.payload()
        equal(is_unknown or result == expected, True, f"task {record.task} of {record.kind.type} has its result")

    await asyncio.gather(*(check(record) for record in records if record.kind.has_result))


def check_schedule(tenant: Tenant) -> None:
    """It has `--misfire run-all`, so each second since its creation has exactly one task."""
    due = int(time.time() - tenant.schedule_ready) - CLOCK_MARGIN_S
    wait_until(lambda: tenant.beats >= due, f"the {due} tasks of the schedule of {tenant.namespace}", DEADLINE_S, 0.1)

    late_beats = sum(record.kind == BEAT and record.late_task > 0 for record in list(tenant.records.values()))
    beats, most = tenant.beats - late_beats, int(time.time() - tenant.schedule_created) + CLOCK_MARGIN_S
    fired = json.loads(output_of(tenant, "schedule", "show", tenant.namespace, "-o", "json"))
    equal(fired["skipped_total"], 0, f"the skipped times of the schedule of {tenant.namespace}")
    equal(beats <= min(most, fired["fired_total"]), True, f"{beats} tasks are at most one for each of {most} seconds, in {fired}")


def drop_dead_letters(tenant: Tenant) -> None:
    """That moves them to the history."""
    if FAILURE in tenant.submitted:
        output_of(tenant, "dlq", "purge", FAILURE.type, "--yes")
    for record in list(tenant.records.values()):
        if record.kind == FAILURE:
            record.archived = record.ran


def finish(tenant: Tenant) -> list[Record]:
    """Runs the nightly worker until all tasks so far have ended, checks them, and drops the dead letters. Returns their records."""
    records = list(tenant.records.values())
    worker = tenant.call(tenant.client.serve(NIGHTLY, tenant.work, by_queue=True, concurrency=16))

    def unfinished() -> list[Record]:
        listing = check_tasks(tenant)
        return [record for record in records if record.name in tenant.records and not record.trimmed
                and not (record.ran and listing.get(record.task, {}).get("state") in final_states(record))]

    await_none(unfinished, f"the end of all tasks of {tenant.namespace}", pause_s=1)
    tenant.call(tenant.client.withdraw(worker))

    records = [record for record in records if record.name in tenant.records]
    tenant.call(check_results(tenant, records))
    check_schedule(tenant)
    drop_dead_letters(tenant)
    return records
