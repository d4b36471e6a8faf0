"""What a deployment needs of `hillock work` and `hillock serve`: health probes, the last attempt, and the order of prefetched tasks.

Usage: run.py scenarios_work_deploy BUILD_DIR [TEST...]"""

import contextlib
import os
import pathlib
import signal
import socket
import subprocess

from broker import HILLOCK, WAIT_S, Broker, Process, contains, equal, main, wait_until
from ports import free_port

VARIABLE = "HILLOCK_HEALTH_LISTEN"
LOOPBACK = "127.0.0.1"


def start(url: str, address: str, *args: str) -> Process:
    return Process([HILLOCK, "--server", url, *args], env={**os.environ, VARIABLE: address})


def exchange(port: int, request: bytes) -> str:
    """The response, or "" if the port is closed."""
    with contextlib.suppress(ConnectionError), socket.create_connection((LOOPBACK, port), WAIT_S) as connection:
        connection.sendall(request)
        return connection.makefile(newline="").read()
    return ""


def await_probe(port: int, path: str, status: int, text: str) -> None:
    def is_answered() -> bool:
        response = exchange(port, f"GET {path} HTTP/1.1\r\n\r\n".encode())
        return response.startswith(f"HTTP/1.1 {status} ") and response.endswith(f"\r\n\r\n{text}\n")

    wait_until(is_answered, f"{path}: {status} {text}")


def until_exists(path: pathlib.Path) -> str:
    return f"until [ -e {path} ]; do sleep 0.02; done"


def probes_follow_the_connection_and_a_drain(scratch: pathlib.Path) -> None:
    broker_port = free_port()
    ports: dict[str, int] = {}
    workers = []
    for verb, host in (("work", LOOPBACK), ("serve", "")):
        port = ports[verb] = free_port()
        workers.append(start(f"tcp://{LOOPBACK}:{broker_port}", f"{host}:{port}", verb, f"t.{verb}", "--exec", "cat", "--name", verb))
        await_probe(port, "/healthz", 200, "ok")
        await_probe(port, "/readyz", 503, "not connected to the broker")

    broker = Broker(scratch / "data", port=broker_port)
    for port in ports.values():
        await_probe(port, "/readyz?verbose", 200, "ready")

    broker.run("worker", "drain", "work")
    await_probe(ports["work"], "/readyz", 503, "draining")
    broker.end(signal.SIGKILL)
    await_probe(ports["serve"], "/readyz", 503, "not connected to the broker")
    await_probe(ports["serve"], "/healthz", 200, "ok")
    equal([worker.end(signal.SIGTERM) for worker in workers], [0, 0], "exits")


def a_program_inherits_nothing_and_a_stopping_worker_is_healthy(scratch: pathlib.Path) -> None:
    broker, port = Broker(scratch / "data"), free_port()
    program = f"env >{scratch}/env; ls -l /proc/$$/fd >{scratch}/fds; touch {scratch}/runs; {until_exists(scratch / 'go')}"
    worker = start(broker.url, f"{LOOPBACK}:{port}", "work", "t.A", "--exec", program, "--grace", "1h")
    broker.run("submit", "t.A")
    wait_until((scratch / "runs").exists, "the program runs")
    equal(VARIABLE in (scratch / "env").read_text(), False, "the program has the variable")
    equal("socket:" in (scratch / "fds").read_text(), False, "the program has a socket")

    worker.process.terminate()
    await_probe(port, "/readyz", 503, "stopping")
    await_probe(port, "/healthz", 200, "ok")
    (scratch / "go").touch()
    equal(worker.end(), 0, "exit")


def bad_requests_do_not_harm_the_next_probe(scratch: pathlib.Path) -> None:
    broker, port = Broker(scratch / "data"), free_port()
    start(broker.url, f"{LOOPBACK}:{port}", "work", "t.A", "--exec", "cat")
    await_probe(port, "/other", 404, "not found")

    with contextlib.ExitStack() as silent:
        for _ in range(100):
            silent.enter_context(socket.create_connection((LOOPBACK, port)))
        for request in (b"\r\n\r\n", b"GET\n\n", b"\0\xff" * 5000, b"GET /" + b"x" * 1_000_000):
            exchange(port, request)

        head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 3\r\nConnection: close\r\n\r\n"
        equal(exchange(port, b"HEAD /healthz HTTP/1.1\r\n\r\n"), head, "the response to HEAD")


