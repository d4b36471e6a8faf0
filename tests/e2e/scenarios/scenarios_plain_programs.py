"""The programs of docs/start/c-essentials.md, with payloads of any size, after silence and across a restart of the broker."""

import os
import pathlib
import signal
import time

import manual_page
from broker import Broker, Process, contains, equal, main, wait_until
from c_programs import Dialogue, compile_program

SIZES = 0, 1100 << 10, 50 << 20
DEFAULTS = {"heartbeat": "5s", "session_grace": "30s", "queue_retention": "0s"}  # the tests' usual settings would help these programs
TYPES = "doc.Count", "doc.Upper", "doc.Poster"
FORGETFUL = """
#include <hillock.h>

static void on_task(struct hlk *client, struct hlk_task *task, void *ctx) {}
static void on_call(struct hlk *client, struct hlk_call *call, void *ctx) {}

int main(void)
{
    struct hlk *client;
    return hlk_connect(NULL, HLK_FOREVER, &client, NULL) ||
           hlk_serve(client, &(struct hlk_serve_options){ .type = "a.Call", .call = on_call }, NULL) ||
           hlk_serve(client, &(struct hlk_serve_options){ .type = "a.Refused", .params = "gpu=", .task = on_task }, NULL) ||
           hlk_worker_run(client, &(struct hlk_serve_options){ .type = "a.Task", .task = on_task }, 0);
}
"""


def page_programs(scratch: pathlib.Path, *names: str) -> list[pathlib.Path]:
    page = manual_page.parse((manual_page.ROOT / "docs/start/c-essentials.md").read_text())
    sources = {step.name: step.text for step in page.steps if isinstance(step, manual_page.File)}
    return [compile_program(scratch, name, sources[f"{name}.c"]) for name in names]


def start(program: pathlib.Path, broker: Broker) -> Process:
    return Process([program], env=os.environ | {"HILLOCK_URL": broker.url})


def document(size: int, word: bytes) -> bytes:
    """Each round has its own word, so that the broker does not have the blob already."""
    return ((word + b" ") * (size // (len(word) + 1) + 1))[:size]


def check_answer(producer: Dialogue, kind: str, text: bytes) -> None:
    words = text.count(b" ") + (text[-1:] not in (b"", b" "))
    want = {"doc.Count": b"%d" % words, "doc.Upper": text.upper(), "doc.Poster": text.upper() + b"(%d bytes)" % len(text)}[kind]
    got = producer.answer()
    assert got == b"done: " + want, f"{kind} of {len(text)} bytes has given {len(got)} bytes: {got[:200]!r}"


def check_sizes(producers: dict[str, Dialogue], sizes: tuple[int, ...], word: bytes) -> None:
    for size in sizes:
        text = document(size, word)
        for kind, producer in producers.items():
            producer.say(text)
            check_answer(producer, kind, text)


def restart(broker: Broker, how: int) -> Broker:
    broker.end(how)
    return Broker(broker.data, port=broker.port, **DEFAULTS)


def the_programs_of_the_page_are_right(scratch: pathlib.Path) -> None:
    worker_path, poster_path, producer_path = page_programs(scratch, "worker", "poster", "producer")
    broker = Broker(scratch / "data", **DEFAULTS)
    worker, poster = start(worker_path, broker), start(poster_path, broker)
    producers = {kind: Dialogue([producer_path, kind], broker.url) for kind in TYPES}
    check_sizes(producers, SIZES, b"first")

    time.sleep(60)  # the silence is what is tested
    check_sizes(producers, SIZES[::-1], b"later")

    broker = restart(broker, signal.SIGTERM)
    check_sizes(producers, SIZES[:2], b"stopped")

    # A crash while one handler waits for the other worker, and the producer for that handler.
    for size in SIZES:
        text = document(size, b"crashed")
        broker.run("queue", "pause", "doc.Upper")
        producers["doc.Poster"].say(text)
        wait_until(lambda now=broker: now.ask("queue", "show", "doc.Upper")["ready"] == 1, "the child task", 200, 0.2)
        broker = restart(broker, signal.SIGKILL)
        broker.run("queue", "resume", "doc.Upper")
        check_answer(producers["doc.Poster"], "doc.Poster", text)

    for kind, producer in producers.items():
        equal((producer.finish(), producer.text), (0, ""), f"the end of the producer of {kind}")
    equal((worker.end(signal.SIGTERM), worker.text), (0, ""), "the end of the worker")
    equal((poster.end(signal.SIGTERM), poster.text), (-signal.SIGTERM, ""), "the end of the worker that waits")


def a_worker_warns_of_what_its_program_has_forgotten(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    worker = start(compile_program(scratch, "forgetful", FORGETFUL), broker)
    worker.wait_for("the broker has refused a registration")

    task = broker.ask("submit", "a.Task")["id"]
    contains(worker.wait_for(f"a.Task has returned without settling task {task}.*\n")[0], "hlk_complete")

    broker.run("call", "a.Call", "--deadline", "1s", status=None)
    contains(worker.wait_for("a.Call has returned without answering.*\n")[0], "hlk_answer")


if __name__ == "__main__":
    main([the_programs_of_the_page_are_right, a_worker_warns_of_what_its_program_has_forgotten])
