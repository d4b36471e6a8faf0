"""The kombu transport. A connection is a session, a stored queue is a Hillock queue, and a message is a task with kombu's JSON envelope."""

# mypy: disable-error-code="import", allow-subclassing-any

from __future__ import annotations

import asyncio
import collections
import contextlib
import contextvars
import dataclasses
import datetime
import functools
import itertools
import re
import socket
import time
import uuid
import weakref
from collections.abc import Callable
from typing import Any

from amqp.protocol import queue_declare_ok_t
from celery import current_app, current_task
from celery.backends.rpc import RPCBackend
from celery.exceptions import ImproperlyConfigured
from kombu.exceptions import ChannelError, OperationalError
from kombu.transport import virtual
from kombu.utils.json import dumps, loads

from .._job import clip
from .._loop import block
from .._net._link import log
from .._net._wire import Table
from ..client import VERSION
from ..errors import Closed, Error, Network, NotFound, Permission, Timeout
from . import _lifecycle
from ._address import address, digest, safe_name, split_url
from ._exchanges import Binding, TemporaryQueue
from ._leases import CREDIT_MAX, Feed, Lease, Prefetch
from ._outage import in_worker, until_accepted
from ._session import Session
from ._store import CANCELLED, SUBJECT_ERASED, Store, Subject, headers_for

ATTEMPTS_MAX = 65535  # Celery has its own retries. Only a lost worker uses up an attempt
NO_ACK_PREFETCH = 256
DISPATCH_MAX = 64  # messages for one turn of Celery's event loop
ORIGIN = "hillock_origin"  # a property of a received message: its queue, the broker's store, and its id there
NOTICE = "hillock_revoked"  # a property of a notice (_revoke.py): the broker's store, and the id of the revoked message there
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
# While this is set, a task that is sent again with the same id and the same value is stored only once.
SEND_ONCE = contextvars.ContextVar("hillock_celery_send_once", default="")


def _delay(headers: Table) -> float:
    """Seconds until the ETA, or until the task expires if that is earlier: a worker must see it to record it as revoked."""
    try:
        moments = [datetime.datetime.fromisoformat(text) for text in (headers["eta"], headers.get("expires") or headers["eta"])]
        return max(min(one.replace(tzinfo=one.tzinfo or datetime.timezone.utc).timestamp() for one in moments) - time.time(), 0)
    except (KeyError, TypeError, ValueError):
        return 0


def _reply_of(message: Table, queue: str) -> tuple[Subject, float] | None:
    """If the message is a result of the rpc:// backend: its task, and the seconds for which it is kept.

    The subject has the name of the reply queue, so that a rule on the task's name does not keep the client from receiving its result."""
    if not (UUID.fullmatch(queue) and isinstance(backend := current_app.backend, RPCBackend)):
        return None
    task_id, request = str(message["properties"].get("correlation_id") or ""), getattr(current_task, "request", None)
    origin = (getattr(request, "properties", None) or {}).get(ORIGIN, ()) if getattr(request, "id", None) == task_id else ()
    return Subject(task_id, queue, "", *origin[1:]), float(backend.expires or 0)


def _was_cancelled(session: Session, notice: Any) -> bool:
    """False if the notice's message is known to have ended in another way, because the revoke failed or came too late."""
    store, task = notice.properties[NOTICE]
    if store != session.client._link.welcome["store"]:
        return True
    try:
        return session.run(Store(session.client).show(task)).get("state") in (None, CANCELLED)
    except (Error, OperationalError):
        return True


def _announce(notice: Any, callback: Callable[[Any], object]) -> None:
    """The worker would discard the notice anyway, but would report it as expired, and would then discard later tasks with its id."""
    from celery.worker import state

    task_id = notice.headers["id"]
    notice.headers["expires"] = None
    if task_id in state.revoked:
        callback(notice)
        return

    state.revoked.add(task_id)
    try:
        callback(notice)
    finally:
        state.revoked.discard(task_id)


async def _store_reply(store: Store, payload: bytes, subject: Subject, lifetime: float) -> None:
    try:
        await store.add(payload, lifetime, subject, type=subject.name, delay_ms=0, max_attempts=ATTEMPTS_MAX)
    except Error as error:
        if error.name != SUBJECT_ERASED:
            raise


