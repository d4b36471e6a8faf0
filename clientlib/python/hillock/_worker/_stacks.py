"""Says where another thread is, for a log line.

Its frames are not touched. Up to Python 3.11, reading them can start a garbage collection that lets the thread go on, and the process then
hangs or crashes. faulthandler writes the stacks without creating an object."""

from __future__ import annotations

import faulthandler
import re
import tempfile
import traceback

UNKNOWN = "  (the stack is not available)"


def stack_of(thread: int) -> str:
    """faulthandler knows no greenlets, and lists only the newest 100 threads."""
    try:
        with tempfile.TemporaryFile() as file:
            faulthandler.dump_traceback(file, all_threads=True)
            file.seek(0)
            dump = file.read().decode(errors="replace")
    except OSError:
        return UNKNOWN

    if not (section := re.search(rf"^Thread 0x0*{thread:x}\b.*\n((?:  .*\n)+)", dump, re.MULTILINE)):
        return UNKNOWN

    innermost_first = re.findall(r'^  File "(.*)", line (\d+) in (.*)$', section[1], re.MULTILINE)
    frames = [traceback.FrameSummary(path, int(line), name) for path, line, name in reversed(innermost_first)]
    return "".join(traceback.format_list(frames)).rstrip()
