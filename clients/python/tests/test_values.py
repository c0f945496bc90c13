"""Typed values."""

from __future__ import annotations

import enum
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from importlib import import_module
from typing import Literal
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest

from proglog._values import Codec


class Size(enum.Enum):
    LARGE = "large"


@dataclass
class Item:
    id: int
    parts: list[Item] = field(default_factory=list)
    size: Size | Literal["any"] = "any"
    prices: dict[str, Decimal] | None = None
    owners: tuple[UUID, ...] = ()
    time: datetime | None = None


@dataclass
class Refund:
    id: int


def test_a_dataclass_keeps_its_types() -> None:
    codec, time = Codec(Item), datetime(2027, 1, 1, 0, 0, 0, 500_000, UTC)
    item = Item(1, [Item(2)], Size.LARGE, {"€": Decimal("0.10")}, (UUID(int=7),), time)
    assert codec.decode(codec.encode(item)) == item
    assert codec.decode(b'{"id":1,"new":2,"time":"2027-01-01T00:00:00.5Z"}') == Item(1, time=time)


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"secret", "not valid JSON"),
        (b'["secret"]', "value must be dict, not list"),
        (b'{"id": true}', "value.id must be int, not bool"),
        (b'{"id": 1, "parts": [{}]}', r"value.parts\[0\].id is missing"),
        (b'{"id": 1, "size": "secret"}', "value.size must be one of"),
        (b'{"id": 1, "prices": {"secret": "secret"}}', "not a valid Decimal"),
    ],
)
def test_an_error_names_the_place_but_not_the_content(data: bytes, message: str) -> None:
    with pytest.raises(ValueError, match=message) as caught:
        Codec(Item).decode(data)
    assert "secret" not in str(caught.value)


@pytest.mark.parametrize(
    ("kind", "value"),
    [(Item, "text"), (Item | Refund, Refund(1)), (float, float("nan")), (dict[int, int], {})],
)
def test_a_value_that_would_not_come_back_is_refused(kind: object, value: object) -> None:
    with pytest.raises((TypeError, ValueError)):
        Codec(kind).encode(value)


def test_a_pydantic_model_is_validated() -> None:
    # mypy would take seconds to check pydantic.
    pydantic = import_module("pydantic")
    model = pydantic.create_model("User", id=(UUID, pydantic.Field(alias="userId", strict=True)))
    codec, user = Codec(model), model(userId=UUID(int=7))
    assert codec.decode(codec.encode(user)) == user
    with pytest.raises(ValueError, match=r"value\.userId") as caught:
        codec.decode(b'{"userId": "secret"}')
    assert "secret" not in str(caught.value)


def test_a_secret_is_not_stored_as_its_mask() -> None:
    pydantic = import_module("pydantic")
    model = pydantic.create_model("Reset", token=(pydantic.SecretStr, ...))
    with pytest.raises(TypeError, match="field_serializer"):
        Codec(model).encode(model(token="secret"))
    note = pydantic.create_model("Note", text=(str, ...))
    assert Codec(note).encode(note(text="**********")) == b'{"text":"**********"}'


@dataclass
class PartialRefund(Refund):
    cents: int


@dataclass
class Tagged:
    tag: str | UUID


@dataclass(eq=False)
class Job:
    action: Refund | PartialRefund


@pytest.mark.parametrize(
    ("kind", "value", "message"),
    [
        (Job, Job(PartialRefund(1, 5)), "value.action: this PartialRefund would be read as Refund"),
        (Refund, PartialRefund(1, 5), "as Refund"),
        (Refund, {"id": 1, "secret": 5}, "as Refund"),
        (list[str | Decimal], ["secret", Decimal(1)], r"value\[1\]: this Decimal .* as str"),
        (Tagged, Tagged(UUID(int=7)), "value.tag: this UUID would be read as str"),
        (dict, {1: "secret", "1": ""}, "other content"),
        (float, 2**53 + 1, "as float"),
    ],
)
def test_a_value_that_would_change_is_refused(kind: object, value: object, message: str) -> None:
    with pytest.raises(TypeError, match=message) as caught:
        Codec(kind).encode(value)
    assert "secret" not in str(caught.value)


@pytest.mark.parametrize("options", [{"serialization_alias": "dry"}, {"validation_alias": "dry"}])
def test_a_field_that_would_get_its_default_is_refused(options: dict[str, object]) -> None:
    pydantic = import_module("pydantic")
    model = pydantic.create_model("Cleanup", dry_run=(bool, pydantic.Field(False, **options)))
    with pytest.raises(TypeError, match=r"value\.dry_run"):
        Codec(model).encode(model(dry=True, dry_run=True))


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Job, Job(Refund(1))),
        (Item, {"id": 1}),
        (list[float], (1, 2.5)),
        (dict, {"id": UUID(int=7), "tags": {"a"}, "refund": Refund(1), "counts": {404: 1}}),
        (object, datetime(2026, 1, 1, tzinfo=ZoneInfo("UTC"))),
        (datetime | None, "2026-01-01T00:00:00Z"),
        (list[UUID], [UUID(int=7).hex]),
        (set[int], [2, 1]),
        (datetime, datetime(2026, 10, 25, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"))),
    ],
)
def test_a_value_with_the_same_content_is_accepted(kind: object, value: object) -> None:
    assert Codec(kind).encode(value)


def test_a_model_may_exclude_a_field_and_have_untyped_ones() -> None:
    pydantic = import_module("pydantic")
    cache = (int, pydantic.Field(0, exclude=True))
    model = pydantic.create_model("Event", cache=cache, details=(dict, ...))
    details = {"at": datetime(2026, 1, 1, tzinfo=ZoneInfo("UTC"))}
    stored = Codec(model).encode(model(cache=1, details=details))
    assert stored == b'{"details":{"at":"2026-01-01T00:00:00Z"}}'
    with pytest.raises(TypeError, match="as NoneType"):
        Codec(model).encode(model(details={"ratio": float("nan")}))


def test_a_default_of_another_type_is_no_conversion() -> None:
    pydantic = import_module("pydantic")
    model = pydantic.create_model("Cap", to=(object, pydantic.Field("", serialization_alias="t")))
    with pytest.raises(TypeError, match=r"value\.to"):
        Codec(model).encode(model(to=Decimal(5)))
