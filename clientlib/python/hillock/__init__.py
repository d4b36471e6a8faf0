"""Hillock for Python: write a function, and it can be called from anywhere."""

# A pickle names the module of each class and function in it. Modules that define something a user can pickle therefore stay in this
# folder. The sub-packages, apart from celery, hold the rest.

from . import blocking, steps
from ._batching import Batching
from ._blobs import Blob
from ._hooks import current_task
from ._job import Context
from ._live import Event, Holder
from ._loop import Stream
from ._net import _wire  # noqa: F401  # programs of 0.3.0 that write their own frames import it from here
from ._policy import RetryPolicy
from ._queue_admin import Demand, KeyLimit, KeyState, QueueLimits
from ._shared import close
from ._task_admin import Changes
from ._task_records import FailedAttempt, Reason, ScheduleRecord, SearchResult, TaskRecord
from ._tasks import Update
from .app import App
from .client import VERSION, Client, Reservation
from .errors import (Cancelled, Closed, Error, Internal, InvalidInput, Network, NotDelivered, NotFound, Permanent, Permission, QueueFull,
                     RateLimited, Retry, StepFailed, TimeLimitExceeded, Timeout, Transient)
from .events import Namespace, apublish, asubscribe, publish, subscribe
from .function import Function
from .outbox import Outbox, OutboxTask
from .remote import Remote, afind, find
from .reserved import Addressed, Reserved
from .steps import Child, Steps, Suspended, Winner
from .task import Task
from .values import FLATBUFFERS, JSON, PICKLE, Codec, structure
from .workflow import Chain, Group, GroupTask, Signature, Workflow, chain, group

# Programs may import these from hillock.steps, which ranks too low to import all of them itself.
vars(steps).update(Context=Context, Remote=Remote, Task=Task)

__version__ = VERSION
__all__ = ["Addressed", "App", "Batching", "Blob", "Cancelled", "Chain", "Changes", "Child", "Client", "Closed", "Codec", "Context",
           "Demand", "Error", "Event", "FLATBUFFERS", "FailedAttempt", "Function", "Group", "GroupTask", "Holder", "Internal",
           "InvalidInput", "JSON", "KeyLimit", "KeyState", "Namespace", "Network", "NotDelivered", "NotFound", "Outbox", "OutboxTask",
           "PICKLE", "Permanent", "Permission", "QueueFull", "QueueLimits", "RateLimited", "Reason", "Remote", "Reservation", "Reserved",
           "Retry", "RetryPolicy", "ScheduleRecord", "SearchResult", "Signature", "StepFailed", "Steps", "Stream", "Suspended", "Task",
           "TaskRecord", "TimeLimitExceeded", "Timeout", "Transient", "Update", "Winner", "Workflow", "afind", "apublish", "asubscribe",
           "blocking", "chain", "close", "current_task", "find", "group", "publish", "structure", "subscribe"]
