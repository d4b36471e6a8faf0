"""How a Celery publisher reads the bindings of the exchanges: many of them, on a connection that breaks, and with full buffers.

Usage: run.py scenarios_celery_bindings BUILD_DIR [TEST...]"""

import asyncio
import contextlib
import functools
import importlib
import json
import logging
import math
import time
from unittest import mock

from broker import Broker, equal, main
from celery_site import WAIT_S, Reader, Site, eventually, hillock, kombu, raises
from proxy import Proxy

NEWS = kombu.Exchange("news", "fanout")
QUEUES = "first", "second"
exchanges = importlib.import_module("hillock.celery._exchanges")
live = importlib.import_module("hillock._live")
Live = live.Live


@contextlib.contextmanager
def publisher(site, proxy, loss, **options):
    """Another connection declares the queues, so this one must learn of them from the broker."""
    with site.connection() as connection:
        for name in QUEUES:
            kombu.Queue(name, NEWS)(connection).declare()
    hillock.close()

    url = proxy.url.replace("tcp", "hillock")
    with contextlib.closing(proxy), loss, kombu.Connection(url, transport_options=options) as connection:
        yield kombu.Producer(connection.channel(), NEWS, auto_declare=False)


def lose_events(proxy, connections, last_answer="on_published"):
    """The first connections get no events, and break soon after that answer of the broker. A failover can do that."""
    on_events, on_answer = Live.on_events, getattr(Live, last_answer)

    def receive(self, message):
        if proxy.connections > connections:
            on_events(self, message)

    def answer(self, message):
        is_doomed = proxy.connections <= connections
        if is_doomed:
            self.link.loop.call_later(0.05, proxy.cut, *proxy.sockets)
        if not is_doomed or last_answer == "on_published":
            on_answer(self, message)

    return mock.patch.multiple(Live, on_events=receive, **{last_answer: answer})


def check_routing(scratch, **loss):
    with Site(scratch) as site:
        proxy = Proxy(site.broker.port)
        with publisher(site, proxy, lose_events(proxy, **loss)) as producer:
            producer.publish("a")

        equal(proxy.connections, loss["connections"] + 1, "connections")
        equal([site.queue(name)["ready"] for name in QUEUES], [1, 1], "the messages in the bound queues")


def a_message_is_routed_if_the_last_event_is_lost(scratch):
    check_routing(scratch, connections=3)


def a_message_is_routed_if_the_subscription_loses_its_first_events(scratch):
    check_routing(scratch, connections=1, last_answer="on_subscribed")


def a_publisher_gives_up_if_every_connection_breaks(scratch):
    with Site(scratch) as site:
        proxy = Proxy(site.broker.port)
        with publisher(site, proxy, lose_events(proxy, math.inf), timeout=5) as producer, raises(hillock.Timeout, "timed out"):
            producer.publish("a")

        equal(proxy.connections > 2, True, f"it has tried again, on {proxy.connections} connections")
        equal([site.queue(name)["ready"] for name in QUEUES], [0, 0], "the messages in the bound queues")


def a_restart_of_the_broker_meanwhile_leaves_no_warning_behind(scratch):
    """The publisher ends its first subscription, which the restarted broker does not know."""
    with Site(scratch) as site, mock.patch.object(logging.getLogger("hillock"), "warning") as warning:
        proxy = Proxy(site.broker.port)
        cut = proxy.cut

        def restart_once(*ends):
            proxy.cut = cut
            site.crash_broker()

        with publisher(site, proxy, lose_events(proxy, connections=1)) as producer:
            proxy.cut = restart_once
            producer.publish("a")

        equal([site.queue(name)["ready"] for name in QUEUES], [1, 1], "the messages in the bound queues")
        equal([call for call in warning.call_args_list if "reconnecting" not in call.args[0]], [], "other warnings than of the reconnect")


async def bind_others(url, numbers):
    """Each binding takes about 1 KiB."""
    bindings = [exchanges.Binding("other", "topic", f"{number}." + "x" * 900, "other") for number in numbers]
    async with hillock.Client(url) as client:
        for start in range(0, len(bindings), 500):
            await asyncio.gather(*(client.publish(exchanges.BINDINGS, json.dumps(one[:4]), key=one.event_key(), retain=True)
                                   for one in bindings[start:start + 500]))


def count_bindings(connection):
    session = connection.default_channel.session
    session.run(session.exchanges.load())
    return sum(map(len, session.exchanges.bindings.values()))


