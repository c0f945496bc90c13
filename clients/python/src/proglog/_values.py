"""Typed values, which are stored as JSON. Errors name the place in a value, never its content."""

import contextlib
import dataclasses
import enum
import functools
import json
import sys
import typing
from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from importlib import import_module
from typing import Any
from uuid import UUID

from ._round_trip import RoundTrip

# The default value type, whose values are not JSON.
BYTES: Any = bytes

# Converts parsed JSON. The second argument is its place, such as `value.items[2]`.
type Convert = Callable[[Any, str], Any]


# The JSON types that each type accepts, and how it is made from them.
_SCALARS: dict[object, tuple[tuple[type, ...], Callable[[Any], object]]] = {
    type(None): ((type(None),), lambda _: None),
    bool: ((bool,), bool),
    int: ((int,), int),
    float: ((int, float), float),
    str: ((str,), str),
    Decimal: ((str, int), Decimal),
    UUID: ((str,), UUID),
    date: ((str,), date.fromisoformat),
    datetime: ((str,), datetime.fromisoformat),
}


class NotJSONError(ValueError):
    """No type can match the value."""


class Codec:
    def __init__(self, value_type: object) -> None:
        self._convert = _converter(value_type, {})
        self._round_trip = RoundTrip(value_type, _converts)
        # Identifies the codec in a record, which could not be pickled with the codec itself.
        self.token = object()

    def encode(self, value: object) -> bytes:
        """Refuse a value that a worker could not decode, or would get with other content."""
        data = json.dumps(
            value, default=_to_json, allow_nan=False, ensure_ascii=False, separators=(",", ":")
        ).encode()
        self._round_trip.check(value, self.decode(data))
        return data

    def decode(self, data: bytes) -> Any:
        try:
            parsed = json.loads(data)
        except ValueError, RecursionError:
            raise NotJSONError("value is not valid JSON") from None
        return self._convert(parsed, "value")


def _is_pydantic(kind: object) -> bool:
    return hasattr(kind, "__pydantic_validator__")


@functools.lru_cache
def _adapter(kind: Any) -> Any:
    return import_module("pydantic").TypeAdapter(kind)


def _is_masked(stored: Any, given: Any) -> bool:
    if isinstance(stored, dict) and isinstance(given, Mapping):
        return any(map(_is_masked, stored.values(), given.values(), strict=False))
    if isinstance(stored, list) and isinstance(given, Collection):
        return any(map(_is_masked, stored, given, strict=False))
    return hasattr(given, "get_secret_value") and stored == "**********"


def _to_json(value: Any) -> object:
    kind: Any = type(value)
    if _is_pydantic(kind):
        dump = functools.partial(_adapter(kind).dump_python, value, by_alias=True, round_trip=True)
        stored = dump(mode="json")
        if _is_masked(stored, dump()):
            raise TypeError(
                f"pydantic would store a secret of {kind.__name__} as asterisks; "
                "give its field a field_serializer"
            )
        return stored
    if dataclasses.is_dataclass(kind):
        return {one.name: getattr(value, one.name) for one in dataclasses.fields(kind) if one.init}
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, UUID | Decimal):
        return str(value)
    if isinstance(value, set | frozenset):
        return list(value)
    raise TypeError(f"cannot store a value of the type {kind.__name__} as JSON")


def _converts(given: Any, read: Any) -> bool:
    """Whether `read` is `given` in another type, as a UUID and its string are."""
    if isinstance(read, set | frozenset) and isinstance(given, list | tuple):
        with contextlib.suppress(TypeError):
            return set(given) == read
    if isinstance(given, str) and isinstance(read, date | UUID | Decimal):
        with contextlib.suppress(KeyError, ValueError):
            return _to_scalar(type(read), given, "value") == read
    encoders: list[Callable[[Any], object]] = [_to_json]
    # The fields of a model have pydantic's formats.
    if "pydantic_core" in sys.modules:
        encoders.append(sys.modules["pydantic_core"].to_jsonable_python)
    for encoder in encoders:
        with contextlib.suppress(TypeError, ValueError, RuntimeError):
            if json.dumps(given, default=encoder) == json.dumps(read, default=encoder):
                return True
    return False


