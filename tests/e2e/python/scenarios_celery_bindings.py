"""A Celery publisher whose connection breaks while it reads the bindings of the exchanges.

Usage: run.py scenarios_celery_bindings BUILD_DIR [TEST...]"""

import contextlib
import importlib
import math
from unittest import mock

from broker import equal, main
from celery_site import Site, hillock, kombu, raises
from proxy import Proxy

NEWS = kombu.Exchange("news", "fanout")
QUEUES = "first", "second"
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
        with publisher(site, proxy, lose_events(proxy, math.inf), timeout=2) as producer, raises(hillock.Timeout, "timed out"):
            producer.publish("a")

        equal([site.queue(name)["ready"] for name in QUEUES], [0, 0], "the messages in the bound queues")


main([a_message_is_routed_if_the_last_event_is_lost, a_message_is_routed_if_the_subscription_loses_its_first_events,
      a_publisher_gives_up_if_every_connection_breaks])
