"""Celery on Hillock: the essentials. long_celery.py has the rest.

Usage: run.py scenarios_celery BUILD_DIR [TEST...]"""

import importlib
import subprocess
import sys
from unittest import mock

from broker import Broker, contains, equal, main
from celery_site import WAIT_S, Reader, Site, celery, eventually, kombu, raises, tasks


def an_application_runs_and_survives_kill_9_of_broker_and_worker(scratch):
    with Site(scratch) as site:
        worker = site.worker()
        equal(tasks.echo.delay("a").get(WAIT_S), "a", "a result")
        with raises(KeyError, "no such order"):
            tasks.fail.delay().get(WAIT_S)
        equal(tasks.retried.delay().get(WAIT_S), 2, "retries")
        equal(celery.chord([tasks.echo.s(n) for n in range(5)])(tasks.echo.s()).get(WAIT_S), [0, 1, 2, 3, 4], "a chord")
        equal(site.app.control.ping(["w@test"], timeout=WAIT_S), [{"w@test": {"ok": "pong"}}], "remote control")

        done, held = tasks.echo.delay("kept"), tasks.hold.delay("job")
        eventually(lambda: done.ready() and held.state == "HOLDING", "the custom state")
        site.crash_broker()
        equal(site.app.AsyncResult(done.id).get(WAIT_S), "kept", "a result from before the crash")
        equal(tasks.echo.delay("b").get(WAIT_S), "b", "a task after the crash")
        equal(site.runs("job"), 1, "runs of the task that the worker held during the crash")

        worker.kill_group()
        (scratch / "job").touch()
        site.worker()
        equal(held.get(WAIT_S), 2, "the run that finished the task of the killed worker")


def the_broker_holds_etas_and_orders_by_priority(scratch):
    with Site(scratch) as site, site.connection() as connection:
        tasks.echo.apply_async(["later"], countdown=3600, priority=9)
        for priority in (None, 9, 200, 3):
            tasks.echo.apply_async([priority], priority=priority)
        equal((site.queue()["scheduled"], kombu.Queue("celery")(connection).queue_declare(passive=True).message_count), (1, 4), "sizes")
        reader = Reader(connection, kombu.Queue("celery"), prefetch=4)
        messages = reader.read(4)
        equal([message.payload[0] for message in messages], [[200], [9], [3], [None]], "the order")
        messages[0].ack()
        messages[1].reject()
        messages[2].requeue()
        again, = reader.read(1)
        equal((again.payload[0], again.delivery_info["redelivered"]), ([3], True), "the requeued message")
        reader.consumer.channel.close()
        eventually(lambda: [site.queue()[name] for name in ("ready", "dead", "done_total")] == [2, 1, 1], "the outcomes")
        equal(site.app.control.purge(), 3, "purged messages")


def the_broker_may_answer_an_ack_late_until_the_connection_closes(scratch):
    wire, frames, leases = (importlib.import_module(f"hillock.{name}") for name in ("_net._wire", "_net._frames", "celery._leases"))

    def sent(kind):
        return [call.args[1] for call in frame.call_args_list if call.args[0] == kind]

    def answer_at_pong(self, _):
        self.unanswered.clear()
    with mock.patch.multiple(leases.Leases, create=True, on_reported=lambda *_: None, on_pong=answer_at_pong), \
            mock.patch.object(frames, "frame", wraps=frames.frame) as frame:
        with Site(scratch, Broker(scratch / "data", heartbeat="1h")) as site, site.connection() as connection:
            tasks.echo.delay("a")
            Reader(connection, kombu.Queue("celery"), prefetch=1).read(1)[0].ack()
            eventually(lambda: site.queue()["done_total"] == 1, "the ack is stored")
            equal((sent("Report")[-1]["items"][-1][7], sent("Ping")), (wire.ENUMS["ReportFlag"]["LateAck"], []), "its flags, and PINGs")
        assert sent("Ping"), "closing did not ask for the answer"


