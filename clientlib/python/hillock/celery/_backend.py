"""The Celery result backend: states, results, saved groups and chords."""

# mypy: disable-error-code="import", allow-subclassing-any

from __future__ import annotations

import asyncio
import contextvars
import functools
import math
import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator
from typing import Any

from celery import exceptions, states
from celery.backends.base import KeyValueStoreBackend
from celery.canvas import maybe_signature
from celery.result import GroupResult, allow_join_result
from celery.utils.log import get_logger
from kombu.utils.encoding import bytes_to_str, ensure_bytes
from kombu.utils.url import maybe_sanitize_url

from .._loop import T, background, block, tell
from .._net._link import PASSING
from .._net._wire import Table
from ..client import Client
from ..errors import Error, Network, Timeout
from ._address import address, split_url
from ._chords import Chord, Claim
from ._outage import Unreachable, in_worker, make_room_for_error, stopping, unless_down
from ._store import Store, Subject, Watch, Write, each
from ._transport import ORIGIN, SEND_ONCE

logger = get_logger(__name__)
Callback = Callable[..., object]
_DEADLINE = contextvars.ContextVar("hillock_celery_deadline", default=0.0)  # of the `get` that the current read belongs to, or 0
_REVOKED: contextvars.ContextVar[list[tuple[Backend, Write]] | None] = contextvars.ContextVar("hillock_celery_revoked", default=None)


def storing_together(revoke: Callable[..., T]) -> Callable[..., T]:
    """Wraps the remote command `revoke`. Celery 5.6 stores one state after the other in it, while the worker does nothing else."""
    @functools.wraps(revoke)
    def command(*args: Any, **options: Any) -> T:
        collected: list[tuple[Backend, Write]] = []
        before = _REVOKED.set(collected)
        try:
            return revoke(*args, **options)
        finally:
            _REVOKED.reset(before)
            for backend in {backend for backend, _ in collected}:
                try:  # every worker stores the same states, and the first one suffices
                    backend._write([write for owner, write in collected if owner is backend], (states.SUCCESS, states.REVOKED))
                except Exception as error:
                    logger.warning("cannot store the state of the revoked tasks: %s", error)
    return command


def _subject(task_id: str, request: Any) -> Subject:
    """A task can store the state of another one, and then passes its own request."""
    if getattr(request, "id", None) != task_id:
        return Subject(task_id)
    properties = getattr(request, "properties", None) or {}
    return Subject(task_id, str(getattr(request, "task", None) or ""), *properties.get(ORIGIN, ()))


