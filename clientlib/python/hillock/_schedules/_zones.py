"""A time zone as the list of offset changes that a schedule carries. The broker reads no time zone files, so the client sends this list."""

from __future__ import annotations

import datetime
import time
import zoneinfo

from .._net._wire import Table
from ..errors import InvalidInput, NotFound

DAY, YEARS, CHANGES_MAX = 86400, 30, 128  # the same horizon and limit as in the C library


def changes(name: str, now: float | None = None) -> list[tuple[int, int]]:
    """Returns (from, offset from UTC) in seconds: first the present offset, then each change of the next 30 years."""
    try:
        zone = zoneinfo.ZoneInfo(name)
    except (zoneinfo.ZoneInfoNotFoundError, OSError):
        raise NotFound(f"time zone {name!r} not found: expected a name like Europe/Berlin (is tzdata installed?)") from None
    except ValueError:
        raise InvalidInput(f"invalid time zone {name!r}: expected a name like Europe/Berlin") from None

    def offset(at: int) -> int:
        return int((datetime.datetime.fromtimestamp(at, zone).utcoffset() or datetime.timedelta()).total_seconds())
    start = int(time.time() if now is None else now)
    found = [(0, offset(start))]
    for high in range(start + DAY, start + YEARS * 365 * DAY, DAY):
        if offset(high) != found[-1][1] and len(found) < CHANGES_MAX:
            low = high - DAY
            while high - low > 1:
                middle = (low + high) // 2
                low, high = (middle, high) if offset(middle) == found[-1][1] else (low, middle)
            found.append((high, offset(high)))
    return found


def with_zone(spec: Table) -> Table:
    """Completes a ScheduleInfo that names its zone: in `zone_name`, or in `zone` as a string or a ZoneInfo."""
    zone = spec.get("zone") or spec.get("zone_name")
    if not isinstance(zone, (str, datetime.tzinfo)) or not zone:
        return spec
    if not spec.get("cron"):  # the times of an interval do not depend on a zone
        return {**spec, "zone_name": str(zone), "zone": []}
    return {**spec, "zone_name": str(zone), "zone": [(0, 0)] if str(zone) == "UTC" else changes(str(zone))}