@dataclasses.dataclass(eq=False)
class Consumer:
    channel: Channel
    queue: str
    feed: Feed
    no_ack: bool
    callback: Callable[[Any], object]
    registration: int = 0  # 0 for a temporary queue
    worker: _lifecycle.Lifecycle | None = None  # if the consumer receives a worker's tasks

    def next_position(self) -> int:
        """The place of its next message in the order of deliveries."""
        try:
            lease = self.feed[0][1]
        except IndexError:
            return 0
        return lease.position if lease else 0


class Channel(virtual.Channel):
    do_restore = False  # the broker requeues
    max_priority = 31

    def __init__(self, connection: Transport, **options: Any) -> None:
        super().__init__(connection, **options)
        self.transport, self.prefetch, self.tags = connection, Prefetch(CREDIT_MAX), itertools.count(1)
        self.unacknowledged: dict[int, tuple[Feed, bytes, Lease | None]] = {}
        self.worker: _lifecycle.Lifecycle | None = None  # if the channel receives a worker's tasks
        self.prefetch_count = CREDIT_MAX

    @property
    def session(self) -> Session:
        return self.transport.session

    # ---- queues and bindings

    def exchange_declare(self, exchange: str | None = None, type: str = "direct", *args: Any, **options: Any) -> None:
        if type and type not in self.transport.implements.exchange_type:
            raise ImproperlyConfigured(f"exchange {exchange}: Hillock supports the types direct, topic and fanout, but not {type}")
        super().exchange_declare(exchange, type, *args, **options)

    def exchange_delete(self, exchange: str, **_: Any) -> None:
        self.session.run(self.session.exchanges.unbind_all(lambda binding: binding.exchange == exchange))
        self.state.exchanges.pop(exchange, None)

    def queue_declare(self, queue: str | None = None, passive: bool = False, exclusive: bool = False, auto_delete: bool = False,
                      **_: Any) -> Any:
        queue = queue or f"amq.gen-{uuid.uuid4()}"
        if temporary := self.session.exchanges.temporary.get(queue):
            return queue_declare_ok_t(queue, len(temporary.feed), 0)

        try:
            info = self.show_queue(queue)
        except Permission:
            # Celery makes up the names of its short-lived queues, so no rule can allow them.
            if passive or not (exclusive or auto_delete):
                raise
            info = {}

        if passive and not info and queue not in self.transport.declared:
            raise ChannelError(f"NOT_FOUND - no queue {queue!r}", (50, 10), "Channel.queue_declare", "404")
        if not passive:
            self.transport.declared[queue] = exclusive, auto_delete
        return queue_declare_ok_t(queue, info.get("ready", 0), info.get("workers", 0))

    def show_queue(self, queue: str) -> Table:
        """The broker's counts, or an empty table if it has no such queue."""
        try:
            return dict(self._request("queue show", queue)["queues"][0])
        except NotFound:
            return {}

    def _request(self, verb: str, queue: str) -> Table:
        return self.session.run(self.session.client.request(verb, safe_name(queue)))

    def _size(self, queue: str) -> int:
        temporary = self.session.exchanges.temporary.get(queue)
        return len(temporary.feed) if temporary else int(self.show_queue(queue).get("ready", 0))

    def _binding(self, queue: str, exchange: str, routing_key: str | None) -> Binding:
        kind = self.typeof(exchange).type
        return Binding(exchange, kind, "" if kind == "fanout" else routing_key or "", queue)

    def queue_bind(self, queue: str, exchange: str | None = None, routing_key: str = "", arguments: object = None, **_: Any) -> None:
        if not exchange:
            return
        binding, (exclusive, auto_delete) = self._binding(queue, exchange, routing_key), self.transport.declared.get(queue, (False, False))
        if (exclusive or auto_delete) and not self._must_be_stored(binding, exclusive):
            self.session.exchanges.temporary.setdefault(queue, TemporaryQueue(auto_delete))
        self.session.run(self.session.exchanges.bind(binding, auto_delete))

    def _must_be_stored(self, binding: Binding, exclusive: bool) -> bool:
        """For a short-lived queue. Celery sends to the queues of a direct exchange by name, and workers share a queue of tasks."""
        has_tasks = binding.queue in current_app.amqp.queues
        if binding.kind == "direct":
            return has_tasks or bool(self.state.exchanges.get(binding.exchange, {}).get("durable", True))
        return has_tasks and binding.kind == "topic" and not exclusive

    def queue_unbind(self, queue: str, exchange: str = "", routing_key: str = "", arguments: object = None, **_: Any) -> None:
        self.session.run(self.session.exchanges.unbind(self._binding(queue, exchange, routing_key)))

    def queue_purge(self, queue: str, **_: Any) -> int:
        if temporary := self.session.exchanges.temporary.get(queue):
            count = len(temporary.feed)
            temporary.feed.clear()
            return count
        try:
            return int(self._request("queue purge", queue)["count"])
        except NotFound:
            return 0

    def queue_delete(self, queue: str, if_unused: bool = False, if_empty: bool = False, **_: Any) -> int:
        if queue in self.session.exchanges.temporary:
            self._delete_temporary(queue)
            return 0
        info = self.show_queue(queue)
        if (if_unused and info.get("workers")) or (if_empty and (info.get("ready") or info.get("scheduled"))):
            return 0
        self.session.run(self.session.exchanges.unbind_all(lambda binding: binding.queue == queue))
        self.transport.declared.pop(queue, None)
        count = self.queue_purge(queue)
        try:
            self._request("queue remove", queue)
        except Error as error:
            if error.name not in ("NOT_FOUND", "WRONG_STATE"):  # a queue with leases or dead letters stays
                raise
        return count

    def _delete_temporary(self, queue: str) -> None:
        async def delete() -> None:
            self.session.exchanges.delete_temporary(queue)
        block(self.session.loop, delete())
        self.transport.declared.pop(queue, None)

    def after_reply_message_received(self, queue: str) -> None:
        if queue in self.transport.declared:
            self.queue_delete(queue)

    # ---- publishing

    def basic_publish(self, message: Table, exchange: str, routing_key: str, **_: Any) -> None:
        self._inplace_augment_message(message, exchange, routing_key)
        session, payload, headers, once = self.session, dumps(message).encode(), message["headers"], SEND_ONCE.get()
        task_id = str(headers.get("id") or "")
        options: Table = {"priority": self._get_message_priority(message), "delay": _delay(headers), "retention": 0, "inherit": False,
                          "max_attempts": ATTEMPTS_MAX, "headers": headers_for(task_id)}
        reply = None if task_id or exchange else _reply_of(message, routing_key)

        async def submit(queue: str) -> None:
            if reply:
                return await _store_reply(Store(session.client), payload, *reply)
            send = functools.partial(session.client.submit, safe_name(str(headers.get("task") or queue)), payload, queue=safe_name(queue),
                                     key=digest(once, task_id, queue) if once and task_id else "", **options)
            await (until_accepted(send) if task_id else send())

        async def stored_queues(may_be_short: bool) -> set[str]:
            find = functools.partial(session.exchanges.stored_queues, exchange, routing_key or "", may_be_short)
            return await (until_accepted(find) if task_id else find())

        async def route() -> None:
            queues = await stored_queues(may_be_short=True)
            may_lack_its_queue = session.exchanges.shortage and not queues
            receivers, *_ = await asyncio.gather(session.exchanges.broadcast(exchange, routing_key or "", payload), *map(submit, queues))

            # Only a task waits for the whole list. Other messages, such as events, often have no receiver.
            if task_id and may_lack_its_queue and not receivers:
                await asyncio.gather(*map(submit, await stored_queues(may_be_short=False)))

        # A worker's own events must not block its event loop during an outage. Celery buffers them, and does not retry this error.
        own_event, link = in_worker() and not current_task and exchange == current_app.conf.event_exchange, session.client._link
        if own_event and not link.connection and not link.over:
            raise OperationalError(link.trouble)
        try:
            session.run(route() if exchange else submit(routing_key))
        except (Network, Timeout) as error:
            if own_event:
                raise OperationalError(str(error)) from None
            raise

    # ---- consuming

    def basic_qos(self, prefetch_size: int = 0, prefetch_count: int = 0, apply_global: bool = False) -> None:
        """Celery also calls this when the size of its pool changes."""
        self.prefetch_count = prefetch_count or CREDIT_MAX
        slots = self.worker.slots() if self.worker else 0
        self.session.tell(self.session.leases.set_limit, self.prefetch, self.prefetch_count, slots)

    def basic_consume(self, queue: str, no_ack: bool, callback: Callable[[Any], object], consumer_tag: str, **_: Any) -> str:
        session, consumer = self.session, Consumer(self, queue, collections.deque(), no_ack, callback)
        if worker := _lifecycle.worker_of(callback):
            consumer.worker = self.worker = worker
            worker.attach(session)
            self.basic_qos(prefetch_count=self.prefetch_count)
        if temporary := session.exchanges.temporary.get(queue):
            consumer.feed = temporary.feed
        else:
            prefetch = Prefetch(NO_ACK_PREFETCH) if no_ack else self.prefetch
            consumer.registration = session.run(session.leases.consume(safe_name(queue), prefetch, consumer.feed))
        self.transport.consumers[self, consumer_tag] = consumer
        session.tell(session.wake)
        return consumer_tag

    def basic_cancel(self, consumer_tag: str) -> None:
        if not (consumer := self.transport.consumers.pop((self, consumer_tag), None)) or not (session := self.transport.live_session()):
            return
        temporary = session.exchanges.temporary.get(consumer.queue)
        if consumer.registration:
            session.tell(session.leases.cancel, consumer.registration)
        elif temporary and temporary.auto_delete and all(one.feed is not temporary.feed for one in self.transport.consumers.values()):
            self._delete_temporary(consumer.queue)

    def basic_get(self, queue: str, no_ack: bool = False, **_: Any) -> Any:
        session = self.session
        if temporary := session.exchanges.temporary.get(queue):
            return self.take(temporary.feed, no_ack)
        return self.take(session.run(session.leases.fetch(safe_name(queue))), no_ack) if self._size(queue) else None

    def take(self, feed: Feed, no_ack: bool, worker: _lifecycle.Lifecycle | None = None) -> Any:
        """The next message of the feed, or None."""
        while True:
            try:
                data, lease = feed.popleft()
            except IndexError:
                return None
            if lease and (obstacle := self.session.leases.obstacle(lease)):
                self._settle(lease, *obstacle)
                continue
            try:
                raw = loads(data)
                raw["properties"]["delivery_tag"] = tag = next(self.tags)
                raw["properties"]["delivery_info"]["redelivered"] = bool(lease and lease.redelivered)
                raw["properties"][ORIGIN] = (lease.queue, self.session.client._link.welcome["store"], lease.task) if lease else ()
                message = self.Message(raw, channel=self)
            except Exception as error:  # the decoder also builds the types that an application has registered
                log.error("discarded a message that is not in kombu's format: %r", error)
                self._settle(lease, "Reject", f"the payload is not a kombu message: {error!r}")
                continue

            starts_later = worker and worker.reports_start(message)

            # Only a worker's default strategy discards a notice. Any other consumer might run it.
            if NOTICE in message.properties and not (starts_later and _was_cancelled(self.session, message)):
                self._settle(lease, "Complete")
                continue

            if lease and not starts_later and not (self.session.claim(lease) if no_ack else self.session.begin(lease)):
                self._settle(lease, "Release")
                continue
            if no_ack:
                self._settle(lease, "Complete")
            else:
                self.unacknowledged[tag] = feed, data, lease
                message.hillock_lease = lease and (self.session, lease)
            return message

    def _settle(self, lease: Lease | None, verb: str, text: str = "") -> None:
        if lease and (session := self.transport.live_session()):
            session.tell(session.leases.settle, lease, verb, clip(text))

    def basic_ack(self, delivery_tag: int, multiple: bool = False) -> None:
        for tag in [tag for tag in list(self.unacknowledged) if tag <= delivery_tag] if multiple else [delivery_tag]:
            if (held := self.unacknowledged.pop(tag, None)) and held[2] and (session := self.transport.live_session()):
                session.tell(session.leases.acknowledge, held[2])

    def basic_reject(self, delivery_tag: int, requeue: bool = False) -> None:
        if held := self.unacknowledged.pop(delivery_tag, None):
            feed, data, lease = held
            if requeue and not lease and (session := self.transport.live_session()):
                feed.appendleft((data, None))
                session.tell(session.wake)

            if not requeue:
                self._settle(lease, "Reject", "the Celery worker rejected the message")
            elif lease and lease.once and lease.failure and (session := self.transport.live_session()):
                session.tell(session.leases.settle, lease, "Reject", lease.failure)  # a failed at-most-once task must not run again
            else:
                self._settle(lease, "Release")

    def basic_recover(self, requeue: bool = False) -> None:
        for tag in reversed(list(self.unacknowledged)):  # each goes to the front
            self.basic_reject(tag, requeue=True)

    def close(self) -> None:
        for channel, tag in list(self.transport.consumers):
            if channel is self:
                self.basic_cancel(tag)

        for _, _, lease in list(self.unacknowledged.values()):
            if lease and lease.once and (session := self.transport.live_session()):
                session.tell(session.leases.abandon, lease)
        self.basic_recover()
        super().close()


