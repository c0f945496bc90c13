"""Compares a typed value with what a reader would get."""

import contextlib
import dataclasses
import functools
import json
import typing
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from typing import Any


class RoundTrip:
    """The declared type decides the form in which a value arrives, but no content may be lost."""

    def __init__(self, value_type: object, converts: Callable[[Any, Any], bool]) -> None:
        """`converts` tells whether its second argument is the first one in another type."""
        self._value_type = value_type
        self._converts = converts

    def check(self, given: Any, read: Any, place: str = "value") -> None:
        """Raise a TypeError that names the first place that differs, but not its content."""
        fields = _fields(read)
        if fields is not None and isinstance(given, Mapping):
            # A dict is the input of the class. A model has its own rules for that, such as aliases.
            if not hasattr(read, "__pydantic_validator__") and given.keys() - fields.keys():
                raise _changed(given, read, place)
        elif fields is not None and (given_fields := _fields(given)) is not None:
            if _class_of(given) is not _class_of(read) or given_fields.keys() != fields.keys():
                raise _changed(given, read, place)
            for name, one in given_fields.items():
                self.check(one, fields[name], f"{place}.{name}")
        elif isinstance(given, Mapping) and isinstance(read, Mapping) and len(given) == len(read):
            for (name, one), read_name in zip(given.items(), read, strict=True):
                if name not in read and not self._is_same_key(name, read_name):
                    raise _changed(given, read, place)
                self.check(one, read[name if name in read else read_name], f"{place}[...]")
        elif _is_array(given) and _is_array(read) and len(given) == len(read):
            for at, one in enumerate(given):
                self.check(one, read[at], f"{place}[{at}]")
        elif not _is_equal(given, read) and not self._is_conversion(given, read):
            raise _changed(given, read, place)

    def _is_same_key(self, given: object, read: object) -> bool:
        if given is None or isinstance(given, int | float):
            return json.dumps(given) == read and not self._is_ambiguous(given, read)
        return self._is_conversion(given, read)

    def _is_conversion(self, given: object, read: object) -> bool:
        if type(given) is type(read) or self._is_ambiguous(given, read):
            return False
        return self._converts(given, read)

    def _is_ambiguous(self, given: object, read: object) -> bool:
        """A reader of a union tells its members apart, so their type is a part of the content."""
        return any(type(given) in one and type(read) in one for one in self._unions)

    @functools.cached_property
    def _unions(self) -> list[list[object]]:
        kinds = [self._value_type]
        for kind in kinds:
            kinds.extend(one for one in _parts_of(kind) if one not in kinds)
        unions = (one for one in kinds if typing.get_origin(one) is typing.Union)
        return [[_origin_of(member) for member in typing.get_args(one)] for one in unions]


def _parts_of(kind: Any) -> Iterable[object]:
    if dataclasses.is_dataclass(kind) or typing.is_typeddict(kind):
        # Within a model, pydantic also resolves the names that are local to a function.
        with contextlib.suppress(NameError):
            return typing.get_type_hints(kind).values()
    elif hasattr(kind, "__pydantic_validator__"):
        return [one.annotation for one in kind.model_fields.values()]
    return typing.get_args(kind)


def _origin_of(kind: Any) -> object:
    """The class of an annotation such as `list[int]`, an `Annotated` or a `NewType`."""
    inner = getattr(kind, "__origin__", None) or getattr(kind, "__supertype__", None)
    return kind if inner is None else _origin_of(inner)


def _is_array(value: object) -> bool:
    return isinstance(value, list | tuple)


def _class_of(value: object) -> object:
    """pydantic makes a subclass for each argument of a generic model."""
    return getattr(value, "__pydantic_generic_metadata__", {}).get("origin") or type(value)


def _fields(value: Any) -> dict[str, Any] | None:
    """None unless it is a dataclass or a model. Their own == may ignore fields, or be missing."""
    kind: Any = type(value)
    if dataclasses.is_dataclass(kind):
        names = [one.name for one in dataclasses.fields(kind) if one.init or one.compare]
        return {name: getattr(value, name, None) for name in names}
    if hasattr(kind, "__pydantic_validator__"):
        names = [name for name, one in kind.model_fields.items() if not one.exclude]
        declared = {name: vars(value).get(name) for name in names}
        return {**declared, **(value.model_extra or {})}
    return None


def _is_equal(given: Any, read: Any) -> bool:
    if isinstance(given, datetime) and isinstance(read, datetime):
        # In the hour that a time zone repeats, a time equals none of another zone.
        return given == read or given.isoformat() == read.isoformat()
    kind: Any = type(given)
    if kind.__eq__ is object.__eq__ and kind is type(read):
        return getattr(given, "__dict__", None) == getattr(read, "__dict__", None)
    result = given == read
    # Arrays such as NumPy's compare item by item.
    return bool(result.all() if hasattr(result, "all") else result)


def _changed(given: object, read: object, place: str) -> TypeError:
    before, after = type(given).__name__, type(read).__name__
    what = "with other content" if before == after else f"as {after}"
    return TypeError(
        f"{place}: this {before} would be read {what}; "
        "use a value_type that reads back what it stores, or convert the value"
    )
