"""The arguments and results of one function as payloads, for its callers and for its worker."""

from __future__ import annotations

import contextlib
import functools
import inspect
import reprlib
import typing
from collections.abc import Callable, Sequence
from inspect import Parameter
from typing import Any

from ._annotations import signature_of
from ._functions._decorators import POSITIONAL, may_change_arguments, parameter_lists
from ._functions._details import details
from ._functions._inputs import Inputs, mapped
from ._job import Context, job_of
from ._structures import Step, methods_of, shrinker
from ._values._decode import Reader, Unverifiable
from ._values._encode import Form, Writer
from ._values._hints import Unknown, is_ambiguous, limits_of, name_of, parts_of, read_hints
from ._values._native import Test, is_native, native_json, native_test, passes
from ._values._notes import HEADER, SIMPLE, Noted, noted, to_json, typed, with_header, with_trailer
from ._values._records import is_record
from ._values._results import result_payload
from .errors import InvalidInput
from .values import FOREIGN, JSON, READER, Codec, checked, decoded, encoded, same_codec

Arguments = tuple[Sequence[Any], dict[str, Any]]
_TRIAL = Reader(trial=True)
_EXACT = SIMPLE | {bytes}
Passing = Callable[[Any, Any, Context], Arguments]


class WrongArguments(InvalidInput, TypeError):
    """The arguments do not fit the function's parameters."""


class _WithoutStructures(Writer):
    """Gives up at a structure, because shrinking it may have effects."""

    def form(self, value: Any, other: Step | None = None) -> Form:
        if shrinker(type(value)):
            raise Unverifiable
        return super().form(value, other)


def _short(text: str, most: int) -> str:
    """Parameters of an entry have 4 KiB together."""
    return " ".join(text.split()).encode()[:most].decode(errors="ignore")


def _notes_of(ctx: Context) -> str:
    """Takes the header away, so that the function sees only those of its caller. `awaiting` may ask twice."""
    job = job_of(ctx)
    if job.value_notes is None:
        job.value_notes = ctx.headers.pop(HEADER, "")
    return job.value_notes


class Contract:
    """What a caller knows of a function that it has found by name."""
    _reader = FOREIGN

    def __init__(self, service: str, codec: Codec, returns: Any) -> None:
        self.service, self._codec, self._returns, self._result_path = service, codec, returns, f"the result of {service}"

    @functools.cached_property
    def returns(self) -> Any:
        return self._returns

    @functools.cached_property
    def _returned_as_is(self) -> Test:
        return native_test(self.returns)

    def payload(self, args: tuple[Any, ...], named: dict[str, Any], ambiguous: bool = False) -> bytes:
        if self._codec.single:
            if len(args) + len(named) != 1:
                raise TypeError(f"{self.service}: the codec {self._codec.name} carries one argument")
            return self._codec.encode(*args, *named.values())
        if "$args" in named:
            raise InvalidInput(f'{self.service}: "$args" cannot be the name of an argument')
        if self._codec is JSON and not ambiguous and (
                not named and SIMPLE.issuperset(map(type, args)) or passes(is_native, [*args, named])):
            if data := native_json({"$args": args, **named} if args else named):
                return data
        try:
            whole = {"$args": list(args) if self._codec is JSON else args, **named} if args else named
            return encoded(self._codec, whole, self.service, ambiguous)
        except InvalidInput:
            for name, value in [*enumerate(args, 1), *named.items()]:  # which one it is
                encoded(self._codec, value, f"{self.service}, argument {name}")
            raise

    def bound(self, args: tuple[Any, ...], named: dict[str, Any]) -> inspect.BoundArguments | None:
        """The arguments with the names of their parameters, if those are known."""
        return None

    def converted(self, name: str, value: Any) -> Any:
        """The argument for this parameter as the worker will convert it, or else `value` itself."""
        return value

    def rest(self, args: tuple[Any, ...], named: dict[str, Any]) -> bytes:
        """The payload of a workflow's step, whose first argument will be an earlier result."""
        if self._codec.single and (args or named):
            raise TypeError(f"{self.service}: the codec {self._codec.name} carries one argument, which is the previous step's result")
        return b"" if self._codec.single else Contract.payload(self, args, named, True)

    def value(self, data: bytes, stored: bool = False) -> Any:
        """A result or a yielded item. `stored`: it comes from the journal of the task's parent."""
        if not data:
            return None
        value = decoded(self._codec, data, returns := self.returns, self._result_path)
        if type(value) is returns and returns in SIMPLE or passes(self._returned_as_is, value):
            return value
        return checked(value, returns, self._result_path, self._reader.of_journal if stored else self._reader)


