"""Compares a typed value with what a reader would get."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from datetime import datetime
from typing import Any


def check_unchanged(given: Any, read: Any, place: str = "value") -> None:
    """Raise a TypeError that names the first place at which they differ, but not its content."""
    fields = _fields(read)
    if fields is not None and isinstance(given, Mapping):
        # A dict is the input of the class. A model has its own rules for that, such as aliases.
        if not hasattr(read, "__pydantic_validator__") and given.keys() - fields.keys():
            raise _changed(given, read, place)
    elif fields is not None and _class_of(given) is _class_of(read):
        given_fields = _fields(given) or {}
        if given_fields.keys() != fields.keys():
            raise _changed(given, read, place)
        for name, one in given_fields.items():
            check_unchanged(one, fields[name], f"{place}.{name}")
    elif isinstance(given, Mapping) and isinstance(read, Mapping) and given.keys() == read.keys():
        for name, one in given.items():
            check_unchanged(one, read[name], f"{place}[...]")
    elif _is_array(given) and _is_array(read) and len(given) == len(read):
        for at, one in enumerate(given):
            check_unchanged(one, read[at], f"{place}[{at}]")
    elif not _is_equal(given, read):
        raise _changed(given, read, place)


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
        declared = {name: vars(value).get(name) for name in kind.model_fields}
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
