"""Dataclasses, attrs classes and pydantic models: reads the state of an object, and makes one from a state without its constructor.
Also names the sender's classes and finds them again among those that the receiver has loaded."""

from __future__ import annotations

import dataclasses
import functools
import importlib
import inspect
import logging
import sys
import types
import weakref
import zlib
from collections.abc import Iterable
from typing import Any, NamedTuple

from .._annotations import signature_of
from .._scripts import MAIN, local_name, places, script_name
from ._hints import descendants, hints_of, name_of
from ._notes import SentClass

PRIVATE = "."  # in front of the name of a model's private attribute
_LIBRARIES = ("builtins", "enum", "typing", "pydantic")
sent_here: weakref.WeakValueDictionary[tuple[str, str], type] = weakref.WeakValueDictionary()


def pydantic_version(kind: Any) -> int:
    """0 if it is no pydantic model."""
    return 2 if hasattr(kind, "__pydantic_fields_set__") else 1 if hasattr(kind, "__fields_set__") else 0


def is_attrs_class(kind: Any) -> bool:
    """A class that is also a dataclass counts as that."""
    return hasattr(kind, "__attrs_attrs__") and not dataclasses.is_dataclass(kind)


def is_data_class(kind: Any) -> bool:
    """True for a dataclass and for a class of attrs."""
    return dataclasses.is_dataclass(kind) or is_attrs_class(kind)


def is_record(kind: Any) -> bool:
    return isinstance(kind, type) and (is_data_class(kind) or bool(pydantic_version(kind)))


class AttrsField(NamedTuple):
    """An attribute of an attrs class, in the terms of dataclasses.Field."""
    init: bool
    default: Any
    default_factory: Any
    parameter: str  # of the constructor
    converts: bool


def _attrs_field(attribute: Any) -> AttrsField:
    attrs, default, missing = sys.modules["attr"], attribute.default, dataclasses.MISSING
    is_factory = isinstance(default, attrs.Factory)
    return AttrsField(attribute.init, missing if is_factory or default is attrs.NOTHING else default,
                      default.factory if is_factory and not default.takes_self else missing,
                      getattr(attribute, "alias", None) or attribute.name.lstrip("_"), bool(attribute.converter))


def construct(kind: Any, fields: dict[str, Any]) -> Any:
    """Calls the constructor with the values of these fields."""
    if is_attrs_class(kind):
        fields = {getattr(fields_of(kind).get(name), "parameter", name): item for name, item in fields.items()}
    return kind(**fields)


@functools.lru_cache(1024)
def _constructor_fields(kind: Any) -> frozenset[str] | None:
    """The names that `construct` takes, or None if it takes any."""
    if is_attrs_class(kind):
        return frozenset(name for key, field in fields_of(kind).items() if field.init for name in (key, field.parameter))
    parameters = signature_of(kind).parameters
    return None if any(one.kind is one.VAR_KEYWORD for one in parameters.values()) else frozenset(parameters)


def unknown_fields(kind: Any, names: Iterable[str]) -> set[str]:
    """Those of the names that a dataclass, a class of attrs or a NamedTuple does not have."""
    known = getattr(kind, "_fields", None) or fields_of(kind)
    if not (unknown := set(names).difference(known)):
        return unknown
    taken = _constructor_fields(kind)
    return set() if taken is None else unknown - taken


@functools.lru_cache(1024)
def fields_of(kind: Any) -> dict[str, Any]:
    if version := pydantic_version(kind):
        return dict(kind.model_fields if version == 2 else kind.__fields__)
    if is_attrs_class(kind):
        return {attribute.name: _attrs_field(attribute) for attribute in kind.__attrs_attrs__}
    return {field.name: field for field in dataclasses.fields(kind)}


def key_of(kind: Any, name: str) -> str:
    """The key of a model's field in the JSON form."""
    field = fields_of(kind).get(name)
    return getattr(field, "serialization_alias", None) or getattr(field, "alias", None) or name


def extra_policy(kind: Any) -> Any:
    return kind.model_config.get("extra") if pydantic_version(kind) == 2 else kind.__config__.extra


def is_required(kind: Any, name: str) -> bool:
    field = fields_of(kind)[name]
    return bool(field.is_required() if pydantic_version(kind) == 2 else field.required)