class Binding:
    """One way in which a call's arguments may line up with the function's parameters. Only a decorated function has several."""

    def __init__(self, service: str, parameters: list[Parameter], hints: dict[str, Any], limits: dict[str, Callable[[Any], Any]],
                 partial: bool = False) -> None:
        self.service, self.hints, self.limits, self.whole = service, hints, limits, inspect.Signature(parameters)
        self.contexts = [one.name for one in parameters if Context in (hints.get(one.name), *typing.get_args(hints.get(one.name)))]
        self.signature = inspect.Signature([one for one in parameters if one.name not in self.contexts])
        self.partial = partial
        self.bind = self.signature.bind_partial if partial else self.signature.bind

    def _checked(self, name: str, value: Any, reader: Reader) -> Any:
        try:
            value = checked(value, self.hints.get(name, Any), path := f"{self.service}, argument {name}", reader)
            return self.limits[name](value) if name in self.limits else value
        except Unverifiable:
            return None
        except ValueError as error:
            if name not in self.limits:
                raise
            raise InvalidInput(f"{path}: got {reprlib.repr(value)}: {error}") from None

    def arguments(self, bound: inspect.BoundArguments, job: Context | None, reader: Reader) -> Arguments:
        for name, value in bound.arguments.items():
            one = self.signature.parameters[name]
            if one.kind is one.VAR_POSITIONAL:
                bound.arguments[name] = [self._checked(name, item, reader) for item in value]
            elif one.kind is one.VAR_KEYWORD:
                bound.arguments[name] = {key: self._checked(name, item, reader) for key, item in value.items() if key not in self.contexts}
            elif value is not None or one.default is not None:
                bound.arguments[name] = self._checked(name, value, reader)
        if self.contexts:
            bound.apply_defaults()
            given, bound = bound.arguments, self.whole.bind_partial()
            bound.arguments.update(given, **dict.fromkeys(self.contexts, job))
        return bound.args, bound.kwargs


