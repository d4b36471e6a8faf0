"""Lists the asyncio tasks of a job. That is slow in a large worker, so one listing of a loop serves all jobs that have asked for it."""

from __future__ import annotations

import asyncio
import contextvars
import weakref

from .._job import Job
from .._loop import Loop, resolve
from .._loops._clock import monotonic
from .._tracking._tasks import Task, variables_of
from .._waits import RUNNING

PAUSE_FACTOR = 4  # the pause after a listing is that many times as long as the listing
PAUSE_MAX = 0.2  # seconds


class Census:
    """Of one loop, on which all its methods run."""

    def __init__(self) -> None:
        self.questions: weakref.WeakKeyDictionary[asyncio.Future[list[Task]], int] = weakref.WeakKeyDictionary()  # the id of each job
        self.is_scheduled = False
        self.next_at = 0.0

    def ask(self, loop: Loop, job: Job) -> asyncio.Future[list[Task]]:
        answer: asyncio.Future[list[Task]] = loop.create_future()
        self.questions[answer] = id(job)
        if not self.is_scheduled:
            self.is_scheduled = True
            pause = self.next_at - monotonic()
            if pause < 0.001:  # the resolution of a loop's timers
                loop.call_soon(self.answer, context=contextvars.Context())
            else:
                loop.call_later(pause, self.answer, context=contextvars.Context())
        return answer

    def answer(self) -> None:
        began = monotonic()
        questions = dict(self.questions)
        self.questions.clear()
        self.is_scheduled = False

        tasks: dict[int, list[Task]] = {job: [] for job in questions.values()}
        for task in asyncio.all_tasks():
            variables = variables_of(task)
            owner = None if variables is None else variables.get(RUNNING)
            if id(owner) in tasks:
                tasks[id(owner)].append(task)

        for answer, job in questions.items():
            resolve(answer, tasks[job])
        self.next_at = monotonic() + min(PAUSE_FACTOR * (monotonic() - began), PAUSE_MAX)


_censuses: weakref.WeakKeyDictionary[Loop, Census] = weakref.WeakKeyDictionary()


async def tasks_of(job: Job) -> list[Task]:
    """Those on the running loop that have the job's context variables. It returns in a later turn of the loop."""
    loop = asyncio.get_running_loop()
    return await _censuses.setdefault(loop, Census()).ask(loop, job)