def may_exclude(kind: Any, name: str) -> bool:
    """Whether the model declares that its dump leaves out this field, or parts of it."""
    info = getattr(field := fields_of(kind).get(name), "field_info", field)
    return any(getattr(info, option, None) for option in ("exclude", "exclude_if", "include"))


def hint_of(kind: Any, name: str) -> Any:
    if pydantic_version(kind) and name in fields_of(kind):  # pydantic has resolved local names and type variables
        field = fields_of(kind)[name]
        return field.annotation if pydantic_version(kind) == 2 else field.outer_type_
    return hints_of(kind).get(name, Any)


def _converts(kind: Any) -> bool:
    if version := pydantic_version(kind):
        decorators = getattr(kind, "__pydantic_decorators__", None)
        lists = [getattr(decorators, name, 0) for name in ("validators", "field_validators", "root_validators", "model_validators")]
        lists += [getattr(kind, name, 0) for name in ("__validators__", "__pre_root_validators__", "__post_root_validators__")]
        marks = [mark for field in fields_of(kind).values() for mark in field.metadata] if version == 2 else []
        return any(lists) or any(hasattr(mark, "func") for mark in marks)
    source = getattr(getattr(kind.__init__, "__code__", None), "co_filename", "")
    if is_attrs_class(kind):
        has_converters = any(field.converts for field in fields_of(kind).values())
        return has_converters or hasattr(kind, "__attrs_post_init__") or not source.startswith("<attrs generated")
    generated = source == "<string>"
    return hasattr(kind, "__post_init__") or hasattr(kind, "__pydantic_validator__") or not generated


@functools.lru_cache(1024)
def describe(kind: Any) -> SentClass:
    layout = converts = 0
    if is_record(kind):
        shapes = [(name, name_of(hint_of(kind, name)), [mark for mark in getattr(field, "metadata", ()) if " at 0x" not in repr(mark)])
                  for name, field in fields_of(kind).items()]
        converts = int(_converts(kind))
        layout = zlib.crc32(repr([shapes, converts]).encode())
    bases = [base.__name__ for base in kind.__mro__[1:] if base.__module__.partition(".")[0] not in _LIBRARIES]
    return SentClass(kind.__module__, kind.__qualname__, layout, converts, bases, script_name(kind.__module__))


def loaded(sent: SentClass) -> Any:
    """The class of that name in this process, or None. It imports nothing and runs no `__getattr__`."""
    for module in places(sent.module, sent.script):
        found: Any = sys.modules.get(module)
        for name in sent.name.split("."):
            found = vars(found).get(name) if isinstance(found, (type, types.ModuleType)) else None
        if isinstance(found, type):
            return found
    return sent_here.get((sent.module, sent.name))


def _has_place(sent: SentClass) -> bool:
    """False for a class that was made at run time."""
    return all(map(str.isidentifier, sent.name.split("."))) and sent.module.partition(".")[0] not in (*_LIBRARIES, "types", "abc")


@functools.lru_cache(1024)
def _import_once(module: str) -> None:
    try:
        importlib.import_module(module)
    except Exception as error:  # the handler may not even use the value
        logging.getLogger("hillock").warning("the stored objects of module %.80r get their JSON form, because its import has failed: %r",
                                             module, error)


def import_class(sent: SentClass) -> None:
    """Only for a value that the receiver has written itself. It also waits for an import in another thread, and never runs a script."""
    is_script = sent.module.rpartition(".")[2] in MAIN or local_name(sent.module) in MAIN
    if not is_script and _has_place(sent) and not loaded(sent):
        _import_once(sent.module)


def is_gone(sent: SentClass) -> bool:
    """True if the class's module is loaded and lacks it."""
    return _has_place(sent) and not loaded(sent) and places(sent.module, sent.script)[0] in sys.modules


def matching(sent: SentClass, kind: type, by_name: bool) -> Any:
    """The sender's class, if it is `kind` or a subclass. `by_name`: also a class of the same name in another module."""
    if (own := loaded(sent)) and kind in own.__mro__ and "<locals>" not in sent.name:
        return own
    if kind.__module__ == "builtins":
        return None
    if own and kind in own.__mro__:
        return own
    name, family = sent.name.partition("[")[0].rpartition(".")[2], list(descendants(kind))
    same = [one for one in family if (one.__module__, one.__qualname__) == (sent.module, sent.name)]
    if not same and (by_name or not own or sent.module in MAIN):
        same = [one for one in family if one.__qualname__ == sent.name] or [one for one in family if one.__name__.partition("[")[0] == name]
    return same[0] if same else None


