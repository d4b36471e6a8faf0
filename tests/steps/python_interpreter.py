"""Runs the programs of cases.txt with the Python library. README.md explains the words.

Each word is written once, as a coroutine. In the style "threads" no await ever yields, so such a coroutine runs without a loop."""

import asyncio
import concurrent.futures
import contextvars
import dataclasses
import inspect
import os
import pathlib
import threading
import time
from collections.abc import Coroutine, Iterator
from typing import Any

import hillock

WITH_BLOCK = ("try", "catch", "all", "pair", "lock", "undo", "finish", "rounds", "old", "new", "patched")
ARGUMENTS = {**dict.fromkeys((*WITH_BLOCK, "mark", "strict", "throw", "bug"), 0), "wait": 2, "any": 2, "race": 4, "rounds": 1, "patched": 1}
RUNS = ("run", "fail", "once", "flaky", "hang", "note")
SIGN_S, RETRY_S = 0.2, 1.1
TICK_S = 0.01
CAUGHT: contextvars.ContextVar[hillock.Error] = contextvars.ContextVar("caught")  # what `throw` raises


@dataclasses.dataclass
class Word:
    verb: str
    arguments: list[str]
    branches: list[list["Word"]]  # of its block. The second one of `try` is the block of its `catch`


def parse(tokens: Iterator[str]) -> list[list[Word]]:
    """Reads up to the closing parenthesis, or to the end."""
    branches: list[list[Word]] = [[]]
    while (verb := next(tokens, ")")) != ")":
        if verb == "|":
            branches.append([])
            continue

        arguments = [next(tokens) for _ in range(ARGUMENTS.get(verb, 1))]
        block = parse(tokens) if verb in WITH_BLOCK and next(tokens) == "(" else []
        if verb == "catch":
            branches[-1][-1].branches += block
        else:
            branches[-1].append(Word(verb, arguments, block))
    return branches


def without_loop(work: Coroutine[Any, Any, Any]) -> Any:
    try:
        work.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a coroutine of the style threads has yielded")


async def settled(out: Any) -> Any:
    return await out if inspect.isawaitable(out) else out


def listed(text: str) -> list[str]:
    return [] if text == "-" else text.split(",")