def no_binding_is_left_out_of_a_long_list(scratch):
    """Their number and their size both exceed the default limits of a subscription's queue."""
    with Site(scratch) as site, site.connection() as connection:
        asyncio.run(bind_others(site.broker.url, range(12_000)))
        equal(count_bindings(connection), 12_000, "bindings")


def a_list_with_dropped_bindings_is_read_again(scratch):
    """A broker that is short of buffers drops events from any queue. Here a small queue has that effect, in the first read."""
    limits = iter([{"queue_max": 10}])
    subscribe = hillock.Client._subscribe

    def with_small_first_queue(client, pattern, overflow, **fields):
        return subscribe(client, pattern, overflow, **fields | next(limits, {}))

    with Site(scratch) as site, site.connection() as connection:
        asyncio.run(bind_others(site.broker.url, range(1000)))
        with mock.patch.object(hillock.Client, "_subscribe", with_small_first_queue):
            equal(count_bindings(connection), 1000, "bindings")


def a_paused_publisher_leaves_buffers_for_others_and_catches_up(scratch):
    """The events of the redeclarations would fill the half of the buffers that events may use."""
    broker = Broker(scratch / "data", heartbeat="10m", buffers_max="40MiB")
    with Site(scratch, broker) as site, site.connection() as paused, site.connection() as other:
        equal(count_bindings(paused), 0, "bindings at first")
        link = paused.default_channel.session.client._link

        # It sends nothing, so it grants no more credit.
        with mock.patch.object(link, "send"):
            asyncio.run(bind_others(broker.url, [*range(1000), *[0] * 24_000]))
            equal(count_bindings(other), 1000, "bindings of another publisher")

        eventually(lambda: count_bindings(paused) == 1000, "the bindings that the paused publisher has missed")


def connection_with_timeout(site, seconds):
    return kombu.Connection(site.url, transport_options={"timeout": seconds})


def ping(site, connection):
    """With a pool of producers, Celery would send it on another connection."""
    site.app.control.mailbox.producer_pool = None
    site.app.control.broadcast("ping", connection=connection)


async def fill_event_buffers(url, sender):
    """Returns the client whose unread subscriptions hold the buffers."""
    slow = hillock.Client(url)
    slow.unread = [await slow.subscribe(f"slow{number}", overflow="drop-oldest") for number in range(4)]

    # Without credit, no event can leave the buffers later.
    await asyncio.gather(*(sender.publish(f"slow{number % 4}", b"x") for number in range(4 * live.EVENT_CREDIT)))

    for _ in range(100):
        await asyncio.gather(*(sender.publish(f"slow{number % 4}", b"x" * 15_000) for number in range(400)))
        try:
            (await sender.subscribe("none", retained=True)).close()
        except hillock.Error as error:
            equal(error.name, "RESOURCE_EXHAUSTED", "the refusal")
            return slow
    raise AssertionError("the buffers have not become full")


def with_full_buffers_only_a_task_that_would_reach_nobody_waits(scratch):
    broker = Broker(scratch / "data", heartbeat="10m", buffers_max="40MiB")
    late, everybody = kombu.Exchange("late", "fanout"), importlib.import_module("kombu.common").Broadcast("everybody")

    def send_task(exchange):
        kombu.Producer(connection.default_channel, exchange, auto_declare=False).publish("a", headers={"id": "a-task"})

    def send_what_can_be_routed():
        eventually(lambda: ping(site, connection) or warning.called, "the warning of drops")
        site.app.events.Dispatcher(connection).send("worker-heartbeat")
        session.run(session.exchanges.bound_queues())  # as a revoke does
        kombu.Queue("unused")(connection).delete()
        kombu.Producer(connection.default_channel, kombu.Exchange("unheard", "topic")).publish("no task")

        send_task(NEWS)
        equal(site.queue("first")["ready"], 1, "the messages in a known queue")
        send_task(everybody.exchange)
        equal(reader.bodies(1), ["a"], "the messages in a temporary queue")

        kombu.Queue("third", NEWS)(other).declare()
        eventually(lambda: send_task(NEWS) or site.queue("third")["ready"], "a message in a queue that was bound meanwhile")

    async def check():
        async with hillock.Client(broker.url) as sender:
            slow = await fill_event_buffers(broker.url, sender)

            # While the publisher's credit is held back, the broker drops the events of the bindings.
            link = session.client._link
            with mock.patch.object(link, "send") as held:
                await bind_others(broker.url, [0] * 1000)
                kombu.Queue("second", late)(other).declare()
            for call in held.call_args_list:
                session.tell(functools.partial(link.send, *call.args, **call.kwargs))

            await asyncio.to_thread(send_what_can_be_routed)

            task = asyncio.create_task(asyncio.to_thread(send_task, late))
            done, _ = await asyncio.wait([task], timeout=1.5)
            equal(done, set(), "a send that has ended although its binding is unknown")

            await slow.close()
            await task
            equal(site.queue("second")["ready"], 1, "the messages once the buffers have room")

    with Site(scratch, broker) as site, site.connection() as other, connection_with_timeout(site, WAIT_S) as connection:
        reader = Reader(other, everybody)
        kombu.Queue("first", NEWS)(connection).declare()
        equal(count_bindings(connection), 1, "bindings at first")

        session = connection.default_channel.session
        with mock.patch.object(logging.getLogger("hillock"), "warning") as warning:
            asyncio.run(check())
        equal(warning.call_count, 1, "warnings")