def state_of(value: Any) -> dict[str, Any]:
    """Its fields and other attributes, without cached properties."""
    kind: Any = type(value)
    state = {name: item for name, item in getattr(value, "__dict__", {}).items()
             if name != "__orig_class__" and type(getattr(kind, name, None)).__name__ != "cached_property"}
    if not pydantic_version(kind):
        return {**state, **{name: getattr(value, name) for name in fields_of(kind) if hasattr(value, name)}}
    state.update(getattr(value, "__pydantic_extra__", None) or {})
    return {**state, **{PRIVATE + name: getattr(value, name) for name in kind.__private_attributes__ if hasattr(value, name)}}


def fields_set(value: Any) -> set[str]:
    return set(value.__pydantic_fields_set__ if pydantic_version(type(value)) == 2 else value.__fields_set__)


def _has_default(field: Any) -> bool:
    return field.default is not dataclasses.MISSING or field.default_factory is not dataclasses.MISSING


def _default(kind: Any, name: str) -> Any:
    field, version = fields_of(kind)[name], pydantic_version(kind)
    if version and not is_required(kind, name):
        return field.get_default(call_default_factory=True) if version == 2 else field.get_default()
    if not version and field.default is not dataclasses.MISSING:
        return field.default
    if not version and field.default_factory is not dataclasses.MISSING:
        return field.default_factory()
    raise ValueError(f"{name!r} is missing")


def restored(kind: Any, state: dict[str, Any], unset: list[str], onto: Any = None) -> Any:
    """An object with this state. `onto`: an object that the constructor has made, for the attributes that could not travel."""
    value, fields, version = object.__new__(kind) if onto is None else onto, fields_of(kind), pydantic_version(kind)
    absent = [name for name, field in fields.items()
              if name not in state and onto is None and (version or field.init or _has_default(field))]
    state = {**state, **{name: _default(kind, name) for name in absent}}
    private = {name[1:]: state.pop(name) for name in list(state) if name[:1] == PRIVATE}
    given = {name for name in state if name not in unset and name not in absent}
    if version:  # the sender's version of the class may have other fields and private attributes
        policy = extra_policy(kind)
        if policy == "forbid" and (odd := state.keys() - fields.keys()):
            raise ValueError(f"{kind.__name__} has no field {min(odd)!r} in this process")
        state = {name: item for name, item in state.items() if name in fields or policy == "allow"}
        given &= state.keys()
        defaults = {name: one.get_default() for name, one in kind.__private_attributes__.items() if name not in private and onto is None}
        private.update({name: item for name, item in defaults.items() if "Undefined" not in type(item).__name__})
    if version == 2:
        extra = {name: state.pop(name) for name in list(state) if name not in fields} if policy == "allow" else None
        if onto is not None:
            private = {**(onto.__pydantic_private__ or {}), **private}
        slots = {"__pydantic_fields_set__": given | fields_set(onto) - set(unset) if onto else given, "__pydantic_extra__": extra,
                 "__pydantic_private__": private if kind.__private_attributes__ else None}
        private = {name: item for name, item in slots.items() if item is not None or getattr(kind, name) is not None}
    elif version:
        private = {**{name: item for name, item in private.items() if name in kind.__private_attributes__}, "__fields_set__": given}
    for name in [*(name for name in fields if name in state), *(name for name in state if name not in fields)]:
        member = inspect.getattr_static(kind, name, None) if not version and hasattr(kind, name) else None
        if name not in fields and inspect.isroutine(member):
            raise ValueError(f"{name!r} is a method")
        if isinstance(member, types.MemberDescriptorType) or (hasattr(member, "__set__") and state.keys() <= fields.keys()):
            object.__setattr__(value, name, state[name])
        else:
            vars(value)[name] = state[name]
    for name, item in private.items() if version else ():
        object.__setattr__(value, name, item)
    return value
