"""Runs Celery on Hillock. Importing this module registers the URL schemes hillock:// and hillocks:// (TLS) for brokers and result backends.

    import hillock.celery
    app = Celery("shop", broker="hillock://localhost", backend="hillock://localhost")

See docs/guides/celery.md."""

# mypy: disable-error-code="import"

from __future__ import annotations

from celery import signals
from celery.app.backends import BACKEND_ALIASES
from celery.app.control import Control
from celery.backends.base import Backend as _Backend
from kombu.transport import TRANSPORT_ALIASES

from . import _control, _flower, _lifecycle, _outage

TRANSPORT_ALIASES.update(hillock=f"{__name__}._transport:Transport", hillocks=f"{__name__}._transport:TlsTransport")
BACKEND_ALIASES.update(hillock=f"{__name__}._backend:Backend", hillocks=f"{__name__}._backend:Backend")
Control.broadcast = _control.with_cancellation(Control.broadcast)
_Backend.chord_error_from_stack = _control.sparing_the_body(_Backend.chord_error_from_stack)


def _extend_worker(**_: object) -> None:
    """The imports are late because only a worker needs Celery's worker package."""
    from celery.worker.control import Panel

    from ._backend import storing_together
    from ._requests import on_task_received
    signals.task_received.connect(on_task_received)
    Panel.data["revoke"] = storing_together(Panel.data["revoke"])


def _enable_worker_sync(**_: object) -> None:
    """Celery enables mingle, by which a new worker learns the revoked tasks, and gossip only for the transports that it lists."""
    from celery.worker.consumer import Gossip, Mingle
    for step in (Gossip, Mingle):
        step.compatible_transports = {*step.compatible_transports, "hillock"}


signals.import_modules.connect(_flower.on_import_modules)
signals.worker_init.connect(_extend_worker)
signals.worker_init.connect(_enable_worker_sync)
signals.worker_init.connect(_outage.on_worker_init)
signals.worker_init.connect(_lifecycle.on_worker_init)
signals.worker_shutdown.connect(_lifecycle.on_worker_shutdown)
signals.worker_ready.connect(_outage.on_worker_ready)
signals.worker_shutting_down.connect(_outage.on_worker_shutting_down)
signals.worker_shutting_down.connect(_outage.keep_request_to_stop)