def _expect(value: Any, place: str, *kinds: type) -> Any:
    if type(value) not in kinds:
        names = " or ".join(kind.__name__ for kind in kinds)
        raise ValueError(f"{place} must be {names}, not {type(value).__name__}")
    return value


def _converter(kind: Any, known: dict[object, Convert]) -> Convert:
    """`known` has the classes that were met before, because one may contain itself."""
    origin, arguments = typing.get_origin(kind) or kind, typing.get_args(kind)
    if kind is Any or kind is object:
        return lambda value, _: value
    if hasattr(kind, "__supertype__"):
        return _converter(kind.__supertype__, known)
    if _is_pydantic(kind):
        return functools.partial(_to_model, _adapter(kind))
    if isinstance(kind, type) and (dataclasses.is_dataclass(kind) or typing.is_typeddict(kind)):
        return known.get(kind) or _class_converter(kind, known)
    if origin is typing.Literal or isinstance(kind, enum.EnumMeta):
        return functools.partial(_to_choice, list(arguments or kind))
    if origin is typing.Union:
        return functools.partial(_to_first, [_converter(one, known) for one in arguments])
    if origin in (dict, Mapping) and arguments[:1] in ((), (str,), (Any,)):
        item = _converter(arguments[1] if arguments else Any, known)
        return lambda value, place: {
            name: item(one, f"{place}[...]") for name, one in _expect(value, place, dict).items()
        }
    if origin in (list, Sequence, set, frozenset) or (origin is tuple and arguments[1:] == (...,)):
        item = _converter(arguments[0] if arguments else Any, known)
        make: Any = list if origin is Sequence else origin
        return lambda value, place: make(
            item(one, f"{place}[{at}]") for at, one in enumerate(_expect(value, place, list))
        )
    if isinstance(kind, type) and kind in _SCALARS:
        return functools.partial(_to_scalar, kind)
    raise TypeError(f"cannot read {kind!r} from JSON; a pydantic model supports more types")


def _class_converter(kind: Any, known: dict[object, Convert]) -> Convert:
    hints = typing.get_type_hints(kind)
    if typing.is_typeddict(kind):
        required = sorted(kind.__required_keys__)
    else:
        fields = [one for one in dataclasses.fields(kind) if one.init]
        hints = {one.name: hints[one.name] for one in fields}
        required = [f.name for f in fields if f.default is f.default_factory is dataclasses.MISSING]

    def convert(value: Any, place: str) -> object:
        _expect(value, place, dict)
        for name in required:
            if name not in value:
                raise ValueError(f"{place}.{name} is missing")
        # Unknown fields are ignored, so that producers can be upgraded first.
        names = [name for name in parts if name in value]
        return kind(**{name: parts[name](value[name], f"{place}.{name}") for name in names})

    known[kind] = convert
    parts = {name: _converter(hint, known) for name, hint in hints.items()}
    return convert


def _to_scalar(kind: type, value: Any, place: str) -> object:
    kinds, make = _SCALARS[kind]
    _expect(value, place, *kinds)
    with contextlib.suppress(ValueError, ArithmeticError):
        return make(value)
    raise ValueError(f"{place} is not a valid {kind.__name__}")


def _to_choice(choices: list[object], value: Any, place: str) -> object:
    stored = [one.value if isinstance(one, enum.Enum) else one for one in choices]
    if value not in stored:
        raise ValueError(f"{place} must be one of {stored}")
    return choices[stored.index(value)]


def _to_first(converters: list[Convert], value: Any, place: str) -> object:
    problems = []
    for convert in converters:
        try:
            return convert(value, place)
        except ValueError as error:
            problems.append(str(error))
    raise ValueError(", or ".join(problems))


def _to_model(adapter: Any, value: Any, place: str) -> object:
    try:
        return adapter.validate_json(json.dumps(value))
    except import_module("pydantic").ValidationError as error:
        problems = (f"{'.'.join([place, *map(str, e['loc'])])}: {e['msg']}" for e in error.errors())
        raise ValueError("; ".join(problems)) from None
