#!/usr/bin/env python3
"""The tasks with steps in a release's store: its libraries suspend them, and those of this checkout must finish them.

  suspended.py make NOTES PHASE DUE_MS    runs each scenario up to its wait, and adds the tasks to the file NOTES
  suspended.py look NOTES > JSON          adds what the broker shows of each task
  suspended.py finish JSON OUT            compares that, finishes the tasks, and checks that no stored step has run again

The broker is at HILLOCK_URL, and WORKERS is a directory from build_workers.py. DUE_MS is the length of the sleeps that are over when the
store is opened. The file `finish` reads has all that it expects, so a later release can change the scenarios below."""

import contextlib
import dataclasses
import json
import os
import pathlib
import subprocess
import sys
import tempfile
from collections.abc import Iterator

import store
from store import Row

NAMESPACE = "shop"
SUBMITTER = "team"  # it has a limit on stored bytes, so its journals have an owner
REFUSED = 5  # the command's exit status
CENTURY_MS = 36500 * 86400 * 1000
LONG_BACKOFF_MS = 40 * 86400 * 1000  # it fits into 32 bits
SHIPPED = ("charge", "pack", "label", "notify")
REFUNDED = ("charge", "refund", "apologize")


@dataclasses.dataclass
class Scenario:
    """The actions are those of `act`. `steps` has each run of a step's function, before and after the upgrade."""

    running: list[str]  # while the release's workers run
    unseen: list[str] = dataclasses.field(default_factory=list)  # after that, so the task has not been replayed since
    upgraded: list[str] = dataclasses.field(default_factory=list)  # after the upgrade
    state: str = "done"
    steps: tuple[str, ...] = SHIPPED
    rest: str = "none"  # the length of its sleep
    long_backoff: bool = False  # the next attempt of a step is not due when the store is opened
    rounds: bool = False  # it does its work in a second round
    races: bool = False  # it waits in races, and closes its inbox after the approval
    unique: str = ""  # the scenario whose unique key it is submitted with
    approval: str = ""  # the message that it is submitted with


WITH_CHILD = ["send approval slow", "wait shipped", "child wait pickup"]
REFUNDING = ["wait refunded", "letter end done"]
HALTED = ["send approval halt", "end dead"]
CHILDREN = {"child": "ship", "letter": "letter"}  # the first word of an action on a child, and the step that has submitted it
SCENARIOS = {
    "message": Scenario(["wait approval"], upgraded=["send-by-key approval yes"]),
    "woken": Scenario(["wait approval"], ["send approval yes"]),
    "sleep": Scenario(["wait rest"], upgraded=["send approval yes"], rest="due"),
    "unread": Scenario(["wait rest", "send-large approval yes"], upgraded=["repeat approval no"], rest="due"),
    "retry": Scenario(["send approval busy", "wait pack"]),
    "child": Scenario(WITH_CHILD, upgraded=["child send pickup yes"]),
    "child-ended": Scenario(WITH_CHILD, ["child send pickup yes", "child end done"]),
    "unstarted": Scenario([], ["send approval yes"]),
    "finished": Scenario(["send approval yes", "end done"], steps=("open", *SHIPPED), rounds=True, races=True),

    "child-fails": Scenario(WITH_CHILD, upgraded=["send refunded yes", "child send pickup lost"], state="dead",
                            steps=(*REFUNDED, "pack", "label")),
    "refused": Scenario(["wait approval"], upgraded=["send refunded yes", "send approval no"], state="dead", steps=REFUNDED),
    "refunding-a-failure": Scenario(["send approval damaged", *REFUNDING], upgraded=["send refunded yes"], state="dead",
                                    steps=(*REFUNDED, "pack")),
    "redriven": Scenario(["send refunded yes", "send approval damaged", "end dead"], ["retry"], state="dead", steps=(*REFUNDED, "pack")),

    "cancelled": Scenario(["wait rest"], upgraded=["send refunded yes", "cancel"], state="cancelled", steps=REFUNDED, rest="century"),
    "cancelled-unseen": Scenario(["wait approval"], ["cancel"], ["send refunded yes"], state="cancelled", steps=REFUNDED),
    "refunding-a-cancellation": Scenario(["wait approval", "cancel", *REFUNDING], upgraded=["send refunded yes"], state="cancelled",
                                         steps=REFUNDED),

    "round": Scenario(["wait rest"], steps=("open", *SHIPPED), rest="due", rounds=True, unique="round", approval="yes"),
    "race": Scenario(["wait approval"], upgraded=["send approval yes"], races=True),
    "closed": Scenario(WITH_CHILD, upgraded=["send-in-vain veto no", "child send pickup yes"], races=True, unique="closed"),
    "next-run": Scenario([], unique="closed", approval="yes"),
    "reset": Scenario([*HALTED, "retry-from charge", "wait approval"], upgraded=["send-another approval yes"], steps=("charge", *SHIPPED)),
    "reset-unseen": Scenario(HALTED, ["retry-from approval"], ["send-another approval yes"]),
    "child-rerun": Scenario(WITH_CHILD, ["child send pickup lost", "child end dead", "child rerun", "child end done"],
                            steps=(*SHIPPED[:3], "label", "notify")),

    "run-now": Scenario(["send approval busy", "wait pack"], ["run-now"], long_backoff=True),
    "refunded": Scenario(["send refunded yes", "send approval no", "end dead"], upgraded=["retry-in-vain"], state="dead", steps=REFUNDED),
    "child-held": Scenario([*WITH_CHILD, "child send pickup lost", *REFUNDING], upgraded=["child retry-in-vain", "send refunded yes"],
                           state="dead", steps=(*REFUNDED, "pack", "label")),
    "child-replaced": Scenario(["send refunded yes", *WITH_CHILD, "child send pickup lost", "end dead", "retry-from ship", *WITH_CHILD[1:],
                                "child send pickup lost", *REFUNDING], upgraded=["send-another refunded yes"], state="dead",
                               steps=("charge", "pack", *2 * ("label", "refund", "apologize"))),
}


