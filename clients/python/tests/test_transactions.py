"""What is particular to Python. The shared scenarios test the rest of transactions."""

import asyncio
import contextlib
import threading
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import pytest
from test_groups import work

from proglog import (
    Delivery,
    Log,
    LogError,
    Middleware,
    Staged,
    Topic,
    Transaction,
    aio,
    connect,
    job_identity,
    testing,
)
from proglog._errors import to_report
from proglog._transport import Transport


@dataclass
class Account:
    balance: int


def test_a_test_delivery_shows_typed_outputs(log: Log) -> None:
    accounts = log.topic("absent", value_type=Account)
    transaction = testing.delivery("input").transaction
    transaction.append(accounts, Account(3), key="ann")
    assert [one.data for one in transaction.staged(accounts)] == [Account(3)]
    assert [one and one.data for one in transaction.latest(accounts, ["ann"])] == [Account(3)]


def test_a_test_delivery_reads_the_given_records(log: Log) -> None:
    accounts = log.topic("absent", value_type=Account)
    transaction = testing.delivery("input").transaction
    for key, balance in [("ann", 1), ("ben", 2), ("ann", 3)]:
        transaction.given(accounts, Account(balance), key=key)
    assert [one.data for one in transaction.read(accounts, "ann")] == [Account(1), Account(3)]
    assert [one.offset for one in transaction.read(accounts, "ann", start=1)] == [2]
    assert transaction.latest(log.topic("other"), ["ann"]) == [None]
    transaction.expect(accounts, "ben", last_offset=1)
    assert transaction.staged(accounts) == []
    transaction.expect(accounts, "ann", last_offset=None)
    with pytest.raises(LogError, match="has a last record at offset 2"):
        transaction.staged(accounts)
    with pytest.raises(TypeError, match="test delivery"):
        log.transaction(lambda real: real.given(accounts, Account(1), key="ann"))


def test_a_command_takes_two_calls_and_names_its_job(
    log: Log, topic: Topic, monkeypatch: pytest.MonkeyPatch
) -> None:
    topic.append("opened", key="ann")
    requests = refuse(monkeypatch, "attempt", "")

    def command(transaction: Transaction) -> Staged:
        transaction.expect(topic, "ann", last_offset=transaction.read(topic, "ann")[-1].offset)
        return transaction.append(topic, "paid", key="ann")

    assert job_identity(log.transaction(command)) == "0-1"
    assert len(requests) == 2


def test_a_history_of_several_pages_is_whole(log: Log, topic: Topic) -> None:
    topic.append_all(topic.record(b"x" * 500_000, key="ann") for _ in range(10))
    history = log.transaction(lambda transaction: transaction.read(topic, "ann"))
    assert [one.offset for one in history] == list(range(10))


def test_another_clients_topic_is_refused(url: str, topic: Topic) -> None:
    with connect(url) as other, pytest.raises(TypeError, match="transaction's client"):
        other.transaction(lambda transaction: transaction.append(topic, "x"))


def test_an_append_that_is_not_awaited_fails_the_transaction(url: str, topic: Topic) -> None:
    async def main() -> None:
        async with aio.connect(url) as log:

            async def work(transaction: Transaction) -> None:
                await transaction.append(log.topic(topic.name), "awaited")
                transaction.append(log.topic(topic.name), "forgotten").close()

            await log.transaction(work)

    with pytest.raises(RuntimeError, match="not awaited"):
        asyncio.run(main())
    assert not list(topic.read())


def test_a_suppressed_error_and_a_late_call_append_nothing(url: str, topic: Topic) -> None:
    class Suppress(Middleware):
        def handle(self, records: Sequence[Delivery]) -> contextlib.suppress:
            return contextlib.suppress(KeyError)

    topic.append("input")
    stop, transactions = threading.Event(), []
    with connect(url, middleware=[Suppress()]) as log:
        own = log.topic(topic.name)

        def handle(record: Delivery) -> None:
            stop.set()
            transactions.append(record.transaction)
            record.transaction.append(own, "half")
            raise KeyError

        own.create_group("g").run(handle, stop=stop)
        with pytest.raises(RuntimeError, match="has ended"):
            transactions[0].append(own, "late")
    assert [one.text() for one in topic.read()] == ["input"]


PENDING = LogError("held", "unavailable", "TRANSACTION_PENDING", is_retryable=True)


def refuse(patch: pytest.MonkeyPatch, layer: str, method: str, *errors: LogError) -> list[str]:
    """Make the first calls of a method fail, and collect the requests of all."""
    real, rest, requests = getattr(Transport, layer), list(errors), []

    async def call(self: Transport, name: str, request: object, *args: Any, **more: Any) -> Any:
        if name.endswith(method):
            requests.append(str(request))
            if rest:
                raise rest.pop(0)
        return await real(self, name, request, *args, **more)

    patch.setattr(Transport, layer, call)
    return requests


def test_only_an_unknown_outcome_gives_a_retry_an_age(
    log: Log, topic: Topic, monkeypatch: pytest.MonkeyPatch
) -> None:
    lost = LogError("reset", "unavailable", is_retryable=True, may_be_done=True)
    requests = refuse(monkeypatch, "attempt", "Commit", PENDING, lost)
    log.transaction(lambda transaction: transaction.append(topic, "x"))
    assert ["retry_age" in one for one in requests[:3]] == [False, False, True]


def test_a_held_key_and_a_late_commit_use_no_attempt(
    topic: Topic, monkeypatch: pytest.MonkeyPatch
) -> None:
    expired = LogError("expired", "aborted", "CONDITION_EXPIRED")
    forgotten = LogError("forgotten", "failed_precondition", "COMMIT_UNKNOWN", may_be_done=True)
    refuse(monkeypatch, "call", "GetLatest", PENDING)
    refuse(monkeypatch, "attempt", "Commit", expired, forgotten)
    attempts = []

    def handle(record: Delivery) -> None:
        attempts.append(record.attempt)
        record.transaction.latest(topic, ["k"])

    topic.append("input")
    work(topic.create_group("g"), 3, handle, concurrency=2)
    # The expired condition is renewed without another call.
    assert attempts == [1, 1, 1]


def test_a_timeout_does_not_hide_an_open_transaction() -> None:
    error = to_report(LogError("late", "deadline_exceeded", may_be_done=True), PENDING)
    assert (error.reason, error.may_be_done) == ("TRANSACTION_PENDING", True)