class Interpreter:
    """For one delivery."""

    def __init__(self, ctx: hillock.Context, url: str, in_threads: bool) -> None:
        self.ctx, self.in_threads = ctx, in_threads
        self.own_task = hillock.find("spec", "Run", url=url).task(ctx.task)
        self.child = hillock.find("spec", "Child", url=url, codec=TEXT)
        self.children: dict[str, hillock.Child[str]] = {}
        self.seen: list[str] = []
        self.lock: Any = threading.Lock() if in_threads else asyncio.Lock()

    async def interpret(self, program: str) -> str:
        await self.block(self.ctx.step, parse(iter(program.split()))[0])
        return " ".join(self.seen)

    # ---- the functions of steps

    def effects(self) -> list[str]:
        lines = pathlib.Path(os.environ["SPEC_EFFECTS"]).read_text().splitlines()
        return [line.partition(" ")[2] for line in lines if line.startswith(f"{self.ctx.task} ")]

    def record(self, effect: str) -> None:
        with open(os.environ["SPEC_EFFECTS"], "a") as file:
            file.write(f"{self.ctx.task} {effect}\n")

    async def rest(self, seconds: float) -> None:
        """In short sleeps, because a stall of the process would use up a long one before the other branches have gone ahead."""
        for _ in range(round(seconds / TICK_S)):
            await settled((time.sleep if self.in_threads else asyncio.sleep)(TICK_S))

    async def work(self, verb: str, signed: str) -> None:
        name = signed.rstrip("!~")
        generation = self.ctx.step.key(name).split("-")[1].partition(".")[2]
        effect = name + (f".{generation}" if generation else "") + (f"={self.seen[-1]}" if verb == "note" else "")
        is_first = effect not in self.effects()
        self.record(effect)

        if "!" in signed and is_first:
            await self.rest(SIGN_S)
            await settled(self.own_task.cancel() if self.in_threads else self.own_task.acancel())
            self.record("!")
        while "~" in signed and "!" not in self.effects():
            await self.rest(TICK_S)
        await self.rest(SIGN_S * signed.count("~"))

        if verb == "hang":
            await asyncio.Event().wait()
        if verb == "fail" or (verb == "once" and is_first):
            raise hillock.Permanent("it has failed")
        if verb == "flaky" and is_first:
            raise OSError("try again")

    # ---- words

    async def block(self, step: hillock.Steps, words: list[Word]) -> None:
        for word in words:
            if word.verb in WITH_BLOCK:
                await self.compound(step, word)
            elif word.verb == "throw":
                raise CAUGHT.get()
            elif word.verb == "bug":
                raise hillock.Permanent("a bug")
            elif word.verb == "strict":
                step.strict()
            elif word.verb == "mark":
                step.compensation()
            elif (observation := await self.simple(step, word.verb, *word.arguments)) is not None:
                self.seen.append(observation)

    async def simple(self, step: hillock.Steps, verb: str, name: str, *more: str) -> str | None:
        if verb in RUNS:
            finish = without_loop if self.in_threads else lambda work: work
            options: dict[str, Any] = {"timeout": 0.1, "max_attempts": 1} if verb == "hang" else {"backoff": RETRY_S}
            await settled(step.run(name.rstrip("!~"), lambda: finish(self.work(verb, name)), **options))
        elif verb == "sleep":
            await settled(step.sleep(name, 3600))
        elif verb == "until":
            deadline = await settled(step.run(f"{name}-time", lambda: time.time() + RETRY_S))
            await settled(step.sleep(name, deadline - time.time()))
        elif verb == "submit":
            self.children[name] = await settled(step.submit(name, self.child, name))
        else:
            return await self.observe(step, verb, name, *more)
        return None

    async def observe(self, step: hillock.Steps, verb: str, name: str, *more: str) -> str:
        names = {child: name for name, child in self.children.items()}
        if verb in ("receive", "poll"):
            return await settled(step.receive(name, topic=name.partition("#")[0], timeout=0 if verb == "poll" else None)) or "none"
        if verb == "close":
            return "closed" if await settled(step.close_inbox(name)) else "open"
        if verb == "wait":
            return ",".join(await settled(step.wait(name, [self.children[one] for one in listed(more[0])])))
        if verb == "any":
            return names[await settled(step.wait_any(name, [self.children[one] for one in listed(more[0])]))]

        assert verb == "race", verb
        children = [self.children[one] for one in listed(more[1])]
        if not (winner := await settled(step.race(name, listed(more[0]), children, None if more[2] == "forever" else 0))):
            return "timeout"
        return f"child:{names[winner.child]}" if winner.child else f"{winner.topic}:{winner.value}"

    async def compound(self, step: hillock.Steps, word: Word) -> None:
        if word.verb == "try":
            await self.attempt(step, *word.branches)
        elif word.verb in ("old", "new"):
            if self.effects().count("deployed") % 2 == (word.verb == "new"):
                await self.block(step, word.branches[0])
        elif word.verb == "patched":
            await self.block(step, word.branches[0 if await settled(step.patched(word.arguments[0])) else 1])
        elif word.verb == "lock":
            await settled(self.lock.acquire())
            try:
                await self.block(step, word.branches[0])
            finally:
                self.lock.release()
        elif word.verb == "undo":
            await self.block(step.compensation(), word.branches[0])
        elif word.verb == "finish":
            await self.block(step.uncancellable(), word.branches[0])
        elif word.verb == "rounds":
            number = await settled(step.carried(1))
            await self.block(step, word.branches[0])
            if number < int(word.arguments[0]):
                await settled(step.continue_as_new(number + 1))
        else:
            places = 2 if word.verb == "pair" else len(word.branches)
            for end in await (self.threads if self.in_threads else self.tasks)(step, word.branches, places):
                if end is not None:
                    raise end

    async def attempt(self, step: hillock.Steps, body: list[Word], handling: list[Word]) -> None:
        """The second block runs outside of `except`, where Python would spare its steps and differ from the other libraries."""
        try:
            return await self.block(step, body)
        except hillock.Error as error:
            outer = CAUGHT.set(error)

        self.seen.append("caught")
        try:
            await self.block(step, handling)
        finally:
            CAUGHT.reset(outer)

    async def tasks(self, step: hillock.Steps, branches: list[list[Word]], places: int) -> list[BaseException | None]:
        semaphore = asyncio.Semaphore(places)

        async def branch(words: list[Word]) -> None:
            async with semaphore:
                await self.block(step, words)
        return await asyncio.gather(*map(branch, branches), return_exceptions=True)

    async def threads(self, step: hillock.Steps, branches: list[list[Word]], places: int) -> list[BaseException | None]:
        semaphore = threading.Semaphore(places)

        def branch(step: hillock.Steps, words: list[Word]) -> None:
            with semaphore:
                without_loop(self.block(step, words))
        with concurrent.futures.ThreadPoolExecutor(len(branches)) as pool:
            return [future.exception() for future in [pool.submit(branch, step, words) for words in branches]]


class Text:
    """The payload is one JSON string."""
    name, single = "text", True

    def encode(self, value: Any) -> bytes:
        return hillock.JSON.encode(value)

    def decode(self, data: bytes, hint: Any) -> Any:
        return hillock.JSON.decode(data, hint)


TEXT = Text()


def register(app: hillock.App, url: str, style: str) -> "hillock.Function[..., str, Any]":
    """Adds spec.Run to the app."""
    async def awaited(program: str, ctx: hillock.Context) -> str:
        return await Interpreter(ctx, url, False).interpret(program)

    def plain(program: str, ctx: hillock.Context) -> str:
        return str(without_loop(Interpreter(ctx, url, True).interpret(program)))
    return app.register({"async": awaited, "threads": plain}[style], name="Run", codec=TEXT, concurrency=100)
