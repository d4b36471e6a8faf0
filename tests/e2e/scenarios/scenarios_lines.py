"""Input that comes slowly, from people's pipes and files: submit and publish with --lines, and what waits for a result.

Usage: run.py scenarios_lines BUILD_DIR [TEST...]"""

import contextlib
import hashlib
import json
import pathlib
import signal
import subprocess
import time
from collections.abc import Iterator

from broker import HILLOCK, WAIT_S, Broker, contains, equal, main, wait_until


class Pipe:
    """A hillock command whose standard input stays open; what it prints and says goes to files."""

    def __init__(self, broker: Broker, scratch: pathlib.Path, *args: str) -> None:
        self.out, self.said = scratch / "out", scratch / "said"
        with self.out.open("wb") as out, self.said.open("wb") as said:
            self.process = subprocess.Popen([str(HILLOCK), "--server", broker.url, *args], stdin=subprocess.PIPE, stdout=out, stderr=said)

    def write(self, data: bytes) -> None:
        assert self.process.stdin
        self.process.stdin.write(data)
        self.process.stdin.flush()

    def end(self, number: int = 0) -> int:
        """Closes its input, or sends a signal and leaves the input open. The exit status."""
        assert self.process.stdin
        if number:
            self.process.send_signal(number)
        else:
            self.process.stdin.close()
        return self.process.wait(WAIT_S)


@contextlib.contextmanager
def pipe(broker: Broker, scratch: pathlib.Path, *args: str) -> Iterator[Pipe]:
    command = Pipe(broker, scratch, *args)
    try:
        yield command
    finally:
        command.process.kill()
        command.process.wait(WAIT_S)


def ready(broker: Broker, queue: str) -> int:
    return broker.ask("queue", "show", queue)["ready"] if queue in [row["name"] for row in broker.ask("queue", "ls")] else 0


def payloads(broker: Broker, queue: str) -> list[str]:
    return [row.get("payload", "") for row in broker.ask("queue", "peek", queue, "-n", "1000")]


def a_line_is_sent_when_the_input_pauses(scratch: pathlib.Path) -> None:
    """Also after a pause in which a silent client would have been cut."""
    broker = Broker(scratch / "data", heartbeat="300ms")
    with pipe(broker, scratch, "submit", "t.Log", "-", "--lines") as log:
        log.write(b"one\n")
        wait_until(lambda: ready(broker, "t.Log") == 1, "the first line")
        time.sleep(2)
        log.write(b"two\nthr")
        wait_until(lambda: ready(broker, "t.Log") == 2, "the second")
        log.write(b"ee\n")
        wait_until(lambda: ready(broker, "t.Log") == 3, "the one that came in two parts")
        equal(log.end(), 0, "exit")
        equal(log.said.read_text(), "", "what it said")
    equal(payloads(broker, "t.Log"), ["one", "two", "three"], "payloads")


def events_reach_a_subscriber_while_the_input_is_open(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="300ms")
    (scratch / "reader").mkdir()
    with pipe(broker, scratch / "reader", "subscribe", "log.*") as reader, \
            pipe(broker, scratch, "publish", "log.v1.Line", "-", "--lines", "-o", "json") as log:
        wait_until(lambda: "subscribed" in reader.said.read_text(), "the subscription")
        log.write(b"one\n")
        wait_until(lambda: "one" in reader.out.read_text(), "the first event")
        time.sleep(2)
        log.write(b"two\n")
        wait_until(lambda: "two" in reader.out.read_text(), "the one after a pause")
        equal(log.end(), 0, "exit")
        summary = json.loads(log.out.read_text())
        equal((summary["events"], summary["refused"], summary["nobody"]), (2, 0, 0), "the summary")


def lines_outlive_a_restart_of_the_broker(scratch: pathlib.Path) -> None:
    """None is lost, none is there twice."""
    broker = Broker(scratch / "data")
    with pipe(broker, scratch, "submit", "t.Log", "-", "--lines", "-o", "json") as log:
        log.write(b"".join(b"%d\n" % i for i in range(100)))
        wait_until(lambda: ready(broker, "t.Log") > 0, "the first lines")
        broker.kill_group()
        log.write(b"".join(b"%d\n" % i for i in range(100, 200)))
        time.sleep(0.5)
        broker = Broker(scratch / "data", port=broker.port)
        log.write(b"".join(b"%d\n" % i for i in range(200, 300)))
        equal(log.end(), 0, "exit")
        summary = json.loads(log.out.read_text())
    equal((summary["tasks"], summary["confirmed"], summary["refused"]), (300, 300, 0), "the summary")
    equal(payloads(broker, "t.Log"), [str(i) for i in range(300)], "payloads")


