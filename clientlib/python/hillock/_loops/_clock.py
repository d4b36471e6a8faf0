"""The clock of the package's timers and timeouts. It keeps running while a test freezes `time.monotonic`, as freezegun does."""

import functools
import time

# freezegun also replaces every module attribute that refers to time.monotonic, but it does not look inside a partial.
monotonic = (functools.partial(time.clock_gettime, time.CLOCK_MONOTONIC) if hasattr(time, "clock_gettime") else
             functools.partial(time.monotonic))
