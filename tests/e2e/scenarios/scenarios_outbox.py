"""The outbox in its main uses. scenarios_outbox_faults has the outages and the operator's commands.

Usage: run.py scenarios_outbox BUILD_DIR [TEST...]"""

import pathlib
import signal

from broker import contains, equal, main, wait_until
from outbox import Outbox, check_order, keys


def a_task_exists_exactly_if_its_transaction_commits(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    box.sql(box.broker.run("outbox", "schema"))
    relay = box.relay()
    slow = box.session("BEGIN; SELECT hillock.submit('mail.v1.Send', 'slow')")
    box.sql("BEGIN; SELECT hillock.submit('mail.v1.Send', 'undone'); ROLLBACK")
    row = box.sql("SELECT hillock.submit('mail.v1.Send', convert_to('hello', 'UTF8'))")
    [task] = box.take("mail.v1.Send", 1)
    equal((task["payload"], str(task["ref"]["task"])), (b"hello", box.task_of(row)), "the task")
    slow.communicate("COMMIT")
    equal(box.take("mail.v1.Send", 1)[0]["payload"], b"slow", "the row with the earlier number and the later commit")
    wait_until(lambda: {"sent_total": 2, 'rows{state="waiting"}': 0, "broker_up": 1}.items() <= relay.metrics().items(), "the metrics")
    equal([relay.get(path)[0] for path in ("/healthz", "/readyz", "/other")], [200, 200, 404], "the routes")
    equal(relay.end(signal.SIGTERM), 0, "the exit status")
    equal(box.ask("status")["relay"], None, "the active relay")
    equal(box.broker.ask("queue", "show", "mail.v1.Send")["submitted_total"], 2, "the tasks")


def a_relay_that_dies_before_its_confirms_leaves_no_duplicate(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    first = box.relay()
    box.task_of(box.submit("t.First"))
    box.broker.process.send_signal(signal.SIGSTOP)
    box.fill("t.Work", 300, keys(30))
    box.claimed()
    box.relay()
    first.kill_group()
    box.broker.process.send_signal(signal.SIGCONT)
    box.reaches(waiting=0, sent=301)
    check_order(box.has_exactly("t.Work", 300), 30)


def rows_with_the_same_idempotency_key_become_one_task(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    box.relay()
    rows = [box.sql("""SELECT hillock.submit('t.Work', 'payload', '{"key": "order-17"}')""") for _ in range(2)]
    equal(box.task_of(rows[1]), box.task_of(rows[0]), "the task of the second row")


def a_refused_row_is_set_aside_and_can_be_retried(scratch: pathlib.Path) -> None:
    box = Outbox(scratch, auto_create="false")
    box.broker.run("queue", "create", "t.Good")
    bad, good = box.submit("t.Missing", "x"), box.submit("t.Good")
    box.relay()
    box.task_of(good)
    box.reaches(failed=1)
    [row] = box.ask("ls")
    equal((row["id"], row["state"]), (bad, "failed"), "the row")
    contains(box.status(bad)[2], 'queue "t.Missing" not found')
    box.broker.run("queue", "create", "t.Missing")
    equal(box.ask("retry", bad), {"rows": 1}, "retry")
    equal(box.take("t.Missing", 1)[0]["payload"], b"x", "the payload")


if __name__ == "__main__":
    main([a_task_exists_exactly_if_its_transaction_commits, a_relay_that_dies_before_its_confirms_leaves_no_duplicate,
          rows_with_the_same_idempotency_key_become_one_task, a_refused_row_is_set_aside_and_can_be_retried])