class Backend(KeyValueStoreBackend):
    """All instances in a process that have the same URL share one session."""

    supports_autoexpire = supports_native_join = True

    def __init__(self, app: Any = None, url: str | None = None, **options: Any) -> None:
        super().__init__(app=app, url=url, **options)
        nodes = [split_url(one) for one in (url or "hillock://").split(";")]
        self._address = address(nodes, self.app.conf.get("result_backend_transport_options") or {})

    def __reduce__(self, args: tuple[Any, ...] = (), kwargs: Table | None = None) -> Any:
        return super().__reduce__(args, {**(kwargs or {}), "url": self.url, "expires": self.expires})

    def as_uri(self, include_password: bool = False) -> str:
        urls = [one if one.startswith("hillock") else f"hillock+{one}" for one in (self.url or "hillock://").split(";")]
        return ";".join(urls if include_password else map(maybe_sanitize_url, urls))

    def exception_safe_to_retry(self, exc: BaseException) -> bool:
        if stopping() or 0 < _DEADLINE.get() <= time.monotonic():
            return False
        return isinstance(exc, (Network, Timeout)) or (isinstance(exc, Error) and exc.name in PASSING)

    def _run(self, work: Callable[[Store], Awaitable[T]], repeatable: bool = True) -> T:
        """During an outage, a worker repeats the work until it shuts down, and a `get` until its deadline."""
        until = _DEADLINE.get() or math.inf
        patient = bool(_DEADLINE.get()) or in_worker()

        async def checked(client: Client) -> T:
            while True:
                started = False
                try:
                    await client._link.ready(client._link.timeout)
                    await (store := Store(client)).check()
                    started = True
                    return await work(store)
                except Error as error:
                    if not (isinstance(error, (Network, Timeout)) or error.name == "UNAVAILABLE") or client._link.over:
                        raise
                    if not patient or stopping() or time.monotonic() >= until or (started and not repeatable):
                        raise Unreachable(error.text) if isinstance(error, Timeout) else error from None
                    logger.warning("the result backend is unreachable, trying again: %s", error)
                await asyncio.sleep(0.5)

        try:
            return self._address.wait(lambda client: unless_down(client._link, checked(client), until))
        except Error:
            if stopping():
                make_room_for_error()
            raise

    # ---- values

    def get(self, key: bytes) -> bytes | None:
        return self.mget([key])[0]

    def mget(self, keys: Iterable[bytes]) -> list[bytes | None]:
        return [record.value if record else None for record in self._run(lambda store: each(store.get, map(bytes_to_str, keys)))]

    def set(self, key: bytes, value: bytes | str) -> None:
        self._run(lambda store: store.set(bytes_to_str(key), ensure_bytes(value), self.expires or 0))

    def delete(self, key: bytes) -> None:
        self._run(lambda store: store.delete(bytes_to_str(key)))

    def _store_result(self, task_id: str, result: object, state: str, traceback: str | None = None, request: Any = None,
                      **options: Any) -> object:
        """As in Celery's own backends, a success is never overwritten."""
        meta = {**self._get_result_meta(result, state, traceback, request), "task_id": bytes_to_str(task_id)}
        key, value = bytes_to_str(self.get_key_for_task(task_id)), ensure_bytes(self.encode(meta))
        write = Write(key, value, self.expires or 0, _subject(meta["task_id"], request), interim=state not in states.READY_STATES)
        if state == states.REVOKED and request is None and (collected := _REVOKED.get()) is not None:
            collected.append((self, write))
        elif not (write.interim and (client := self._address.client()) and Store(client).replace_from_thread(write)):
            self._write([write], (states.SUCCESS,))
        return result

    def _write(self, writes: list[Write], final_states: Collection[str]) -> None:
        """Stores each state, unless its task already has one of the final states."""
        def is_final(write: Write) -> bool:
            return bool(write.found and write.found.newest and self.decode(write.found.newest.value)["status"] in final_states)
        while writes:
            stored = self._run(lambda store: each(store.attempt, writes))
            writes = [write for write, done in zip(writes, stored) if not (done or is_final(write))]

    # ---- waiting

    def get_many(self, task_ids: Iterable[str], timeout: float | None = None, interval: float | None = 0.5, no_ack: bool = True,
                 on_message: Callback | None = None, on_interval: Callback | None = None, max_iterations: int | None = None,
                 READY_STATES: Collection[str] = states.READY_STATES) -> Iterator[tuple[str, Table]]:
        """Yields each task's metadata as soon as it is ready. `interval` only sets how often `on_interval` is called."""
        started, interval = time.monotonic(), interval or 0.5
        until, next_tick = started + (timeout or float("inf")), started + interval
        waiting = {bytes_to_str(self.get_key_for_task(task_id)): task_id for task_id in task_ids}

        def in_time(read: Callable[[], T]) -> T:
            before = _DEADLINE.set(0 if max_iterations else until)
            try:
                return read()
            finally:
                _DEADLINE.reset(before)
        records = dict(zip(waiting, in_time(lambda: self._run(lambda store: each(store.get, waiting)))))
        values, watch, ticks = [(key, record.value) for key, record in records.items() if record], None, 1

        async def start_watch(store: Store) -> Watch:
            return Watch(store, {key: record.task if record else 0 for key, record in records.items() if key in waiting})
        try:
            while True:
                finished = []
                for key, value in values:
                    if key in waiting:
                        meta = self.decode_result(value)
                        if on_message:
                            on_message(meta)
                        if meta["status"] in READY_STATES:
                            finished.append(key)
                            self._cache[waiting[key]] = meta
                            yield waiting.pop(key), meta
                if not waiting or (max_iterations and ticks >= max_iterations):
                    return
                if (now := time.monotonic()) >= until:
                    raise exceptions.TimeoutError("The operation timed out.")
                if now >= next_tick:
                    next_tick, ticks = now + interval, ticks + 1
                    if on_interval:
                        in_time(on_interval)  # it reads the states of a chain's earlier tasks
                if not watch:
                    watch, finished = in_time(lambda: self._run(start_watch)), []
                values = block(background(), watch.next(finished, min(until, next_tick) - now))
        finally:
            if watch:
                tell(background(), watch.close)

    def wait_for(self, task_id: str, timeout: float | None = None, interval: float = 0.5, no_ack: bool = True,
                 on_interval: Callback | None = None, on_message: Callback | None = None) -> Table:
        self._ensure_not_eager()
        return dict(self.get_many([task_id], timeout, interval, on_message=on_message, on_interval=on_interval))[task_id]

    def wait_for_pending(self, result: Any, callback: Callback | None = None, propagate: bool = True, **options: Any) -> Any:
        meta = self.wait_for(result.id, **options)
        if meta["status"] in states.PROPAGATE_STATES and options.get("on_interval"):
            options["on_interval"]()  # as on Redis, the exception of a failed parent goes before the ChordError that it has caused
        result._maybe_set_cache(meta)
        return result.maybe_throw(propagate=propagate, callback=callback)

    # ---- chords

    def _on_chord(self, group_id: str, work: Callable[[Chord], Awaitable[T]], repeatable: bool = True) -> T:
        key = bytes_to_str(self.get_key_for_chord(group_id))
        return self._run(lambda store: work(Chord(store, key)), repeatable)

    def set_chord_size(self, group_id: str, chord_size: int) -> None:
        self._on_chord(group_id, lambda chord: chord.set_size(chord_size))

    def add_to_chord(self, group_id: str, result: object) -> None:
        self._on_chord(group_id, Chord.grow, repeatable=False)

    def apply_chord(self, header_result_args: tuple[str, Any], body: object, **_: Any) -> None:
        """The parts of a chord form a flat list. If the header has groups in it, its shape is saved for the callback's argument."""
        results = header_result_args[1]
        if type(results) in (list, tuple) and any(isinstance(one, GroupResult) for one in results):  # a generator must stay unread
            self.app.GroupResult(*header_result_args).save(backend=self)

    def on_chord_part_return(self, request: Any, state: str, result: object, **_: Any) -> None:
        if not (request.id and request.group):
            return
        part = ensure_bytes(self.encode([request.id, state, self.encode_result(result, state)]))
        if found := self._count_part(request, part):
            claim: Claim = found
            self._call_back(maybe_signature(request.chord, app=self.app), request.group, claim)
            if not claim.failure:
                self._on_chord(request.group, lambda chord: chord.close(claim))

    def _count_part(self, request: Any, part: bytes) -> Claim | None:
        """A repeat does no harm, so result_backend_always_retry applies here too."""
        retries, subject = 0, _subject(request.id, request)
        while True:
            try:
                return self._on_chord(request.group, lambda chord: chord.finish_part(subject, request.group_index, part))
            except Error as error:
                if not (self.always_retry and self.exception_safe_to_retry(error) and retries < self.max_retries):
                    raise
            retries += 1
            time.sleep(1)

    def _call_back(self, callback: Any, group_id: str, claim: Claim) -> None:
        step, before = "Join", SEND_ONCE.set(f"{group_id}/{claim.token}")
        try:
            values, step = self._header_values(group_id, claim), "Callback"
            callback.delay(values)
        except Exception as error:
            logger.exception("Chord %r raised: %r", group_id, error)
            self.chord_error_from_stack(callback, error if isinstance(error, exceptions.ChordError) else
                                        exceptions.ChordError(f"{step} error: {error!r}"))
        finally:
            SEND_ONCE.reset(before)

    def _header_values(self, group_id: str, claim: Claim) -> Any:
        if claim.failure:
            raise exceptions.ChordError(f"The chord cannot finish: {claim.failure}")
        if (header := self.restore_group(group_id, cache=False)) is not None:
            with allow_join_result():
                return header.get(timeout=self.app.conf.result_chord_join_timeout)
        values = []
        for task_id, state, value in map(self.decode, claim.results):
            if state in states.PROPAGATE_STATES:
                cause = self.exception_to_python(value)
                raise exceptions.ChordError(f"Dependency {task_id} raised {cause!r}") from cause
            values.append(value)
        return values
