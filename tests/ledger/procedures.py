"""The procedures of docs/operate, as the operator's ledger follows them. Each ends with its last step, and operations.py then audits."""

import asyncio
import json
import pathlib
import shutil
import signal
import time
from collections.abc import Callable

import audit
from broker import equal, offline
from console import Console
from long_upgrade import COMMITS, release
from machines import Cell
from package import hillock
from premises import slow_network
from tenant import REPORT, RETRY_S, Tenant

RELEASE = list(COMMITS)[-1]
RUNAWAY = "runaway.Task"
ROOM_BYTES = 6 << 20  # with this much free space a disk is not nearly full, so the history must lose nothing more
WORKING_ROOM_BYTES = 28 << 20  # enough for the load while a node copies a snapshot, during which the leader frees no log
HISTORY_RESUMES_S = 2  # its writer looks at the disk once a second, and pauses for a second when it finds no space


def any_cell(console: Console) -> Cell:
    return console.draw.choice(console.premises.cells)


def in_any_order(console: Console, cell: Cell) -> list[str]:
    return console.draw.sample(cell.names, len(cell.names))


# replace-a-node.md

def replace_disks(console: Console) -> None:
    cell = any_cell(console)
    with slow_network():
        for name in in_any_order(console, cell)[:console.draw.choice([1, 3, 3])]:
            console.note(f"  a new disk for {name}")
            console.stop(cell, name)
            console.maybe_lose_majority(cell)
            console.premises.new_disk(name)
            cell.start(name)
            console.maybe_crash(cell)
            console.await_whole(cell)


def change_members(console: Console, cell: Cell, *args: str) -> None:
    """Runs `cluster add` or `cluster rm`. After an interruption, `cluster show` tells whether the change was made."""
    verb, name = args[:2]

    def is_done() -> bool:
        rows = console.show(cell)[0]
        return any(row["role"] == "leader" for row in rows.values()) and (name in rows) == (verb == "add")

    console.maybe_kill(cell, "cluster", *args)
    console.insist(cell, "cluster", *args, is_done=is_done)


def replace_machine(console: Console, cell: Cell, new: str) -> str:
    """Returns the machine that has left. The other nodes are not restarted, so they still know its address."""
    old = console.draw.choice(cell.names)
    console.note(f"  {new} takes over from {old}")
    console.premises.new_disk(new)
    cell.names += new
    change_members(console, cell, "add", new, cell.address(new))
    cell.start(new)
    console.maybe_crash(cell)
    console.await_whole(cell)

    console.stop(cell, old)
    change_members(console, cell, "rm", old)
    cell.names = cell.names.replace(old, "")
    console.await_whole(cell)
    return old


def reuse_as_member(console: Console) -> None:
    cell = any_cell(console)
    replace_machine(console, cell, replace_machine(console, cell, console.premises.new_machine()))


def reuse_in_new_cell(console: Console) -> None:
    source = console.premises.tenants[0].cell
    move(console, replace_machine(console, source, console.premises.new_machine()))


# backup.md, and cluster-recovery.md

def back_up(console: Console, cell: Cell) -> tuple[pathlib.Path, float]:
    """Returns a backup of the leader, and when it started. If the leader changes meanwhile, the backup may be that of a follower."""
    backup, started = console.premises.scratch / "backup", 0.0
    console.maybe_kill(cell, "backup", cell.scratch / console.await_whole(cell), backup)

    def is_made() -> bool:
        nonlocal started
        shutil.rmtree(backup, ignore_errors=True)
        leader, started = console.await_whole(cell), time.time()
        return console.succeeds(cell, "backup", cell.scratch / leader, backup) and console.await_whole(cell) == leader

    console.wait(is_made, f"a backup of {cell.name}")
    return backup, started


def recover_from(console: Console, backup: pathlib.Path, cell: Cell, name: str, *options: object) -> None:
    restore = "restore", backup, cell.scratch / name, *options
    console.premises.new_disk(name)
    if console.maybe_kill(cell, *restore):
        console.premises.new_disk(name)
    cell.run(*restore)

    done = offline("recover", cell.scratch / name)
    equal(done.returncode, 0, f"the exit code of recover, which printed {done.stdout}{done.stderr}")