class Signature(Contract):
    """What the function itself tells. Hints are read at the first use, when classes further down in its module are defined."""
    _reader = READER

    def __init__(self, service: str, codec: Codec, function: Callable[..., Any]) -> None:
        super().__init__(service, codec, Any)
        outer = function.func if isinstance(function, functools.partial) else function
        inner = inspect.unwrap(outer)
        self._decorated = inner is not outer and not hasattr(function, "__signature__")
        self._function, self._inner = function, inner if inspect.isroutine(inner) or inspect.isclass(inner) else inner.__call__
        self._parameters = list(signature_of(function).parameters.values())
        self._shapes: dict[tuple[Any, ...], tuple[Passing | None, list[tuple[int | str, Test]]]] = {}
        if codec.single and len(self._declared().signature.parameters) != 1:
            raise TypeError(f"{service}: the codec {codec.name} carries one argument")

    def _read_hints(self, extras: bool = False) -> dict[str, Any]:
        return read_hints(self._inner, extras)

    def _declared(self) -> Binding:
        return Binding(self.service, self._parameters, self._read_hints(), {})

    def bound(self, args: tuple[Any, ...], named: dict[str, Any]) -> inspect.BoundArguments | None:
        return self._fitting(args, named)[0][1]

    def converted(self, name: str, value: Any) -> Any:
        hint, one = self._hints.get(name, Any), self._bindings[0].signature.parameters.get(name)
        if self._codec is not JSON or len(self._bindings) > 1 or not one or one.kind in (one.VAR_POSITIONAL, one.VAR_KEYWORD):
            return value
        if hint is Any or value is None or hint in type(value).__mro__ or passes(native_test(hint), value):
            return value
        try:
            plain, note = (writer := _WithoutStructures()).form(value)
            data = typed(to_json(plain).encode(), note, [sent for _, sent in writer.classes.values()])
            return checked(noted(with_trailer(data)), hint, name, _TRIAL)
        except (InvalidInput, Unverifiable, RecursionError):
            return value

    def description(self) -> dict[str, object]:
        declared = self._declared()
        returns, parameters = name_of(declared.hints.get("return", Any)), declared.signature.parameters
        kinds = [name_of(declared.hints.get(name, Any)) for name in parameters]
        shown = [f"{name}: {kind}" + " = ..." * (one.default is not one.empty) for (name, one), kind in zip(parameters.items(), kinds)]
        return {"signature": _short(f"({', '.join(shown)}) -> {returns}", 800), "doc": _short(inspect.getdoc(self._function) or "", 800),
                "types": _short(f"({','.join(kinds)})->{returns}".replace(" ", ""), 400), "codec": self._codec.name}

    def takes_context(self) -> bool:
        return bool(self._declared().contexts)

    def details(self) -> dict[str, str]:
        """The rest of the description. Only a worker needs it."""
        declared = self._declared()
        return details(declared.signature.parameters.values(), declared.hints, self._inner)

    @functools.cached_property
    def _hints(self) -> dict[str, Any]:
        hints = self._read_hints()
        for part in parts_of(tuple[tuple(hints.values())]):  # type: ignore[misc]
            if isinstance(part, type):
                methods_of(part)  # from now on it is also expanded where there is no hint
        return hints

    @functools.cached_property
    def returns(self) -> Any:
        returns = self._hints.get("return", Any)
        yields = inspect.isgeneratorfunction(self._inner) or inspect.isasyncgenfunction(self._inner)
        return (*typing.get_args(returns), Any)[0] if yields else returns

    @functools.cached_property
    def _ambiguous(self) -> tuple[bool, bool]:
        """For the arguments and for the result."""
        return any(is_ambiguous(hint) for name, hint in self._hints.items() if name != "return"), is_ambiguous(self.returns)

    @functools.cached_property
    def _bindings(self) -> list[Binding]:
        limits = limits_of(lambda: self._read_hints(True))
        unclear = self._decorated and may_change_arguments(self._function)
        forms = parameter_lists(self._function, self._parameters) if unclear else [(self._parameters, False)]
        return [Binding(self.service, parameters, self._hints, limits, partial) for parameters, partial in forms]

    def _is_supplied(self, binding: Binding) -> bool:
        """Whether the parameters that this binding leaves out look like a decorator's: without a hint, or of a class such as a session."""
        hints = [self._hints.get(one.name, Any) for one in self._parameters if one.name not in binding.whole.parameters]
        return all(hint is Any or isinstance(hint, Unknown) or (isinstance(hint, type) and not is_record(hint) and hint.__module__ not in (
            "builtins", "datetime", "decimal", "uuid", "pathlib")) for hint in hints)

    def _fitting(self, args: Sequence[Any], named: dict[str, Any]) -> list[tuple[Binding, inspect.BoundArguments]]:
        """The bindings that take this number of arguments and these names."""
        fitting: list[tuple[Binding, inspect.BoundArguments]] = []
        mismatch = ""
        for binding in self._bindings:
            if fitting and fitting[0][0] is self._bindings[0] and not self._is_supplied(binding):
                if len({name in self._bindings[0].whole.parameters for name in binding.whole.parameters}) < 2:
                    continue  # unless the wrapper has kept some of the parameters and replaced others
            if not args and len(self._bindings) > 2 and len(binding.whole.parameters) < len(self._parameters):
                continue  # keywords stay keywords, because the wrapper may pass its own argument either way
            try:
                fitting.append((binding, binding.bind(*args, **named)))
            except TypeError as error:
                mismatch = mismatch or str(error)
        if not fitting:
            raise WrongArguments(f"{self.service}{self.description()['signature']}: {mismatch}; got {reprlib.repr([*args, named])}")
        return fitting

    def _bound(self, args: Sequence[Any], named: dict[str, Any], job: Context | None, reader: Reader) -> Arguments:
        fitting, refusals = self._fitting(args, named), []
        if len(fitting) > 1 and fitting[0][0] is not self._bindings[0]:
            fitting = self._best(fitting, args, named)
        for binding, bound in fitting:
            try:
                return binding.arguments(bound, job, reader)
            except InvalidInput as error:
                refusals.append(error)
        raise refusals[0]

    def _best(self, fitting: list[Any], args: Sequence[Any], named: dict[str, Any]) -> list[Any]:
        """A complete binding that leaves out only what a decorator is likely to supply, or else the first that needs no conversion."""
        if likely := [one for one in fitting if not one[0].partial and self._is_supplied(one[0])]:
            return likely
        for binding, bound in fitting:
            with contextlib.suppress(InvalidInput):
                binding.arguments(binding.bind(*args, **named), None, _TRIAL.exactly)
                return [(binding, bound)]
        return [one for one in fitting if self._is_supplied(one[0])] or fitting

    def _split_own(self, data: bytes) -> Arguments:
        """What the worker will read from a payload of this process."""
        data, options = with_header(data, self.service, {"headers": {}})
        return self._split(data, options["headers"].get(HEADER, ""))

    def _split(self, data: bytes, header: str) -> Arguments:
        whole = decoded(self._codec, data, dict, self.service, header, self.service) if data else {}
        if isinstance(named := whole.plain if isinstance(whole, Noted) else whole, dict):
            args = named.pop("$args", ())
            if isinstance(args := args.plain if isinstance(args, Noted) else args, (list, tuple)):
                return args, named
        raise InvalidInput(f"{self.service}: the payload must be an object with the arguments by name, got {reprlib.repr(named)}")

    def _shape(self, args: Sequence[Any], named: dict[str, Any]) -> Passing | None:
        """How to pass these arguments, if they need no conversion. It binds only the first call with these types and names."""
        key = (*map(type, args), *named, *map(type, named.values())) if named else tuple(map(type, args))
        if (shape := self._shapes.get(key)) is None:
            shape = self._new_shape(args, named)
            if len(self._shapes) < 256:
                self._shapes[key] = shape
        for place, test in shape[1]:
            if not passes(test, named[place] if isinstance(place, str) else args[place]):
                return None
        return shape[0]

    def _new_shape(self, args: Sequence[Any], named: dict[str, Any]) -> tuple[Passing | None, list[tuple[int | str, Test]]]:
        """With the tests that the lists and dicts among the arguments must pass, by position or name."""
        binding, tests = self._bindings[0], []
        try:
            places = binding.bind(*range(len(args)), **{name: name for name in named}).arguments
        except TypeError:
            return None, []
        for name, given in places.items():
            test = native_test(hint := self._hints.get(name, Any))
            for place in given if isinstance(given, (tuple, dict)) else [given]:
                if type(value := named[place] if isinstance(place, str) else args[place]) in (list, dict):
                    tests.append((place, test))
                elif not (hint in (Any, bytes) if type(value) is bytes else test(value)):
                    return None, []
        return None if binding.limits else self._passing(binding, len(args), bool(named)), tests

    def _passing(self, binding: Binding, count: int, named: bool) -> Passing | None:
        if self._decorated and (named or binding.contexts):  # a wrapper gets all that it can by position
            return None
        if not binding.contexts:
            return lambda args, named, job: (args, named)
        name, place = binding.contexts[0], list(binding.whole.parameters).index(binding.contexts[0])
        kinds = [one.kind for one in binding.whole.parameters.values()]
        if len(binding.contexts) > 1 or Parameter.VAR_KEYWORD in kinds:
            return None
        if kinds[place] in POSITIONAL and place <= count:
            return lambda args, named, job: ([*args[:place], job, *args[place:]], named)
        return None if kinds[place] is Parameter.POSITIONAL_ONLY else lambda args, named, job: (args, {**named, name: job})

    def payload(self, args: tuple[Any, ...], named: dict[str, Any], ambiguous: bool = False) -> bytes:
        """Raises what the worker would raise for these arguments, so that no task is made."""
        if self._codec.single or self._shape(args, named):
            return Contract.payload(self, args, named)
        if self._codec is not JSON:  # decoding may have effects, so only the names and the number of arguments are checked
            self._fitting(args, named)
            return Contract.payload(self, args, named)
        data = Contract.payload(self, args, named, self._ambiguous[0] and not _EXACT.issuperset(map(type, (*args, *named.values()))))
        self._bound(*self._split_own(data), None, _TRIAL)
        return data

    def arguments(self, job: Context) -> Arguments:
        """What to call the function with. Raises InvalidInput."""
        if job.headers or self._codec is not JSON:
            same_codec(self._codec, job.headers, self.service)
        if self._codec.single:
            hint = self._hints.get(next(iter(self._bindings[0].signature.parameters)), Any)
            return self._bound([decoded(self._codec, job.payload, hint, self.service)], {}, job, READER)
        args, named = self._split(job.payload, _notes_of(job))
        return how(args, named, job) if (how := self._shape(args, named)) else self._bound(args, named, job, READER)

    def rest(self, args: tuple[Any, ...], named: dict[str, Any]) -> bytes:
        data = super().rest(args, named)
        try:
            self._fitting((None, *args), named)
        except WrongArguments as error:
            raise WrongArguments(f"{error.text}, where None stands for the previous step's result; use si() to leave it out") from None
        if self._codec is JSON and not self._decorated:
            others, named = self._split_own(data)
            binding, bound = self._fitting((None, *others), named)[0]
            del bound.arguments[next(iter(bound.arguments))]
            binding.arguments(bound, None, _TRIAL)
        return data

    def step_arguments(self, job: Context, inputs: Inputs) -> Arguments:
        """As `arguments`, with earlier results as the first one."""
        same_codec(self._codec, job.headers, self.service)
        hint = self._hints.get(next(iter(self._bindings[0].signature.parameters), ""), Any) if self._codec.single else Any
        if isinstance(inputs.results, list):
            hint = (*typing.get_args(hint), Any)[0]
        first = mapped(inputs.results, lambda data: decoded(self._codec, data, hint, f"{self.service}, its input") if data else None)
        args, named = self._split(inputs.payload, _notes_of(job))
        return self._bound([first, *args], named, job, READER)

    def result(self, value: Any, for_step: bool = False) -> bytes:
        """The payload of a result or a yielded item. `for_step`: a later step of a workflow will read it."""
        if self._codec is JSON and (type(value) in SIMPLE or not self._ambiguous[1] and passes(is_native, value)):
            if data := native_json(value):
                return data
        if self._codec is JSON:
            return result_payload(value, self.returns, self._result_path, self._ambiguous[1], for_step)
        return encoded(self._codec, value, self._result_path)
