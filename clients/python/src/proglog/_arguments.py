"""Checks and conversions of arguments. They raise TypeError or ValueError before any request."""

import inspect
import numbers
import re
from annotationlib import Format
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import UUID

type Data = bytes | bytearray | memoryview | str | UUID
type Duration = float | timedelta
type Start = str | int | datetime

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
COUNT_MAX = 2**53 - 1
_SECONDS_MAX = 100_000 * 86_400
_KEY_BYTES_MAX = 1_024
_KEYS_MAX = 1_000
PARTITIONS_MAX = 1_024


def to_bytes(data: object, what: str) -> bytes:
    if isinstance(data, bytes):
        return data
    if isinstance(data, str):
        return data.encode()
    if isinstance(data, bytearray | memoryview):
        return bytes(data)
    if isinstance(data, UUID):
        return str(data).encode()
    advice = "; for JSON, give the topic a value_type" if what == "value" else ""
    raise TypeError(f"{what} must be bytes or str, not {type(data).__name__}{advice}")


def to_count(value: object, what: str, low: int = 0, high: int = COUNT_MAX) -> int:
    if not isinstance(value, numbers.Integral) or isinstance(value, bool):
        raise TypeError(f"{what} must be an int, not {type(value).__name__}")
    if not low <= int(value) <= high:
        raise ValueError(f"{what} must be from {low} to {high}, not {value}")
    return int(value)


def to_flag(value: object, what: str) -> bool:
    if not isinstance(value, bool):
        raise TypeError(f"{what} must be a bool, not {type(value).__name__}")
    return value


def to_partition(value: object) -> int | None:
    return None if value is None else to_count(value, "partition", 0, PARTITIONS_MAX - 1)


def to_seconds(value: object, what: str, high: float = _SECONDS_MAX) -> float:
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if not isinstance(value, numbers.Real) or isinstance(value, bool):
        raise TypeError(f"{what} must be seconds or a timedelta, not {type(value).__name__}")
    if value < 0 or not value <= high:
        raise ValueError(f"{what} must be from 0 to {high} seconds, not {value}")
    return float(value)


def to_positive_seconds(value: object, what: str) -> float:
    seconds = to_seconds(value, what)
    if seconds == 0:
        raise ValueError(f"{what} must be more than 0")
    return seconds


def duration_fields(seconds: float) -> dict[str, int]:
    """Return the fields of a google.protobuf.Duration."""
    whole, micros = divmod(round(seconds * 1_000_000), 1_000_000)
    return {"seconds": whole, "nanos": micros * 1_000}


def to_signed_micros(value: object, what: str) -> int:
    if not isinstance(value, datetime):
        raise TypeError(f"{what} must be a datetime, not {type(value).__name__}")
    if value.utcoffset() is None:
        raise ValueError(f"{what} must have a time zone, as in datetime.now(UTC)")
    return (value - EPOCH) // timedelta(microseconds=1)


def to_micros(value: object, what: str) -> int:
    micros = max(0, to_signed_micros(value, what))
    if micros > COUNT_MAX:
        raise ValueError(f"{what} must be before the year 2255, not {value}")
    return micros


def from_micros(micros: int) -> datetime:
    return EPOCH + timedelta(microseconds=micros)


def to_name(name: object, what: str, length_max: int) -> str:
    if not isinstance(name, str):
        raise TypeError(f"the name of a {what} must be a str, not {type(name).__name__}")
    if not re.fullmatch(r"[A-Za-z0-9._-]+", name) or len(name) > length_max:
        raise ValueError(
            f"the name of a {what} must have 1 to {length_max} characters from A-Z, a-z, 0-9, "
            f'".", "_" and "-", not {name[:300]!r}'
        )
    # A member of an Enum would be formatted as its name rather than its value.
    return str.__str__(name)


def to_key(key: object, what: str = "key") -> bytes:
    """Convert a key that is to be looked up."""
    result = to_bytes(key, what)
    if not 1 <= len(result) <= _KEY_BYTES_MAX:
        raise ValueError(f"{what} must have 1 to {_KEY_BYTES_MAX} bytes, not {len(result)}")
    return result


def to_keys(keys: Iterable[Data], count_min: int) -> list[bytes]:
    if isinstance(keys, str | bytes):
        raise TypeError("keys must be a list of keys, not a single key")
    result = [to_key(key) for key in keys]
    to_count(len(result), "the number of keys", count_min, _KEYS_MAX)
    return result


def start_fields(start: object) -> dict[str, Any]:
    """Return the field `start` of a request."""
    if not isinstance(start, str | numbers.Integral | datetime):
        raise TypeError(f"start must be a str, an int or a datetime, not {type(start).__name__}")
    if start == "start":
        return {}
    if start == "end":
        return {"last_records": 0}
    if isinstance(start, str):
        raise ValueError(f'start must be "start", "end", an int or a datetime, not {start[:40]!r}')
    if isinstance(start, datetime):
        return {"append_time_unix_us": to_micros(start, "start")}
    number = to_count(start, "start", -COUNT_MAX)
    return {"offset": number} if number >= 0 else {"last_records": -number}


def check_function(value: object, what: str, argument_count: int) -> None:
    if not callable(value):
        raise TypeError(f"{what} must be callable, not {type(value).__name__}")
    try:
        # Annotations may have names that only a type checker imports.
        signature = inspect.signature(value, follow_wrapped=False, annotation_format=Format.STRING)
    except TypeError, ValueError:
        # Some built-in functions have no signature.
        return
    try:
        signature.bind(*range(argument_count))
    except TypeError as error:
        takes = "one argument" if argument_count else "no argument"
        raise TypeError(f"{what} must take {takes}: {error}") from None


def check_synchronous(value: object, what: str) -> None:
    if inspect.iscoroutinefunction(value):
        raise TypeError(f"{what} is a coroutine function; use proglog.aio")


def check_handler(handler: object) -> None:
    """A handler that cannot work would otherwise dead-letter or acknowledge every record."""
    check_function(handler, "handler", 1)
    if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise TypeError("handler is a generator function, so a call would not run it")


def check_stop(stop: object) -> None:
    if stop is not None and not hasattr(stop, "is_set"):
        raise TypeError(f"stop must be an Event, not {type(stop).__name__}")