def bring_back_old_node(console: Console, cell: Cell, name: str) -> None:
    """Starts a node with its disk from before the recovery, and follows the advice that `cluster show` then gives."""
    def role() -> str:
        return str(console.show(cell, stale=name)[0].get(name, {}).get("role"))

    def are_others_up() -> bool:
        return [row["state"] for other, row in console.show(cell)[0].items() if other != name] == ["up", "up"]

    console.wait(are_others_up, f"the other nodes of {cell.name} are up")  # an empty node could otherwise join the old side
    console.note(f"  {name} comes back with its old disk")
    cell.start(name)
    console.wait(lambda: role() == "stale" and "start them empty" in console.last_output, f"the advice to empty {name}")

    cell.end(name, signal.SIGTERM)
    console.premises.new_disk(name)
    cell.start(name)
    console.wait(lambda: role() == "follower", f"{name} is a follower")


def restore(console: Console) -> None:
    cell = any_cell(console)
    tenants, (first, second, third) = console.premises.tenants_of(cell), in_any_order(console, cell)
    outboxes = [tenant for tenant in tenants if tenant.database]
    backup, started = back_up(console, cell)
    for tenant in tenants:  # so that the restore has something to lose
        audit.await_progress(tenant)

    console.note(f"  {cell.name} is lost, and is restored on {first}")
    cell.end(cell.names)
    console.maybe_hold(cell)
    for tenant in outboxes:
        tenant.stop_relay()
    recover_from(console, backup, cell, first)
    for tenant in tenants:
        tenant.call(tenant.rewind(started))

    console.premises.new_disk(second)
    cell.start(first + second)
    if console.is_unlucky():
        bring_back_old_node(console, cell, third)
    else:
        console.premises.new_disk(third)
        cell.start(third)
    console.maybe_crash(cell)

    for tenant in outboxes:
        replay = "outbox", "replay", "--database", tenant.database.url, "--since", int(started), "--yes"
        console.maybe_kill(cell, *replay)
        cell.run(*replay)
        tenant.start_relay()


# cells.md

def move(console: Console, first_machine: str = "") -> None:
    premises, tenant = console.premises, console.premises.tenants[0]
    source, target = tenant.cell, premises.new_cell(first_machine)
    pause = "namespace", "pause", tenant.namespace, "--to", target.name, "--drain", "2s"
    hand_over = "namespace", "move", tenant.namespace, "--to", target.name, "--to-url", target.urls(), "--wait", "10s"
    console.note(f"  {tenant.namespace} moves from {source.name} to {target.name} on {target.names}")

    if console.is_unlucky():
        console.note("  a first attempt is cancelled")
        console.insist(source, *pause)
        console.insist(source, "namespace", "resume", tenant.namespace)
    console.maybe_kill(source, *pause)
    console.insist(source, *pause)
    console.maybe_crash(source)
    if console.draw.random() < 0.5:
        console.maybe_hold(source)

    recover_from(console, back_up(console, source)[0], target, target.names[0], "--only", tenant.namespace)
    premises.cells.append(target.start())
    console.await_whole(target)
    console.await_whole(source)
    tenant.name.cell = target
    console.maybe_hold(target)

    if console.maybe_kill(source, *hand_over):
        console.maybe_crash(source)
        console.maybe_crash(target)
    console.insist(source, *hand_over)

    if not premises.tenants_of(source):
        premises.cells.remove(source)
        source.end(source.names, signal.SIGTERM)


# repair.md and sizing.md

async def flood(tenant: Tenant, count: int, size: int) -> bool:
    """Submits tasks of the runaway producer, which nobody wants. Returns whether the broker has accepted them all."""
    outcomes = await asyncio.gather(*(tenant.client.submit(RUNAWAY, bytes(size), retention=0, timeout=RETRY_S)
                                      for _ in range(count)), return_exceptions=True)
    return not any(isinstance(outcome, hillock.Error) for outcome in outcomes)


def fill(console: Console, tenant: Tenant, refusal: str, add_some: Callable[[], bool]) -> None:
    """Adds tasks until the tenant's own producers get this refusal. `add_some` returns False if its tasks are not accepted."""
    def is_full() -> bool:
        while not any(refusal in text for text in list(tenant.unconfirmed.values())):
            if not add_some():
                return False
        return True

    console.wait(is_full, f"the refusal {refusal!r} in {tenant.namespace}")
    console.note(f"  {tenant.namespace} has filled {tenant.cell.name}")
    console.maybe_crash(tenant.cell)
    console.maybe_hold(tenant.cell, is_full)


def purge_longest_queue(console: Console, tenant: Tenant) -> int:
    """Returns the number of tasks that were waiting in it."""
    queues = json.loads(audit.output_of(tenant, "queue", "ls", "-o", "json"))
    count, name = max((queue["ready"] + queue["scheduled"], queue["name"]) for queue in queues)
    equal(name, RUNAWAY, "the longest queue")

    console.note(f"  purge of {count} tasks")
    command = tenant.command("queue", "purge", name, "--yes")
    console.maybe_kill(tenant.cell, *command)
    console.insist(tenant.cell, *command)
    console.maybe_crash(tenant.cell)
    return count


