"""How a Celery publisher reads the bindings of the exchanges: many of them, and on a connection that breaks meanwhile.

Usage: run.py scenarios_celery_bindings BUILD_DIR [TEST...]"""

import asyncio
import contextlib
import importlib
import json
import logging
import math
from unittest import mock

from broker import equal, main
from celery_site import Site, hillock, kombu, raises
from proxy import Proxy

NEWS = kombu.Exchange("news", "fanout")
QUEUES = "first", "second"
exchanges = importlib.import_module("hillock.celery._exchanges")
Live = importlib.import_module("hillock._live").Live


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


def no_binding_is_left_out_of_a_long_list(scratch):
    """Their number and their size both exceed the default limits of a subscription's queue."""
    async def bind_others(url):
        async with hillock.Client(url) as client:
            for start in range(0, 12_000, 500):
                others = [exchanges.Binding("other", "topic", f"{n}." + "x" * 900, "other") for n in range(start, start + 500)]
                await asyncio.gather(*(client.publish(exchanges.BINDINGS, json.dumps(one[:4]), key=one.event_key(), retain=True)
                                       for one in others))

    with Site(scratch) as site:
        asyncio.run(bind_others(site.broker.url))

        with site.connection() as connection:
            session = connection.channel().session
            session.run(session.exchanges.load())
            equal(sum(map(len, session.exchanges.bindings.values())), 12_000, "bindings")


main([a_message_is_routed_if_the_last_event_is_lost, a_message_is_routed_if_the_subscription_loses_its_first_events,
      a_publisher_gives_up_if_every_connection_breaks, a_restart_of_the_broker_meanwhile_leaves_no_warning_behind,
      no_binding_is_left_out_of_a_long_list])