def a_list_that_is_always_short_is_read_once_a_second(scratch):
    reads = []
    subscribe = hillock.Client._subscribe

    def with_small_queue(client, pattern, overflow, **fields):
        reads.append(time.monotonic())
        return subscribe(client, pattern, overflow, **fields | {"queue_max": 10})

    with Site(scratch) as site, connection_with_timeout(site, 5) as connection:
        asyncio.run(bind_others(site.broker.url, range(1000)))
        with mock.patch.object(hillock.Client, "_subscribe", with_small_queue):
            ping(site, connection)
            with raises(hillock.Error, "buffers_max"):
                count_bindings(connection)

            # The wait would only delay the end of the worker.
            with mock.patch.object(exchanges, "stopping", lambda: True), raises(hillock.Error, "buffers_max"):
                reads_before = len(reads)
                count_bindings(connection)
            equal(len(reads) - reads_before <= 1, True, "at most one read by a worker that is stopping")

        equal(min(later - earlier for earlier, later in zip(reads, reads[1:])) > 0.9, True, f"pauses between the reads at {reads}")


def a_new_connection_reads_the_bindings_at_once_and_forgets_removed_ones(scratch):
    subscribe = hillock.Client._subscribe

    def with_small_queue(client, pattern, overflow, **fields):
        return subscribe(client, pattern, overflow, **fields | {"queue_max": 10})

    with Site(scratch) as site, site.connection() as connection, mock.patch.object(exchanges, "REFUSED_S", 10 * WAIT_S):
        session = connection.default_channel.session
        asyncio.run(bind_others(site.broker.url, range(1000)))
        with mock.patch.object(hillock.Client, "_subscribe", with_small_queue):
            session.run(session.exchanges.bound_queues())

        welcome = session.client._link.welcome
        site.broker.kill_group()
        site.broker = Broker(scratch / "empty", port=site.broker.port)
        eventually(lambda: session.client._link.welcome is not welcome, "the reconnect")
        with site.connection() as other:
            kombu.Queue("first", NEWS)(other).declare()

        equal(session.run(session.exchanges.bound_queues()), {"first"}, "the bound queues")


def drops_during_an_outage_are_counted(scratch):
    """The publisher relies on that count. More events come than the subscriber has credit for."""
    broker = Broker(scratch / "data", session_grace="10m")

    async def count_of_last_event(proxy):
        async with hillock.Client(proxy.url) as subscriber, hillock.Client(broker.url) as sender:
            events = await subscriber.subscribe("news", overflow="drop-oldest", queue_max=1)
            proxy.down = True
            proxy.cut()
            await asyncio.gather(*(sender.publish("news", b"a") for _ in range(500)))

            proxy.restore()
            events.timeout = WAIT_S
            return (await events.__anext__()).dropped

    with contextlib.closing(Proxy(broker.port)) as proxy:
        equal(asyncio.run(count_of_last_event(proxy)) > 0, True, "the event tells of drops")


main([a_message_is_routed_if_the_last_event_is_lost, a_message_is_routed_if_the_subscription_loses_its_first_events,
      a_publisher_gives_up_if_every_connection_breaks, a_restart_of_the_broker_meanwhile_leaves_no_warning_behind,
      no_binding_is_left_out_of_a_long_list, a_list_with_dropped_bindings_is_read_again,
      a_paused_publisher_leaves_buffers_for_others_and_catches_up, with_full_buffers_only_a_task_that_would_reach_nobody_waits,
      a_list_that_is_always_short_is_read_once_a_second, a_new_connection_reads_the_bindings_at_once_and_forgets_removed_ones,
      drops_during_an_outage_are_counted])
