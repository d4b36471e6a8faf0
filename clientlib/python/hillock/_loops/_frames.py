"""Keeps the package's wrappers out of the application's tracebacks."""

from __future__ import annotations

from types import TracebackType


class _HiddenFrame:
    """An exception that leaves its block loses the frame of that block. Before Python 3.11, the interpreter puts the frame back."""

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: TracebackType | None) -> None:
        if error is not None and traceback is not None:
            BaseException.with_traceback(error, traceback.tb_next)  # its class may refuse assignments


hidden_frame = _HiddenFrame()