def the_key_of_a_chord_callback_outlasts_an_automatic_window(scratch):
    broker = Broker(scratch / "data", size="auto")
    with Site(scratch, broker) as site:
        site.worker()
        equal(celery.chord([tasks.echo.s(1), tasks.echo.s(2)])(tasks.echo.s()).get(WAIT_S), [1, 2], "a chord")
        equal(broker.ask("stats")["rate_keys_stay_seconds"], 86400, "the window of the callback's key")


def lists_show_and_searches_find_the_arguments(scratch):
    with Site(scratch) as site:
        for words in 1, 400, 30_000:  # Celery's own summary ends after 1 KiB, and the last payload is read in parts
            site.app.send_task("mail", kwargs={"text": "word " * words, "to": f"ann{words}@zürich.example"})
        site.app.send_task("mail", ["word " * 400, "bob@example.com"], serializer="pickle")
        site.broker.ask("submit", "mail", "--payload", '{"body": "Ym9iQGV4YW1wbGUuY29t", "note": "body_encoding"}')

        for text, found in ("ann1@zürich", [1]), ("ANN400@zürich", [2]), ("ann30000@zürich", [3]), ("bob@example.com", [4]), ("eve@", []):
            rows = site.broker.ask("task", "ls", "--contains", text)
            equal([row["id"] for row in rows], found, f"the tasks with {text}")
        equal(len(site.broker.ask("task", "ls", "--contains", "delivery_info")), 4, "the tasks with a text in their envelope")

        first, second, _, _, other = site.broker.ask("task", "ls", "--preview")
        equal((first["payload"][:9], first["celery_args"][:20]), ('{"body": ', "() {'text': 'word ',"), "a preview")
        equal((second["celery_args_truncated"], "celery_args" in other), (True, False), "a long body, and another kind of payload")
        contains(site.broker.run("task", "ls", "--preview", "-o", "table"), "() {'text': 'word ',")


def a_list_does_not_decode_the_arguments_that_a_producer_hides(scratch):
    with Site(scratch) as site:
        site.app.send_task("login", ["ann"], {"password": "sesame"}, kwargsrepr="{hidden}")
        site.app.send_task("login", ["ann"], {"password": "sesame"}, argsrepr="", kwargsrepr="")
        equal(len(site.broker.ask("task", "ls", "--contains", "ann")), 2, "the tasks with an argument")

        for form in "table", "json":
            preview = str(site.broker.run("task", "ls", "--preview", "-o", form))
            matches = str(site.broker.run("task", "ls", "--contains", "ann", "-o", form))
            contains(preview, "['ann'] {hidden}")
            equal("sesame" in preview + matches, False, f"whether the {form} has the password")


def a_search_does_not_match_what_celery_adds_to_the_arguments(scratch):
    """Its output may go to `task cancel`, and each body ends with the names callbacks, errbacks, chain and chord."""
    with Site(scratch) as site:
        for serializer in "json", "pickle":
            site.app.send_task("mail", ["word " * 400, "https://shop.example/callbacks/paid"], serializer=serializer)
            site.app.send_task("mail", ["invoice"], serializer=serializer, link=celery.signature("app.callbacks.log", ["eve@example.com"]))

        for text, found in ("callback", [1, 3]), ("/paid", [1, 3]), ("errbacks", []), ("chain", []), ("chord", []), ("eve@", []):
            equal([row["id"] for row in site.broker.ask("task", "ls", "--contains", text)], found, f"the tasks with {text}")


def importing_hillock_does_not_import_celery(_):
    subprocess.run([sys.executable, "-c", "import sys, hillock; assert not {'celery', 'kombu'} & set(sys.modules)"], check=True)


main([an_application_runs_and_survives_kill_9_of_broker_and_worker, the_broker_holds_etas_and_orders_by_priority,
      a_search_does_not_match_what_celery_adds_to_the_arguments, a_list_does_not_decode_the_arguments_that_a_producer_hides,
      the_broker_may_answer_an_ack_late_until_the_connection_closes, importing_hillock_does_not_import_celery,
      the_key_of_a_chord_callback_outlasts_an_automatic_window, lists_show_and_searches_find_the_arguments])
