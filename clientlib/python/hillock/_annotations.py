"""Reads signatures and annotations without failing on names that are not defined yet.

From Python 3.14 on, annotations are evaluated when they are first read. Use these functions instead of `inspect.signature` and
`__annotations__` for the application's code."""

from __future__ import annotations

import inspect
import sys
from typing import Any

if sys.version_info >= (3, 14):
    from annotationlib import Format, get_annotations

    def signature_of(function: Any, follow_wrapped: bool = True) -> inspect.Signature:
        return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)

    def annotations_of(owner: Any) -> dict[str, Any]:
        """Those of a function, or of a class without its bases. An undefined name becomes a ForwardRef."""
        return get_annotations(owner, format=Format.FORWARDREF) if callable(owner) else {}
else:
    signature_of = inspect.signature

    def annotations_of(owner: Any) -> dict[str, Any]:
        found = vars(owner).get("__annotations__") if inspect.isclass(owner) else getattr(owner, "__annotations__", None)
        return found if isinstance(found, dict) else {}
