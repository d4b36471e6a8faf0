"""The bank of the ledger of transfers: the other side of every step, and the only witness of where the money is.

A connection carries one request, `OPERATION ORDER KEY...`, and the answer `ok` or `declined`. A debit, a credit or a `pay-NAME` moves money
once for each key. A refund or a recall voids the keys that it names. Other operations only succeed or fail. A worker can name
its release as `ORDER@RELEASE`.

As with a real provider, a repeated key gets its first answer even after a void, and a key that was voided before its use is declined."""

import collections
import contextlib
import dataclasses
import socketserver
import threading
import time

VOIDS = ("refund", "recall")
DELAY_S = 1.2  # longer than the timeouts of the workers

# What can happen to a request.
DECLINED = "declined"  # no effect, and a permanent error
BUSY = "busy"  # no effect, and no answer
LOST = "lost"  # the effect, but no answer
SLOW = "slow"  # the effect at once, and the answer after a delay
LATE = "late"  # both after a delay, so a void can overtake it

Mishaps = dict[str, list[str]]  # for each operation, what happens to its next requests


@dataclasses.dataclass
class Account:
    """What the bank knows of one order."""
    mishaps: Mishaps
    held: str = ""  # requests of this operation wait until `released` is set
    puts_off_refunds: bool = False  # each one is BUSY
    moved: dict[str, str] = dataclasses.field(default_factory=dict)  # the operation of each key that has moved money
    voided: set[str] = dataclasses.field(default_factory=set)
    requests: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)
    callers: list[str] = dataclasses.field(default_factory=list)  # the release of each request
    released: threading.Event = dataclasses.field(default_factory=threading.Event)
    history: list[str] = dataclasses.field(default_factory=list)

    def standing(self, operation: str) -> int:
        return sum(moved == operation and key not in self.voided for key, moved in self.moved.copy().items())

    def is_refunded(self) -> bool:
        return any(moved == "debit" and key in self.voided for key, moved in self.moved.copy().items())

    def note(self, text: str) -> None:
        self.history.append(f"{time.monotonic() % 1000:7.3f} {text}")

    def apply(self, operation: str, keys: list[str]) -> str:
        if operation in VOIDS:
            self.voided.update(keys)
        elif operation in ("debit", "credit") or operation.startswith("pay-"):
            if keys[0] in self.voided and keys[0] not in self.moved:
                return DECLINED
            self.moved[keys[0]] = operation
        return "ok"


class Bank(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 256

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Teller)
        self.port = self.server_address[1]
        self.accounts: dict[str, Account] = {}
        self.lock = threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def answer(self, operation: str, order: str, *keys: str) -> str:
        order, _, caller = order.partition("@")
        account = self.accounts[order]
        with self.lock:
            mishap = account.mishaps[operation].pop(0) if account.mishaps.get(operation) else ""
            if operation == "refund" and account.puts_off_refunds:
                mishap = BUSY
            account.note(f"{operation} {' '.join(key.partition('-')[2] for key in keys)} {mishap} {caller}")
            account.callers.append(caller)
            account.requests[operation] += 1

        if operation == account.held:
            account.released.wait()
        if mishap == DECLINED:
            return DECLINED
        if mishap == BUSY:
            return ""
        if mishap == LATE:
            time.sleep(DELAY_S)

        with self.lock:
            answer = account.apply(operation, list(keys))

        if mishap == SLOW:
            time.sleep(DELAY_S)
        return "" if mishap == LOST else answer

    def heal(self) -> None:
        with self.lock:
            for account in self.accounts.values():
                account.mishaps = {}


class Teller(socketserver.StreamRequestHandler):
    server: Bank

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):  # the worker has given up, or was killed
            line = self.rfile.readline().decode()
            if line.endswith("\n") and (answer := self.server.answer(*line.split())):
                self.wfile.write(f"{answer}\n".encode())