def hillock(*args: object) -> str:
    return store.hillock(*args, vnet=NAMESPACE).stdout


def show(number: int) -> Row:
    return store.from_gateway(f"/v1/tasks/{number}", NAMESPACE) or store.ask("task", "show", number, vnet=NAMESPACE)


def is_suspended_in(number: int, step: str) -> bool:
    row = show(number)
    open_steps = [one["name"] for one in row.get("steps", []) if one["state"] in ("waiting", "retrying")]
    return row["state"] == "scheduled" and step in open_steps


def send(target: list[object], topic: str, value: str, key: str = "") -> None:
    """By default the topic is also the message's key, so the task drops a second message with that topic."""
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump(value, file)
        file.flush()
        hillock("task", "send", *target, topic, "--file", file.name, "--message-key", key or topic)


def act(task: Row, action: str) -> None:
    number, (verb, *words) = task["id"], action.split()
    if verb in CHILDREN:
        if verb not in task:
            task[verb] = next(step["child"] for step in show(number)["steps"] if step["name"] == CHILDREN[verb])
        number, (verb, *words) = task[verb], words

    if verb == "wait":
        store.wait_until(lambda: is_suspended_in(number, words[0]), f"{task['order']}: {action}")
    elif verb == "end":
        store.wait_until(lambda: show(number)["state"] == words[0], f"{task['order']}: {action}")
    elif verb == "send":
        send([number], *words)
    elif verb == "send-large":  # it becomes a blob
        send([number], words[0], words[1].ljust(600_000))
    elif verb == "send-by-key":
        send(["--type", task["type"], "--key", task["order"], "--principal", SUBMITTER], *words)
    elif verb == "send-another":
        send([number], *words, key="another")
    elif verb == "send-in-vain":
        store.hillock("task", "send", number, words[0], "--payload", json.dumps(words[1]), vnet=NAMESPACE, want=REFUSED)
    elif verb == "repeat":
        send([number], *words)
        if len(show(number)["unread_messages"]) != 1:
            raise SystemExit(f"{task['order']}: the task has forgotten the key of its message")
    elif verb == "retry":  # the replay is under test, and without --force the command refuses a task that has compensated
        hillock("task", verb, number, "--force")
    elif verb == "retry-in-vain":
        store.hillock("task", "retry", number, vnet=NAMESPACE, want=REFUSED)
    elif verb == "retry-from":
        hillock("task", "retry", number, "--from", words[0], "--force")
        task.pop("child", None)  # the step submits a new one
    elif verb == "rerun":  # the new task stands in for the child
        corrected = json.dumps({"order": task["order"], "verdict": "yes"})
        task["child"] = store.ask("task", "rerun", number, "--payload", corrected, "--force", vnet=NAMESPACE)["id"]
    else:
        hillock("task", verb, number)


