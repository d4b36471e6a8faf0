"""Draws programs in the notation of README.md. Each has one or more orders: a charge, and then a shipment or else a refund.

The steps of order 3 are named charge3, ship3 and refund3. A program that does not mark its compensation keeps to the patterns that lose
no refund silently: it raises every error again, its compensation only runs functions, and no branch waits behind a semaphore.
There is no `until`, because each interpreter stores the time in its own format."""

import dataclasses
import itertools
import random

TOPICS = ("go", "other")
NO_STEPS: frozenset[str] = frozenset()


@dataclasses.dataclass
class Program:
    is_marked: bool
    text: str = ""
    forward: dict[str, frozenset[str]] = dataclasses.field(default_factory=dict)  # each forward step, with the steps that precede it
    flaky: set[str] = dataclasses.field(default_factory=set)
    may_fail: bool = False


@dataclasses.dataclass
class Branch:
    """The words of one sequence of steps."""

    before: frozenset[str] = NO_STEPS  # the steps that precede the next one, if they run at all
    is_parallel: bool = False
    words: list[str] = dataclasses.field(default_factory=list)


class Author:
    def __init__(self, draw: random.Random, has_branches: bool, slow_step: str) -> None:
        self.draw, self.has_branches, self.slow_step = draw, has_branches, slow_step
        self.program = Program(is_marked=draw.random() < 0.55)
        self.rounds = draw.choice((1, 1, 1, 2, 4))
        self.numbers = itertools.count(1)
        self.cancels_itself = draw.random() < 0.3

    def name(self, stem: str) -> str:
        return f"{stem}{next(self.numbers)}"

    def step(self, branch: Branch, word: str, name: str, *arguments: str, is_forward: bool = True) -> None:
        has_sign = word in ("run", "fail", "flaky") and self.cancels_itself and self.draw.random() < 0.25
        has_sign |= name.rstrip("0123456789") == self.slow_step
        branch.words += [word, name + "!" * has_sign, *arguments]
        if is_forward:
            self.program.forward[name] = branch.before
        if word == "flaky":
            self.program.flaky.add(name)
        self.program.may_fail |= word in ("fail", "once") or name.startswith("bad")
        branch.before |= {name}

    def child(self, branch: Branch) -> str:
        name = self.name(self.draw.choice(("kid", "kid", "kid", "bad")))
        self.step(branch, "submit", name)
        return name

    def message(self, branch: Branch, word: str) -> None:
        """A note puts the message into the effects, which outlast the round. In a branch, it could show another branch's message."""
        if word == "race":
            name, child = self.name("race"), self.child(branch) if self.draw.random() < 0.5 else "-"
            self.step(branch, word, name, ",".join(TOPICS), child, self.draw.choice(("forever", "forever", "0")))
        else:
            name = self.name(f"{self.draw.choice(TOPICS)}#")
            self.step(branch, word, name)
        if not branch.is_parallel:
            self.step(branch, "note", f"got-{name.replace('#', '-')}")

    def branches(self, branch: Branch, depth: int) -> None:
        word = self.draw.choice(("all", "pair")) if self.program.is_marked else "all"
        has_orders = self.draw.random() < 0.5
        parts = [Branch(branch.before, is_parallel=True) for _ in range(self.draw.randint(2, 3))]
        for part in parts:
            (self.order if has_orders else self.work)(part, depth + 1)

        branch.words += [word, "(", " | ".join(" ".join(part.words) for part in parts), ")"]
        branch.before = branch.before.union(*(part.before for part in parts))

    def work(self, branch: Branch, depth: int) -> None:
        """A few forward steps."""
        weights = {"run": 6, "flaky": 1, "fail": 1, "once": 1, "wait": 2, "any": 1}
        if self.rounds == 1 or not branch.is_parallel:
            weights |= {"receive": 3, "poll": 1, "race": 2}
        if self.has_branches and depth == 0:
            weights["branches"] = 5
        if self.program.is_marked:
            weights |= {"sleep": 0.3, "optional": 2 * (depth == 0)}

        for word in self.draw.choices(list(weights), list(weights.values()), k=self.draw.randint(1, 3 - depth)):
            if word in ("receive", "poll", "race"):
                self.message(branch, word)
            elif word in ("wait", "any"):
                children = [self.child(branch) for _ in range(self.draw.randint(1, 2))]
                self.step(branch, word, self.name(word), ",".join(children))
            elif word == "branches":
                self.branches(branch, depth)
            elif word == "optional":  # the program goes on after an error, even after a cancellation
                branch.words += ["try", "("]
                self.work(branch, depth + 1)
                branch.words += [")", "catch", "(", ")"]
            else:
                self.step(branch, word, self.name(word))

    def compensation(self, branch: Branch, number: int) -> None:
        if self.draw.random() < 0.5:
            self.step(branch, "run", self.name("release"), is_forward=False)

        refund = f"refund{number}"
        may_submit = self.program.is_marked and self.rounds == 1
        word = self.draw.choice(("run", "run", "flaky", "submit" if may_submit else "run"))
        self.step(branch, word, refund, is_forward=False)
        if word == "submit":
            self.step(branch, "wait", self.name("refunded"), refund, is_forward=False)

    def order(self, branch: Branch, depth: int) -> None:
        number = next(self.numbers)
        self.step(branch, "run", f"charge{number}")
        branch.words += ["try", "("]
        if self.slow_step != "ship":
            self.work(branch, depth)
        self.step(branch, "run", f"ship{number}")

        branch.words += [")", "catch", "(", *["undo", "("] * self.program.is_marked]
        self.compensation(branch, number)
        branch.words += [*[")"] * self.program.is_marked, "throw", ")"]

    def write(self) -> Program:
        body = Branch()
        for _ in range(self.draw.randint(1, 2)):
            self.order(body, 0)

        if self.rounds > 1:
            body.words = ["rounds", str(self.rounds), "(", *body.words, ")"]
        elif self.draw.random() < 0.5:
            self.message(body, "poll")
            self.step(body, "close", "inbox", is_forward=False)
            self.step(body, "flaky", self.name("linger"))  # senders meet the closed inbox meanwhile

        self.program.text = " ".join(["mark"] * self.program.is_marked + body.words)
        return self.program


def draw_program(draw: random.Random, has_branches: bool, slow_step: str = "") -> Program:
    """With a `slow_step`, "charge" or "ship", the program soon spends 200 ms in that step, after its effect."""
    while True:
        program = Author(draw, has_branches, slow_step).write()
        words = program.text.split()
        fits_c_interpreter = len(words) < 120 and len(program.text) < 1000 and words.count("submit") < 8
        if has_branches or fits_c_interpreter:
            return program