def a_signal_ends_the_input_and_what_was_read_is_confirmed(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for number in (signal.SIGINT, signal.SIGTERM):
        queue = f"t.Log{number}"
        with pipe(broker, scratch, "submit", queue, "-", "--lines") as log:
            log.write(b"one\ntwo\nthr")
            wait_until(lambda: ready(broker, queue) == 2, "the whole lines")
            equal(log.end(number), 0, "exit")
            contains(log.said.read_text(), "stopped after line 2: 2 tasks are confirmed; the next line was incomplete")
        equal(payloads(broker, queue), ["one", "two"], "payloads")


def refused_lines_are_named_and_the_others_go_on(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.ask("queue", "create", "t.Short", "--length-max", "3")
    with pipe(broker, scratch, "submit", "t.Short", "-", "--lines") as log:
        log.write(b"1\n2\n3\n4\n5\n")
        wait_until(lambda: "lines 4 to 5" in log.said.read_text(), "the refusal, while the input is open")
        wait_until(lambda: payloads(broker, "t.Short") == ["1", "2", "3"], "the others: a refusal does not wait for their sync")
        broker.run("queue", "purge", "t.Short", "--yes")
        log.write(b"6\n")
        equal(log.end(), 3, "exit")
        contains(log.said.read_text(), "(QUEUE_FULL)")
        contains(log.said.read_text(), "2 of 6 lines were refused")
    equal(payloads(broker, "t.Short"), ["6"], "payloads")


def results_are_printed_as_they_come(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.worker("t.Upper", "tr a-z A-Z", "--prefetch", "8")
    for form in ("table", "json", "jsonl"):
        with pipe(broker, scratch, "submit", "t.Upper", "-", "--lines", "--wait", "-o", form) as log:
            for word in ("one", "two"):
                log.write(word.encode() + b"\n")
                wait_until(lambda: word.upper() in log.out.read_text(), f"{form}: the result of {word}")
            equal(log.end(), 0, "exit")
            text = log.out.read_text()
        if form != "table":
            rows = json.loads(text) if form == "json" else [json.loads(line) for line in text.splitlines()]
            equal([(row["line"], row["result"]) for row in rows], [(1, "ONE"), (2, "TWO")], form)


def a_reader_that_pauses_misses_no_result(scratch: pathlib.Path) -> None:
    """The pipe behind the command is full for longer than a silent client lives."""
    broker = Broker(scratch / "data", heartbeat="300ms")
    broker.worker("t.Long", "head -c 5000 /dev/zero | tr '\\0' x", "--concurrency", "2", "--prefetch", "64")
    (scratch / "lines").write_bytes(b"".join(b"%d\n" % i for i in range(60)))
    with subprocess.Popen([str(HILLOCK), "--server", broker.url, "submit", "t.Long", "--file", str(scratch / "lines"), "--lines", "--wait",
                           "-o", "jsonl"], stdout=subprocess.PIPE, stderr=subprocess.PIPE) as log:
        time.sleep(3)
        out, said = log.communicate(timeout=WAIT_S)
    rows = [json.loads(line) for line in out.splitlines()]
    equal(sorted((row["line"], row["state"], len(row["result"])) for row in rows), [(i, "done", 5000) for i in range(1, 61)], "results")
    equal((log.returncode, said), (0, b""), "exit, and what it said")


def who_waits_for_what_nobody_serves_is_told(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for args in (("--payload", "x"), ("-", "--lines")):
        with pipe(broker, scratch, "submit", "t.Nobody", *args, "--wait", "-o", "jsonl") as waiting:
            if "-" in args:
                waiting.write(b"x\n")
            wait_until(lambda: "no worker serves t.Nobody yet" in waiting.said.read_text(), "the word about it")
            worker = broker.worker("t.Nobody", "cat", "--count", "1")
            equal(waiting.end(), 0, "exit")
            equal(json.loads(waiting.out.read_text())["result"], "x", "the result")
            equal(worker.end(), 0, "the worker")
    broker.worker("t.Weak", "cat", "--param", "vram_gb=8").wait_for("connected")
    with pipe(broker, scratch, "submit", "t.Weak", "--require", "vram_gb > 40", "--wait") as waiting:
        wait_until(lambda: "no connected worker can take task" in waiting.said.read_text(), "the word about workers that do not fit")


def files_as_editors_save_them_give_the_same_payloads(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    text = "grün\nzwei Wörter\n"
    saved = {"unix": text.encode(), "windows": text.replace("\n", "\r\n").encode(), "mark": text.encode("utf-8-sig"),
             "utf16": b"\xff\xfe" + text.replace("\n", "\r\n").encode("utf-16-le"), "blank": (text + "\n\n").encode()}
    for name, data in saved.items():
        file = scratch / name
        file.write_bytes(data)
        broker.run("submit", f"t.{name}", "--file", str(file), "--lines")
        equal(payloads(broker, f"t.{name}"), text.splitlines(), name)
        broker.run("submit", f"whole.{name}", "--file", str(file))
        equal(broker.ask("queue", "peek", f"whole.{name}")[0]["size"], len(data), f"{name}: one payload is never changed")
    (scratch / "wide").write_bytes("one\ntwo\n".encode("utf-16-le"))
    contains(broker.run("submit", "t.wide", "--file", str(scratch / "wide"), "--lines", status=1).stderr, "iconv -f UTF-16LE")


def a_reader_that_leaves_ends_what_only_prints(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for command in ("subscribe 't.*'", "submit t.Nobody --file /etc/passwd --lines --wait -o jsonl"):
        done = subprocess.run(["bash", "-c", f'"{HILLOCK}" --server {broker.url} {command} | true; echo "${{PIPESTATUS[0]}}"'],
                              capture_output=True, text=True, timeout=WAIT_S, check=True)
        equal(done.stdout, "3\n", f"{command}: exit")


def a_closed_descriptor_is_named_and_gets_nothing_else(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for command, want in (("submit t.X - --lines <&-", "standard input, line 1: Bad file descriptor"),
                          ("submit t.X - <&-", "standard input: Bad file descriptor"),
                          ("submit t.X --payload x >&-", "the output could not be written: Bad file descriptor")):
        done = subprocess.run(["bash", "-c", f'"{HILLOCK}" --server {broker.url} {command}'], capture_output=True, text=True,
                              timeout=WAIT_S, check=False)
        contains(done.stderr, want)
    equal(ready(broker, "t.X"), 1, "what was submitted")


def what_is_left_of_standard_input_is_the_payload(scratch: pathlib.Path) -> None:
    """Also where it is a file, of which a part was read already, and so large that it becomes a blob."""
    broker = Broker(scratch / "data")
    part = bytes(range(256)) * 6000
    (scratch / "file").write_bytes(b"first line\n" + part)
    for command in ("submit t.Tar -", "blob put - --pin rest"):
        subprocess.run(["bash", "-c", f'{{ read -r first; "{HILLOCK}" --server {broker.url} {command}; }} <"{scratch}/file"'],
                       stdout=subprocess.DEVNULL, timeout=WAIT_S, check=True)
    rows = broker.ask("blob", "ls")
    equal([(row["digest"], row["size"]) for row in rows], [(hashlib.sha256(part).hexdigest(), len(part))], "blobs")


def a_large_payload_may_come_slowly(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="300ms")
    part = bytes(range(256)) * 6000
    with pipe(broker, scratch, "submit", "t.Tar", "-") as tar:
        tar.write(part)
        time.sleep(2)
        tar.write(part)
        equal(tar.end(), 0, "exit")
    equal(broker.ask("blob", "ls")[0]["digest"], hashlib.sha256(part * 2).hexdigest(), "the blob")


main([a_line_is_sent_when_the_input_pauses, events_reach_a_subscriber_while_the_input_is_open, lines_outlive_a_restart_of_the_broker,
      a_signal_ends_the_input_and_what_was_read_is_confirmed, refused_lines_are_named_and_the_others_go_on,
      results_are_printed_as_they_come, a_reader_that_pauses_misses_no_result, who_waits_for_what_nobody_serves_is_told,
      files_as_editors_save_them_give_the_same_payloads, a_reader_that_leaves_ends_what_only_prints,
      a_closed_descriptor_is_named_and_gets_nothing_else, what_is_left_of_standard_input_is_the_payload,
      a_large_payload_may_come_slowly])
