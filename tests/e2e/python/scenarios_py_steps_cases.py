"""Runs the shared cases of tests/steps/cases.txt on mock://. tests/steps/run.py runs them against a broker.

Usage: run.py scenarios_py_steps_cases BUILD_DIR [TEST...]"""

import asyncio
import importlib
import os
import pathlib
import sys
from unittest import mock

from broker import WAIT_S, equal, main, wait_until
from package import ROOT, hillock, raises
from step_support import logged

sys.path.append(str(ROOT / "tests/steps"))
from case_file import Case, deploy, ran, read_cases, warned  # noqa: E402
from python_interpreter import TEXT, register  # noqa: E402

BROKERS = importlib.import_module("hillock._mock._broker").BROKERS
entries = importlib.import_module("hillock._steps._entries")
URL = "mock://"


class Children:
    """Serves spec.Child, and holds each child until an action ends it."""

    def __init__(self, app: "hillock.App") -> None:
        self.held: dict[int, asyncio.Future[str]] = {}
        self.function = app.register(self.serve, name="Child", codec=TEXT, concurrency=100)

    async def serve(self, name: str, ctx: hillock.Context) -> str:
        if name not in ("ok", "bad"):
            self.held[ctx.task] = asyncio.get_running_loop().create_future()
            try:
                action = await self.held[ctx.task]
            finally:
                del self.held[ctx.task]
        if name == "bad" or (name != "ok" and action == "break"):
            raise hillock.Permanent("broken")
        return name

    def end(self, child: int, action: str) -> None:
        self.held[child].get_loop().call_soon_threadsafe(self.held[child].set_result, action)
        wait_until(self.function.task(child).ready, f"the end of child {child}")


class Play:
    """One case as one task."""

    def __init__(self, case: Case, task: "hillock.Task", client: "hillock.blocking.Client", children: Children) -> None:
        self.case, self.task, self.client, self.children = case, task, client, children
        self.stored = BROKERS[""].tasks[task.id]
        self.journal = BROKERS[""].journals.of(self.stored)
        for words in case.journal:
            self.write(*words)
        for words in case.before:
            self.act(*words)

    def write(self, kind: str, name: str = "", state: str = "") -> None:
        self.journal.begun, self.journal.first_reader = True, -1  # an earlier worker, which has not suspended the task
        if kind == "cancel":
            return self.act("cancel")
        value = name.encode() if kind == "Receive" else {"Done": b"null", "Failed": b"it has failed"}.get(state, b"")
        is_open_wait = state == "Scheduled" and kind != "Run"
        has_run = state != "Scheduled" and kind == "Run"
        self.journal.entries.append(entries.Entry(kind, name, state, entries.NO_DEADLINE * is_open_wait, value,
                                                  code=hillock.Permanent.code * (state == "Failed"), attempt=has_run))

    def child(self, name: str) -> int:
        return next(child.id for child in reversed(self.stored.children) if child.payload == TEXT.encode(name))

    def act(self, action: str, name: str = "", text: str = "") -> None:
        if action == "send":
            self.task.send(name, text)
        elif action == "refused-send":
            with raises("WRONG_STATE"):
                self.task.send(name, text)
        elif action in ("cancel", "cancel-tree"):
            self.client.request("task cancel", tasks=[self.task], tree=action == "cancel-tree")
        elif action in ("retry", "force", "reset"):
            self.client.request("task retry", tasks=[self.task], from_step=name, force=action != "retry")
        elif action == "pass":
            self.client.request("task retry", tasks=[self.task], pass_step=name)
        elif action in ("deploy", "rollback"):
            deploy(pathlib.Path(os.environ["SPEC_EFFECTS"]), self.task.id)
        elif action in ("finish", "break"):
            self.children.end(self.child(name), action)
        elif action == "revive":
            self.client.request("task retry", tasks=[self.child(name)])
        else:
            assert action == "correct", action
            self.client.rerun(self.child(name), TEXT.encode(text))

    async def is_at_rest(self, _: object) -> bool:
        """It runs on the mock's own loop, so nothing changes meanwhile."""
        children_rest = all(child.outcome or (child.id in self.children.held and not child.cancelling) for child in self.stored.children)
        return children_rest and bool(self.stored.outcome or self.journal.lines is not None)

    def play(self) -> None:
        for words in [*self.case.then, []]:
            wait_until(lambda: self.task.function._shared.wait(self.is_at_rest), f"{self.case.text}: the task is at rest")
            if words:
                self.act(*words)

    def outcome(self, effects: pathlib.Path, log: list[str]) -> dict[str, str]:
        own = [effect for task, effect in map(str.split, effects.read_text().splitlines()) if task == str(self.task.id)]
        return {"ran": ran(own), "end": self.task.state, "unread": str(self.journal.unread), "warned": warned("\n".join(log), self.task.id),
                "result": self.task.result(WAIT_S) if self.task.state == "done" else "",
                "children": str(sum(child.known_as == child.id for child in self.stored.children))}


# The patience doubles with each try, so with all of them every rollback would take two thirds of this test's wait for it.
@mock.patch("hillock._steps._hand_back.MOCK_TRIES", 2)
def run_cases(scratch: pathlib.Path, style: str, impossible: set[str]) -> None:
    (effects := scratch / "effects").touch()
    app = hillock.App("spec", URL, grace=0)
    run, children = register(app, URL, style), Children(app)
    try:
        with mock.patch.dict(os.environ, SPEC_EFFECTS=str(effects)), hillock.blocking.Client(URL) as client:
            cases = [case for case in read_cases() if impossible.isdisjoint(case.program.split())]
            plays = [Play(case, run.submit(case.program), client, children) for case in cases]
            with logged() as log, app:
                for play in plays:
                    play.play()
                    got = play.outcome(effects, log)
                    expected = {key: want for key, want in play.case.expected.items() if key != "reason"}  # mock:// keeps no causes
                    equal({key: got[key] for key in expected}, expected, play.case.text)
    finally:
        hillock.close()


def the_shared_cases_pass_in_coroutines(scratch: pathlib.Path) -> None:
    run_cases(scratch, "async", set())


def the_shared_cases_pass_in_threads(scratch: pathlib.Path) -> None:
    run_cases(scratch, "threads", {"hang"})


main([the_shared_cases_pass_in_coroutines, the_shared_cases_pass_in_threads])