def commands() -> dict[str, list[str]]:
    return json.loads(pathlib.Path(os.environ["WORKERS"], "commands.json").read_text())


@contextlib.contextmanager
def workers(generation: str, record: pathlib.Path) -> Iterator[None]:
    """Runs a worker of each language. They append a line to `record` for each step whose function runs."""
    with record.open("ab") as out, tempfile.TemporaryFile("w+") as log:
        processes = [subprocess.Popen([*command, generation], stdin=subprocess.DEVNULL, stdout=out, stderr=log,
                                      env=dict(os.environ, HILLOCK_VNET=NAMESPACE)) for command in commands().values()]
        try:
            yield
        except BaseException:
            log.seek(0)
            print(log.read()[-4000:], file=sys.stderr)
            raise
        finally:
            for process in processes:
                process.kill()
                process.wait()


# ---- making


def submit(language: str, phase: str, name: str, due_ms: int, token: pathlib.Path) -> Row:
    scenario, order = SCENARIOS[name], f"{phase}.{language}.{name}"
    rest_ms = {"none": 0, "due": due_ms, "century": CENTURY_MS}[scenario.rest]
    retry_ms = LONG_BACKOFF_MS if scenario.long_backoff else due_ms
    payload = json.dumps({"order": order, "rest_ms": rest_ms, "retry_ms": retry_ms, "rounds": scenario.rounds, "races": scenario.races})

    # A task that the broker removes must have no owner, because store.py compares the owner's stored bytes.
    only_in_history = name == "finished"
    options = [] if only_in_history else ["--retention", "36500d", "--token-file", token]
    if scenario.unique:
        options += ["--unique", f"{phase}.{language}.{scenario.unique}"]
    if scenario.approval:
        options += ["--topic", "approval", "--message", json.dumps(scenario.approval)]

    number = hillock("submit", f"{language}.fulfil", "--payload", payload, "--key", order, "--flow-key", phase, "-o", "id", *options)
    return {"id": int(number), "order": order, "type": f"{language}.fulfil", "scenario": name, "upgraded": scenario.upgraded,
            "state": scenario.state, "steps": scenario.steps, "only_in_history": only_in_history,
            "wakes_by_itself": scenario.rest == "due" or name == "retry"}


def make(notes: pathlib.Path, phase: str, due_ms: int) -> None:
    def submit_all(starts: bool) -> list[Row]:
        return [submit(language, phase, name, due_ms, notes.with_name(f"{SUBMITTER}.token")) for language in commands()
                for name, scenario in SCENARIOS.items() if bool(scenario.running) == starts]

    queues = [f"{language}.fulfil" for language in commands()]
    record = notes.with_name(f"{phase}.record")
    is_first_phase = not notes.exists()
    for queue in queues * is_first_phase:
        hillock("queue", "create", queue, "--history", "3650d", "--failure-history", "3650d")

    with workers("released", record):
        tasks = submit_all(starts=True)
        for task in tasks:
            for action in SCENARIOS[task["scenario"]].running:
                act(task, action)

        # The phase is the flow key of its tasks. The pause keeps them from these workers, and from those of the next phase.
        for queue in queues:
            hillock("queue", "pause-key", queue, phase)
        tasks += submit_all(starts=False)
        for task in tasks:
            for action in SCENARIOS[task["scenario"]].unseen:
                act(task, action)

    noted = {"tasks": [], "record": []} if is_first_phase else json.loads(notes.read_text())
    notes.write_text(json.dumps({"tasks": noted["tasks"] + tasks, "record": noted["record"] + record.read_text().splitlines()}))


