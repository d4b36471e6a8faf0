"""What the programs in Python share: payloads, orders and the journal. README.md has the contract."""

import os
import time

HEAD_BYTES, BRANCH_SLEEP_S = 40, 1.5
NAME = os.environ["PROGRAM_NAME"]
journal = os.open("journal", os.O_WRONLY | os.O_APPEND)


def note(event: str, *words: object) -> None:
    os.write(journal, f"{time.time()} {NAME} {event} {' '.join(map(str, words))}\n".encode())


class Job:
    """A task as its handler sees it."""

    def __init__(self, payload: bytes) -> None:
        self.head = bytes(payload[:HEAD_BYTES])
        self.number, self.kind, ms, size, result = self.head.decode().split()[:5]
        self.seconds, self.is_whole, self.result_size = int(ms) / 1000, int(size) == len(payload), int(result)

    def fails(self, attempt: int) -> bool:
        if failing := self.kind == "retry" and attempt == 1:
            note("began", self.number, "failure")
        return failing

    def finish(self) -> bytes:
        note("done", self.number, self.kind)
        return self.head.ljust(self.result_size, b"x") if self.result_size else b""


class Submission:
    """The words of an order after `submit`."""

    def __init__(self, words: list[str]) -> None:
        self.type, self.rest = words[0], " ".join(words[3:])
        self.numbers = range(int(words[1]), int(words[1]) + int(words[2]))
        self.size, self.result_size = int(words[5]), int(words[6])

    def payload(self, number: int) -> bytes:
        return f"{number} {self.rest} ".encode().ljust(self.size, b"x")