def fill_disk(console: Console) -> None:
    """A fifth of each segment belongs to tasks that stay."""
    tenant = console.draw.choice(console.premises.tenants)
    cell = tenant.cell

    def add_some() -> bool:
        if len(tenant.unconfirmed) < 20:
            tenant.call(tenant.submit_many(REPORT, 10))
        return bool(tenant.call(flood(tenant, 40, REPORT.size)))

    fill(console, tenant, "DISK_FULL", add_some)

    # Room for a few small tasks would not show that the space is back.
    for _ in range(purge_longest_queue(console, tenant) // 4 // 40):
        console.wait(lambda: tenant.call(flood(tenant, 40, REPORT.size)), "a quarter of the purged space can be used again")
    console.insist(cell, *tenant.command("queue", "purge", RUNAWAY, "--yes"))
    console.await_whole(cell)

    def least_free_bytes() -> int:
        return min((row["disk_free_bytes"] for row in console.show(cell)[0].values()), default=0)

    console.wait(lambda: least_free_bytes() >= ROOM_BYTES, f"each node of {cell.name} has free space")
    for neighbour in console.premises.tenants_of(cell):
        neighbour.disk_was_full = time.time() + HISTORY_RESUMES_S

    # Otherwise the next procedure can fill the disks again, and the audit accepts no loss of history from here on.
    console.wait(lambda: least_free_bytes() >= WORKING_ROOM_BYTES, f"each node of {cell.name} has freed the purged space")


def submit_delayed(tenant: Tenant, count: int) -> bool:
    """A delayed task takes far more memory than a ready one."""
    command = tenant.command("submit", RUNAWAY, "--lines", "--delay", "1h", "--timeout", f"{RETRY_S}s")
    return tenant.cell.call(command, lines="x\n" * count).returncode == 0


def fill_memory(console: Console) -> None:
    tenant = console.draw.choice(console.premises.tenants)
    fill(console, tenant, "memory", lambda: submit_delayed(tenant, 4000))

    count = purge_longest_queue(console, tenant)
    console.wait(lambda: submit_delayed(tenant, count // 4), "a quarter of the purged memory can be used again")
    console.insist(tenant.cell, *tenant.command("queue", "purge", RUNAWAY, "--yes"))


def purge(console: Console) -> None:
    """Removes a backlog that has filled nothing, and then its bytes, as fixing-tasks.md describes."""
    tenant = console.draw.choice(console.premises.tenants)
    for _ in range(10):
        tenant.call(tenant.submit_many(REPORT, 5))
        console.wait(lambda: tenant.call(flood(tenant, 300, 1000)), "the backlog is accepted")

    purge_longest_queue(console, tenant)
    if console.maybe_kill(tenant.cell, "compact"):
        console.maybe_crash(tenant.cell)
    console.insist(tenant.cell, "compact")


# The rolling upgrade of cluster.md

def released_broker() -> pathlib.Path:
    return release(RELEASE) / "sbin/hillockd"


def roll(console: Console, cell: Cell, program: pathlib.Path | None) -> None:
    """Restarts each node with that broker, or with this build. The leader comes last."""
    for name in sorted(in_any_order(console, cell), key=console.await_whole(cell).__eq__):
        console.stop(cell, name)
        console.maybe_lose_majority(cell)
        cell.programs.pop(name, None)
        if program:
            cell.programs[name] = program
        cell.start(name)
        console.await_whole(cell)
        if not program:
            console.maybe_crash(cell)


def upgrade(console: Console) -> None:
    """A cell that runs this build first goes back, so that an upgrade can follow any procedure. The release opens all that they store."""
    cell = any_cell(console)
    must_hold, console.must_hold = console.must_hold, False
    if not cell.programs:
        console.note(f"  {cell.name} goes back to {RELEASE}")
        roll(console, cell, released_broker())
    for tenant in console.premises.tenants_of(cell):
        audit.await_progress(tenant)

    console.note(f"  {cell.name} is upgraded")
    console.must_hold = must_hold
    roll(console, cell, None)


ALL = replace_disks, reuse_as_member, reuse_in_new_cell, restore, move, fill_disk, fill_memory, purge, upgrade
CAN_HOLD = replace_disks, reuse_in_new_cell, restore, move, fill_disk, fill_memory, upgrade  # these can leave clients refused