def stored(task: Row) -> Row:
    """What must be the same after the upgrade. The state of a task changes when its sleep ends, and the history has no values."""
    row = store.stable(show(task["id"]))
    for step in row["steps"] if task["only_in_history"] else ():
        step.pop("value", None)
    for step in row["steps"] if task["scenario"] == "run-now" else ():
        step.pop("due_ms", None)  # the broker shows the present time
    fields = ["steps", "unread_messages"] if task["wakes_by_itself"] else ["state", "steps", "unread_messages"]
    return {name: row[name] for name in fields if name in row}


def look(notes: pathlib.Path) -> Row:
    noted = json.loads(notes.read_text())
    return noted | {"tasks": [task | {"stored": stored(task)} for task in noted["tasks"]]}


# ---- finishing


def check_stored(task: Row) -> None:
    """A node that has joined the cluster may still be copying the history."""
    if task["only_in_history"]:
        store.wait_until(lambda: "steps" in store.hillock("task", "show", task["id"], "-o", "json", vnet=NAMESPACE, want=None).stdout,
                         f"the steps of {task['order']} in the history")
    if found := list(store.differences(task["stored"], stored(task), task["order"])):
        raise SystemExit("\n".join(["not as it was stored:", *found]))


def outcome(task: Row) -> Row:
    done = store.hillock("task", "wait", task["id"], "-o", "json", vnet=NAMESPACE, want=None)
    return json.loads(done.stdout or "{}")


def faults(task: Row, ended: Row, before: list[str], after: list[str]) -> Iterator[str]:
    """`before` and `after` are the task's lines in the workers' records. A step that was not stored yet may have run twice."""
    lines = {line.split()[2]: line for line in before}
    yield from (f"the stored step {line.split()[2]} has run again" for line in after if line.split()[2] in lines)

    names = sorted(line.split()[2] for line in {*before, *after})
    if names != sorted(task["steps"]):
        yield f"it has run the steps {names}, and not {sorted(task['steps'])}"
    if ended.get("state") != task["state"]:
        yield f"it has not ended as {task['state']}: {ended}"

    if ended.get("state") == "done" and not task["only_in_history"]:
        lines = {line.split()[2]: line for line in after} | lines
        key_of_first_step = lines["charge"].split()[3]
        last_runs = [lines.get(name, "") for name in dict.fromkeys(task["steps"])]  # an operator may have repeated a step
        want = ";".join([*last_runs, key_of_first_step])
        if json.loads(ended["result"]) != want:
            yield f"its result is {ended['result']}, and not {want!r}"


def finish(expected: Row, out: pathlib.Path) -> None:
    tasks = expected["tasks"]
    for task in tasks:
        check_stored(task)
    for task in tasks:
        for action in task["upgraded"]:
            act(task, action)
    for queue in sorted({task["type"] for task in tasks}):
        hillock("queue", "resume", queue)

    with workers("current", out / "record"):
        outcomes = [task["stored"] if task["only_in_history"] else outcome(task) for task in tasks]
        record, found = (out / "record").read_text().splitlines(), []
        for task, ended in zip(tasks, outcomes):
            before, after = ([line for line in lines if line.split()[1] == task["order"]] for lines in (expected["record"], record))
            found += [f"{task['order']}: {fault}" for fault in faults(task, ended, before, after)]
        if found:
            raise SystemExit("\n".join([*found[:20], f"{len(found)} faults in tasks with steps"]))

    print(f"{len(tasks)} tasks with steps ended in {', '.join(commands())}, and none of {len(expected['record'])} stored steps ran again")


if __name__ == "__main__":
    path = pathlib.Path(sys.argv[2])
    if sys.argv[1] == "make":
        make(path, sys.argv[3], int(sys.argv[4]))
    elif sys.argv[1] == "look":
        json.dump(look(path), sys.stdout, indent=1, sort_keys=True)
    else:
        finish(json.loads(path.read_text()), pathlib.Path(sys.argv[3]))
