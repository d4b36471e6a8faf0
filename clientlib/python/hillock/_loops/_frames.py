"""Keeps the package's wrappers out of the application's tracebacks."""

from __future__ import annotations


def drop_frame(error: BaseException) -> None:
    """Takes the frame that has caught it out of its traceback. A bare `raise` leaves it out, but only from Python 3.11 on."""
    if traceback := error.__traceback__:
        BaseException.with_traceback(error, traceback.tb_next)  # its class may refuse assignments


class _HiddenFrame:
    """An exception that leaves its block loses the frame of that block. Where each call counts, use `drop_frame` in an `except`."""

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error is not None:
            drop_frame(error)


hidden_frame = _HiddenFrame()
