"""The selector of the package's own threads.

It uses poll(2), which keeps nothing in the kernel. An epoll descriptor would be shared with a child of fork, which could then take the
parent's sockets out of it. It also does not need the hub of gevent, which stops working while the interpreter finalizes."""

from __future__ import annotations

import math
import select
import selectors
from collections.abc import Mapping
from typing import Any

from ._green import native

_native_poll = native(select, "poll") if hasattr(select, "poll") else None


def _descriptor_of(fileobj: Any) -> int:
    return fileobj if isinstance(fileobj, int) else int(fileobj.fileno())


class NativeSelector(selectors.BaseSelector):
    def __init__(self, poller: Any) -> None:
        self._poller = poller
        self._keys: dict[Any, selectors.SelectorKey] = {}  # by descriptor

    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        descriptor = _descriptor_of(fileobj)
        if descriptor in self._keys:
            raise KeyError(f"descriptor {descriptor} is already registered")

        reading = select.POLLIN if events & selectors.EVENT_READ else 0
        writing = select.POLLOUT if events & selectors.EVENT_WRITE else 0
        self._poller.register(descriptor, reading | writing)
        key = self._keys[descriptor] = selectors.SelectorKey(fileobj, descriptor, events, data)
        return key

    def unregister(self, fileobj: Any) -> selectors.SelectorKey:
        key = self._keys.pop(_descriptor_of(fileobj))
        self._poller.unregister(key.fd)
        return key

    def get_key(self, fileobj: Any) -> selectors.SelectorKey:
        return self._keys[_descriptor_of(fileobj)]

    def get_map(self) -> Mapping[Any, selectors.SelectorKey]:
        return self._keys

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        # Rounding down would wake the loop before its timer is due.
        timeout_ms = None if timeout is None else math.ceil(max(0, timeout) * 1000)

        ready = []
        for descriptor, happened in self._poller.poll(timeout_ms):
            # An error or a hangup concerns both the reader and the writer.
            readable = selectors.EVENT_READ if happened & ~select.POLLOUT else 0
            writable = selectors.EVENT_WRITE if happened & ~select.POLLIN else 0
            key = self._keys[descriptor]
            ready.append((key, (readable | writable) & key.events))
        return ready


def native_selector() -> selectors.BaseSelector:
    """Windows has no poll, and no fork either."""
    return NativeSelector(_native_poll()) if _native_poll else selectors.SelectSelector()