def only_workers_need_a_usable_address(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with socket.create_server((LOOPBACK, 0)) as taken:
        in_use = f"{LOOPBACK}:{taken.getsockname()[1]}"
        for verb, address, cause in (("work", in_use, "in use"), ("serve", "8080", "must be HOST:PORT")):
            worker = start(broker.url, address, verb, "t.A", "--exec", "cat")
            equal(worker.end(), 1, "exit")
            contains(worker.text, VARIABLE)
            contains(worker.text, cause)

        for args in (["submit", "t.A"], ["bench", "task", "--count", "10"]):
            subprocess.run([HILLOCK, "--server", broker.url, *args], env={**os.environ, VARIABLE: in_use}, check=True, timeout=WAIT_S,
                           stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)


def a_program_learns_of_its_last_attempt(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    from_environment = "echo $HILLOCK_LAST_ATTEMPT"
    from_json = "head -1 | grep -c '\"last_attempt\":true'"
    styles = {"plain": (from_environment, []), "batch": (from_environment, ["--batch", "2", "--lines"]), "kept": (from_json, ["--keep"])}
    for name, (program, flags) in styles.items():
        broker.run("queue", "create", name, "--max-attempts", 2)
        for option, expected in (([], ["0", "1"]), (["--never-again"], ["1"])):
            seen = scratch / f"{name}{len(expected)}"
            broker.run("submit", name, *option)
            worker = broker.worker(name, f"{program} >>{seen}; exit 1", "--count", len(expected), *flags)
            equal(worker.end(), 0, "exit")
            equal(seen.read_text().split(), expected, f"last attempts of {name} {option}")


def prefetch(broker: Broker, scratch: pathlib.Path, priorities: list[int], *flags: str, options: tuple[str, ...] = ()) -> Process:
    """A worker whose one slot runs a task until the file `go` exists, and that holds a further task for each priority."""
    program = f"cat >>{scratch}/order; {until_exists(scratch / 'go')}"
    worker = broker.worker("t.A", program, "--prefetch", len(priorities), "--grace", "1h", *flags)
    broker.run("submit", "t.A", "-p", "first:")
    wait_until((scratch / "order").exists, "the first task runs")

    for number, priority in enumerate(priorities):
        task = broker.ask("submit", "t.A", "-p", number, "--priority", priority, *options)["id"]
    wait_until(lambda: broker.ask("task", "show", task)["state"] == "leased", "the last task is prefetched")
    return worker


def prefetched_tasks_start_by_priority(scratch: pathlib.Path) -> None:
    worker = prefetch(Broker(scratch / "data"), scratch, [1, 9, 5, 9, 1], "--count", "6")
    (scratch / "go").touch()
    equal(worker.end(), 0, "exit")
    equal((scratch / "order").read_text(), "first:13204", "the order")


def interrupted_tasks_return_to_the_front_in_order(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    kinds = [(), ("--expires", "1h"), (), ("--never-again",), ()]
    tasks = [broker.ask("submit", "t.A", "-p", number, *options)["id"] for number, options in enumerate(kinds)]
    worker = broker.worker("t.A", "exec sleep 600", "--concurrency", 3, "--prefetch", 2, "--grace", "100ms")
    held = ["started"] * 3 + ["leased"] * 2
    wait_until(lambda: [broker.ask("task", "show", task)["state"] for task in tasks] == held, "the worker has all tasks")

    delayed = broker.ask("submit", "t.A", "-p", "D", "--delay", "100ms")["id"]
    wait_until(lambda: broker.ask("task", "show", delayed)["state"] == "ready", "the delay is over")
    equal(worker.end(signal.SIGTERM), 0, "exit")

    broker.run("work", "t.A", "--count", 6, "--exec", f"cat >>{scratch}/order")
    equal((scratch / "order").read_text(), "01234D", "the order")


def an_interrupted_at_most_once_task_fails(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for name, flags in {"plain": [], "kept": ["--keep"], "batch": ["--batch", 2]}.items():
        task = broker.ask("submit", name, "-p", "x", "--never-again")["id"]
        program = f"read -r line; echo half done >&2; touch {scratch / name}; exec sleep 600"
        worker = broker.worker(name, program, "--grace", "100ms", *flags)
        wait_until((scratch / name).exists, "the program has its task")

        equal(worker.end(signal.SIGTERM), 0, "exit")
        shown = broker.ask("task", "show", task)
        equal(shown["state"], "dead", f"the state with a {name} program")
        contains(str(shown), "is not delivered again: half done")

    unread = broker.ask("submit", "unread", "--never-again")["id"]
    worker = broker.worker("unread", "exec sleep 600", "--grace", "100ms", "--keep")
    wait_until(lambda: broker.ask("task", "show", unread)["state"] == "started", "the start")
    equal(worker.end(signal.SIGTERM), 0, "exit")
    equal(broker.ask("task", "show", unread)["state"], "ready", "the state of a task that a kept program has not read")


def prefetched_tasks_keep_their_order_over_a_stop(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for options in ((), ("--never-again",)):
        folder = scratch / str(len(options))
        folder.mkdir()
        worker = prefetch(broker, folder, [4] * 5, options=options)
        broker.run("submit", "t.A", "-p", 5, "--priority", 4)  # it stays in the queue, and must not overtake them
        worker.process.terminate()
        worker.wait_for("finishing 1 running")
        (folder / "go").touch()
        equal(worker.end(), 0, "exit")

        equal(broker.worker("t.A", f"cat >>{folder}/order", "--count", "6").end(), 0, "exit")
        equal((folder / "order").read_text(), "first:012345", f"the order with {options}")


main([
    probes_follow_the_connection_and_a_drain,
    a_program_inherits_nothing_and_a_stopping_worker_is_healthy,
    bad_requests_do_not_harm_the_next_probe,
    only_workers_need_a_usable_address,
    a_program_learns_of_its_last_attempt,
    prefetched_tasks_start_by_priority,
    interrupted_tasks_return_to_the_front_in_order,
    an_interrupted_at_most_once_task_fails,
    prefetched_tasks_keep_their_order_over_a_stop,
])