def _abandon(session: Session) -> None:
    """Ends the session of a connection that was dropped without being closed."""
    session.tell(lambda: None if session.client._link.over else asyncio.ensure_future(session.close()))


class Transport(virtual.Transport):
    Channel = Channel
    driver_type = driver_name = scheme = "hillock"
    connection_errors = (*virtual.Transport.connection_errors, Error)
    implements = virtual.Transport.implements.extend(asynchronous=True, exchange_type=frozenset(("direct", "topic", "fanout")))
    default_connection_params: Table = {}  # a URL without a host selects HILLOCK_URL

    def __init__(self, client: Any, **options: Any) -> None:
        super().__init__(client, **options)
        self.state = virtual.BrokerState()
        self.consumers: collections.OrderedDict[tuple[Channel, str], Consumer] = collections.OrderedDict()
        self.declared: dict[str, tuple[bool, bool]] = {}  # whether a queue is exclusive, and whether it is auto_delete
        self._session: Session | None = None
        self._unregister = contextlib.ExitStack()

    def driver_version(self) -> str:
        return VERSION

    # ---- the connection

    def live_session(self) -> Session | None:
        return self._session if self._session and not self._session.inherited() else None

    @property
    def session(self) -> Session:
        """A child of fork gets a session of its own. It leaves the parent's consumers and unacknowledged messages alone."""
        if session := self.live_session():
            return session
        if not (given := self.client):
            raise Closed("the connection is closed")
        if given.transport_options.get("global_keyprefix"):
            raise ImproperlyConfigured("Hillock has no global_keyprefix; use a namespace: hillock://HOST/NAMESPACE")
        parts = {name: getattr(given, name) for name in ("hostname", "port", "userid", "password", "virtual_host")}
        nodes = [split_url(url) for url in given.alt] or [{**parts, "transport": self.scheme}]
        nodes[0]["ssl"] = nodes[0].get("ssl") or given.ssl
        self.consumers.clear()
        self._session = session = Session(address(nodes, given.transport_options), given.connect_timeout, _lifecycle.is_drained(),
                                          _lifecycle.node_name())
        self._finalizer = weakref.finalize(self, _abandon, session)
        self._finalizer.atexit = False
        return session

    def establish_connection(self) -> Any:
        self.session.check()
        return super().establish_connection()

    def verify_connection(self, connection: object) -> bool:
        """The session reconnects by itself, so it counts as connected until the broker has refused it."""
        if (session := self.live_session()) and session.client._link.over:
            self.close_connection(self)
        return self._session is not None

    def close_connection(self, connection: object) -> None:
        self._unregister.close()
        super().close_connection(connection)
        session, self._session = self.live_session(), None
        if session:
            self._finalizer.detach()
            block(session.loop, session.close())

    # ---- delivering

    def _dispatch(self) -> bool:
        """Passes one message to its consumer, if there is one. The consumers take turns.

        The turn of a stored queue goes to the earliest delivery of any of them, which keeps the broker's priorities across queues."""
        session = self.session
        session.check()
        session.start_receiving()

        turns = list(self.consumers.items())
        stored = iter(sorted((one for _, one in turns if one.registration and one.feed), key=Consumer.next_position))
        for key, one in turns:
            consumer = next(stored, None) if one.registration else one
            if consumer and (message := consumer.channel.take(consumer.feed, consumer.no_ack, consumer.worker)) is not None:
                self.consumers.move_to_end(key)
                if NOTICE in message.properties:
                    _announce(message, consumer.callback)
                else:
                    consumer.callback(message)
                return True
        return False

    def drain_events(self, connection: object, timeout: float | None = None) -> None:
        until = time.monotonic() + (float("inf") if timeout is None else timeout)
        while not self._dispatch():
            if (left := until - time.monotonic()) <= 0:
                raise socket.timeout()
            self.session.wait(min(left, 1))

    def register_with_event_loop(self, connection: object, loop: Any) -> None:
        self._unregister.close()
        session, (reader, writer) = self.session, socket.socketpair()
        for end in (reader, writer):
            self._unregister.enter_context(end).setblocking(False)

        def readable() -> None:
            with contextlib.suppress(BlockingIOError):
                reader.recv(4096)
            if all(self._session is session and self._dispatch() for _ in range(DISPATCH_MAX)):
                session.tell(session.wake)

        def unregister() -> None:
            session.doorbell = None
            if not session.inherited():  # a child of fork shares the parent's poller
                loop.remove(reader.fileno())
        self._unregister.callback(unregister)
        loop.add_reader(reader.fileno(), readable)
        session.doorbell = writer
        session.tell(session.wake)


class TlsTransport(Transport):
    scheme = "hillocks"
