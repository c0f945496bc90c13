"""The driver for the shared scenarios.

test/system/clients/scenarios/README.md describes its protocol.

With the argument `sync`, each request has a thread, on which its coroutine never suspends. With
`asyncio`, all requests share one event loop.
"""

import asyncio
import contextlib
import functools
import inspect
import itertools
import json
import logging
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from contextvars import ContextVar
from dataclasses import asdict, dataclass
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from typing import Any

from driver_leaks import perform_others, take_census

import proglog
import proglog.aio
from proglog import (
    TLS,
    Appended,
    Delivery,
    LogError,
    Middleware,
    NewRecord,
    PermanentError,
    Record,
    job_id,
    job_identity,
)
from proglog._cron import Cron

Json = dict[str, Any]

IS_SYNC = sys.argv[1] == "sync"
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MILLISECOND = timedelta(milliseconds=1)
SETTINGS = {
    "partitions": "partitions",
    "partitioning": "partitioning",
    "retentionAgeMs": "retention_age",
    "maxRecordBytes": "max_record_bytes",
    "compaction": "compaction",
    "prefixDelimiter": "prefix_delimiter",
    "eraseDeletedKeys": "erase_deleted_keys",
    "keyTtlMs": "key_ttl",
    "leaseMs": "lease",
    "maxAttempts": "max_attempts",
    "retryDelayMs": "retry_delay",
}

output = threading.Lock()
clients: dict[str, Any] = {}
tokens: dict[str, str] = {}
cancels: dict[int, Future[None]] = {}
replies: dict[int, Future[Json]] = {}
call_numbers = itertools.count(1)
loggers: dict[str, Recorder] = {}
context: ContextVar[str | None] = ContextVar("context", default=None)
via = ContextVar("via", default="")


@dataclass
class Typed:
    id: int


class Recorder(logging.Logger):
    def __init__(self) -> None:
        super().__init__("driver")
        self.entries: list[Json] = []

    def handle(self, record: logging.LogRecord) -> None:
        text = logging.Formatter().format(record)
        self.entries.append({"level": record.levelname.lower(), "text": text})


@dataclass
class Via(Middleware):
    name: str

    @contextlib.contextmanager
    def append(self, topic: str, records: list[NewRecord]) -> Iterator[None]:
        for at, record in enumerate(records):
            names = record.headers.get("via", b"").decode() + self.name
            records[at] = record.replace(headers={"via": names})
        yield

    @contextlib.contextmanager
    def handle(self, records: Sequence[Delivery]) -> Iterator[None]:
        via.set(via.get() + self.name)
        yield


def write(message: Json) -> None:
    with output:
        print(json.dumps(message), flush=True)


async def resolve(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


def finish(coroutine: Any) -> Any:
    """Run a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("the coroutine has suspended")


def callback(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
    return (lambda argument: finish(function(argument))) if IS_SYNC else function


def to_new_record(fields: Json) -> NewRecord:
    options: Json = {"headers": fields.get("headers"), "id": fields.get("id")}
    if "delayMs" in fields:
        options["delay"] = fields["delayMs"] / 1_000
    if "notBeforeMs" in fields:
        options["not_before"] = EPOCH + fields["notBeforeMs"] * MILLISECOND
    if "clientTimeMs" in fields:
        options["client_time"] = EPOCH + fields["clientTimeMs"] * MILLISECOND
    if "ttlMs" in fields:
        options["ttl"] = fields["ttlMs"] / 1_000
    if fields.get("isDeletion"):
        return NewRecord.tombstone(fields.get("key", ""), **options)
    value: Any = fields.get("value")
    if "size" in fields:
        value = (value or "").encode().ljust(fields["size"], b".")
    return NewRecord(value, key=fields.get("key"), **options)


def to_start(position: Any) -> Any:
    match position:
        case {"offset": start} | {"cursor": start}:
            return start
        case {"last": count}:
            return -count or "end"
        case {"timeMs": ms}:
            return EPOCH + ms * MILLISECOND
    return position


def to_settings(request: Json) -> Json:
    given = request.get("settings", {}).items()
    return {
        SETTINGS[name]: value / 1_000 if name.endswith("Ms") else value for name, value in given
    }


def from_settings(settings: Json) -> Json:
    found = ((name, settings[own]) for name, own in SETTINGS.items() if own in settings)
    return {name: value // MILLISECOND if name.endswith("Ms") else value for name, value in found}


def from_record(record: Record | None) -> Json | None:
    if record is None:
        return None
    return {
        "offset": record.offset,
        "partition": record.partition,
        "timeMs": (record.time - EPOCH) // MILLISECOND,
        "key": record.key.decode(),
        "value": record.text(),
        "headers": {name: value.decode() for name, value in record.headers.items()},
        "isDeletion": record.is_deletion,
        "isExpiry": record.is_expiry,
        "ttlMs": None if record.ttl is None else record.ttl // MILLISECOND,
        "expiresAfterMs": record.expiry_time and (record.expiry_time - record.time) // MILLISECOND,
        "id": record.id,
        "notBeforeMs": record.not_before and (record.not_before - EPOCH) // MILLISECOND,
        "clientTimeMs": record.client_time and (record.client_time - EPOCH) // MILLISECOND,
        "originalOffset": record.original_offset,
        "writer": record.writer,
        "cursor": getattr(record, "cursor", None),
    }


def from_appended(result: Appended) -> Json:
    return {
        "offset": result.offset,
        "partition": result.partition,
        "isDuplicate": result.is_duplicate,
        "job": job_id(result),
        "identity": job_identity(result),
    }


def from_error(error: BaseException) -> Json:
    if isinstance(error, LogError):
        return {
            "kind": "log",
            "message": str(error),
            "code": error.code,
            "reason": error.reason,
            "metadata": error.metadata,
            "isRetryable": error.is_retryable,
            "mayBeDone": error.may_be_done,
            "appendedCount": error.appended_count,
        }
    if isinstance(error, asyncio.CancelledError):
        return {"kind": "canceled", "message": "canceled"}
    kind = "argument" if isinstance(error, TypeError | ValueError) else "other"
    return {"kind": kind, "message": str(error)}


async def ask(
    request: Json, event: Json, transaction: Any = None, staged: list[Any] | None = None
) -> Json:
    """Let the runner decide what a callback does."""
    number = next(call_numbers)
    pending = replies[number] = Future()
    # The reply may come after the handler was canceled.
    pending.set_running_or_notify_cancel()
    write({"id": request["id"], "event": {"call": number, **event}})
    reply = pending.result() if IS_SYNC else await asyncio.wrap_future(pending)
    topic_of = clients[request["client"]].topic
    for item in reply.get("stage", []):
        topic, record = topic_of(item["topic"]), to_new_record(item["record"])
        result = await resolve(transaction.append(topic, record, partition=item.get("partition")))
        if staged is not None:
            staged.append(result)
    if item := reply.get("expect"):
        transaction.expect(topic_of(item["topic"]), item["key"], last_offset=item["lastOffset"])
    if reply.get("skipsDuplicates"):
        transaction.skip_duplicates()
    if item := reply.get("read"):
        topic, partition = topic_of(item["topic"]), item.get("partition")
        records = await resolve(
            transaction.latest(topic, item["keys"], partition=partition)
            if "keys" in item
            else transaction.read(
                topic, item["key"], start=item.get("from", 0), partition=partition
            )
        )
        event = {"records": [from_record(one) for one in records]}
        return await ask(request, event, transaction, staged)
    time.sleep(reply.get("blockMs", 0) / 1_000)
    if reply.get("isUnknown"):
        raise proglog.UnknownJobError(reply["fail"])
    if "fail" in reply:
        cause = OSError(reply["cause"]) if "cause" in reply else None
        raise (PermanentError if reply.get("isPermanent") else RuntimeError)(
            reply["fail"]
        ) from cause
    return reply


def on_cancel(id: int, stop: Callable[[], object]) -> None:
    """The synchronous API has its own ways to stop. In asyncio, the task is canceled."""
    if IS_SYNC:
        cancels[id].add_done_callback(lambda _: stop())


def connect(request: Json) -> None:
    name, direct, tls = request["client"], request.get("direct", True), request.get("tls")
    tokens[name] = request.get("token", "")
    loggers[name] = Recorder()
    clients[name] = (proglog if IS_SYNC else proglog.aio).connect(
        request["urls"],
        token=(lambda: tokens[name]) if request.get("isTokenFunction") else request.get("token"),
        tls=tls and TLS(tls["caFile"], tls.get("certFile"), tls.get("keyFile")),
        timeout=request.get("timeoutMs", 30_000) / 1_000,
        wait_for_server=request.get("waitForServer", False),
        direct=direct.__contains__ if isinstance(direct, list) else direct,
        middleware=map(Via, request.get("middleware", [])),
        logger=loggers[name],
    )


async def append_each(topic: Any, request: Json) -> Json:
    started: list[Any] = []
    for fields in request["records"]:
        try:
            submitted = topic.submit(to_new_record(fields))
            started.append(submitted if IS_SYNC else await submitted)
            if request.get("reportsTaken"):
                write({"id": request["id"], "event": {"taken": len(started)}})
        except Exception as error:
            started.append(error)
    results = []
    for pending in started:
        try:
            if isinstance(pending, Exception):
                raise pending
            results.append({"ok": from_appended(pending.result() if IS_SYNC else await pending)})
        except Exception as error:
            results.append({"error": from_error(error)})
    return {"results": results}


async def append_all(topic: Any, request: Json) -> Json:
    def records() -> Iterator[NewRecord]:
        for count, fields in enumerate(request["records"], 1):
            if request.get("reportsTaken"):
                write({"id": request["id"], "event": {"taken": count}})
            yield to_new_record(fields)

    result = await resolve(topic.append_all(records(), partition=request.get("partition")))
    return {"count": result.appended_count, "duplicateCount": result.duplicate_count or None}


def options_of(request: Json, *names: str) -> Json:
    own = {"keyPrefix": "key_prefix", "omitValues": "omit_values", "startAfter": "start_after"}
    given = [name for name in ("key", "keyPrefix", "partition", *names) if name in request]
    options = {own.get(name, name): request[name] for name in given}
    if request.get("isFilterMissing"):
        options["key_prefix" if request["op"].endswith("Keys") else "key"] = None
    return options


async def copy_latest(log: Any, topic: Any, request: Json) -> None:
    (record,) = await resolve(topic.latest([request["key"]]))
    options = {"id": record.id} if request.get("keepsId") else {}

    async def stage(transaction: Any) -> None:
        await resolve(transaction.append(topic, record, **options))

    if request.get("isStaged"):
        await resolve(log.transaction(callback(stage)))
    else:
        await resolve(topic.append(record, **options))


async def run_transaction(log: Any, request: Json) -> Json:
    async def stage(transaction: Any) -> list[proglog.Staged]:
        staged: list[proglog.Staged] = []
        await ask(request, {}, transaction, staged)
        return staged

    results = [
        {
            "offset": -1 if one.offset is None else one.offset,
            "partition": one.partition or 0,
            "isDuplicate": bool(one.is_duplicate),
            "isCovered": "cursor" in request and proglog.cursor_covers(request["cursor"], one),
        }
        for one in await resolve(log.transaction(callback(stage)))
    ]
    return {"staged": results}


async def read(topic: Any, request: Json) -> Json:
    options = options_of(request, "follow")
    start = to_start(request.get("from", "start"))
    if "until" in request:
        options["until"] = to_start(request["until"])
    if request["op"] == "readBatches":
        return await emit_batches(topic.read_batches(start, **options), request)
    if request.get("reportsCaughtUp"):
        event = {"id": request["id"], "event": {"isCaughtUp": True}}
        options["on_caught_up"] = lambda: write(event)
    return await emit_records(topic.read(start, **options), request)


async def emit_batches(reader: Any, request: Json) -> Json:
    on_cancel(request["id"], lambda: reader.close())
    result: Json = {"count": 0, "sizes": []}
    while batch := next(reader, None) if IS_SYNC else await anext(reader, None):
        for record in [] if request.get("counts") else batch.records:
            write({"id": request["id"], "event": {"record": from_record(record)}})
        if request.get("follow") and batch.is_caught_up and not result.get("isCaughtUp"):
            write({"id": request["id"], "event": {"isCaughtUp": True, "cursor": batch.cursor}})
        result["count"] += len(batch.records)
        result["sizes"].append(len(batch.records))
        result |= {"cursor": batch.cursor, "isCaughtUp": batch.is_caught_up}
    return result


async def read_page(topic: Any, request: Json) -> Json:
    page = await resolve(topic.read_page(**options_of(request, "before", "limit")))
    for record in page.records:
        write({"id": request["id"], "event": {"record": from_record(record)}})
    return {"older": page.older, "cursor": page.cursor}


async def list_keys(topic: Any, request: Json) -> Json:
    page = {"limit": request.get("pageSize"), "page_token": request.get("pageToken")}
    keys = await resolve(
        topic.list_keys(**options_of(request, "omitValues", "order", "startAfter"), **page)
    )
    if request.get("pauses"):
        await ask(request, {"cursor": keys.cursor})
    return {
        **await emit_records(keys, request),
        "cursor": keys.cursor,
        "nextPageToken": keys.next_page_token,
    }


def from_erasure(erasure: Any) -> Json:
    return {
        "waitingTombstones": erasure.waiting_tombstones,
        "waitingFor": erasure.waiting_for.replace("_", "-"),
        "hasDueTime": erasure.due_time is not None,
    }


async def emit_records(reader: Any, request: Json) -> Json:
    on_cancel(request["id"], lambda: reader.close())
    for count in itertools.count(1):
        record = next(reader, None) if IS_SYNC else await anext(reader, None)
        if record is not None and not request.get("counts"):
            write({"id": request["id"], "event": {"record": from_record(record)}})
        if record is None or count == request.get("limit"):
            break
    await resolve(reader.close() if IS_SYNC else reader.aclose())
    return {"count": count - (record is None)}


async def transact(topic: Any, request: Json) -> Json:
    async def decide(records: list[Record | None]) -> list[NewRecord]:
        reply = await ask(request, {"records": [from_record(one) for one in records]})
        return [to_new_record(fields) for fields in reply.get("records", [])]

    result = await resolve(topic.transact(request["keys"], callback(decide)))
    return {"count": result.appended_count}


def seconds(request: Json, name: str) -> float | None:
    return request[name] / 1_000 if name in request else None


def stop_of(request: Json) -> threading.Event | None:
    stop = threading.Event()
    on_cancel(request["id"], stop.set)
    return stop if IS_SYNC else None


def from_delivery(record: Delivery) -> Json:
    return {
        "record": from_record(record),
        "attempt": record.attempt,
        "isLastAttempt": record.is_last_attempt,
        "job": job_id(record),
        "identity": job_identity(record),
        "idempotencyKey": record.idempotency_key,
        "data": asdict(record.data) if isinstance(record.data, Typed) else None,
    }


def from_waiting(job: Any) -> Json:
    return {
        "identity": job_identity(job),
        "offset": job.offset,
        "partition": job.partition,
        "value": job.record.text(),
        "dueMs": (job.due_time - EPOCH) // MILLISECOND,
        "reason": getattr(job, "reason", None),
    }


async def work(topic: Any, request: Json) -> None:
    size, limit = request.get("batchSize"), request.get("rateLimit")

    async def handle(given: Any) -> None:
        record = given[0] if size else given
        event = {"batch": [from_delivery(one) for one in given]} if size else from_delivery(record)
        variables = {"context": context.get(), "via": via.get()}
        context.set("of a handler")
        reply = await ask(request, {**event, **variables}, record.transaction)
        if reply.get("awaitsLeaseLoss"):
            wait = record.lease_lost.wait
            await resolve(wait() if IS_SYNC else asyncio.to_thread(wait))
        if reply.get("awaitsCancel"):
            try:
                await resolve(record.canceled.wait() if IS_SYNC else asyncio.Event().wait())
            except asyncio.CancelledError:
                if not reply.get("reportsCancel"):
                    raise
            if not reply.get("reportsCancel"):
                raise RuntimeError("canceled")
            reason = record.cancel_reason
            jobs = isinstance(reason, proglog.JobCanceledError) and reason.jobs
            reply = await ask(request, {"canceledJobs": jobs}, record.transaction)
        if "retryAfterMs" in reply:
            record.retry_after(seconds(reply, "retryAfterMs"))
        for index in reply.get("failAt", []):
            given[index].fail(RuntimeError("failed"))

    context.set(request.get("context"))
    if "from" in request:
        start = to_start(request["from"])
        await resolve(topic.create_group(request["group"], start=start, if_exists="keep"))
    group = topic.group(request["group"])
    running = (functools.partial(group.run_batches, size=size) if size else group.run)(
        callback(handle),
        concurrency=request.get("concurrency", 1),
        stop=stop_of(request),
        handler_timeout=seconds(request, "handlerTimeoutMs"),
        shutdown_timeout=seconds(request, "shutdownMs"),
        rate_limit=limit and (limit["records"], seconds(limit, "periodMs")),
    )
    await resolve(running)


async def perform_on_queue(log: Any, topic: Any, request: Json) -> Any:
    job = SimpleNamespace(offset=request.get("offset"), partition=request.get("partition", 0))
    match request["op"]:
        case "createQueue":
            options = {
                "partitions": request.get("partitions"),
                "after_dead_letter": request.get("afterDeadLetter"),
                "lease": seconds(request, "leaseMs"),
                "retention": seconds(request, "retentionMs"),
                "decode_grace": seconds(request, "decodeGraceMs"),
                "max_concurrency": request.get("maxConcurrency"),
                "max_rate": request.get("maxRate"),
                "rate_period": seconds(request, "ratePeriodMs"),
            }
            if "retryForMs" in request:
                options["retry_for"] = seconds(request, "retryForMs")
            await resolve(log.create_queue(topic.name, request["group"], **options))
        case "others":
            group = topic.group(request["group"])
            return {"failures": await perform_others(log, topic, group, IS_SYNC)}
        case "logs":
            return {"entries": loggers[request["client"]].entries}
        case "appendTyped":
            return from_appended(await resolve(topic.append(Typed(**request["data"]))))
        case "schedule":
            arguments = request["name"], request["cron"], request["value"]
            options = {"time_zone": request["timeZone"], "coalesce": "coalesce" in request}
            await resolve(topic.schedule(*arguments, **options, stop=stop_of(request)))
        case "listDelayed":
            return {"jobs": [from_waiting(one) for one in await resolve(topic.list_delayed())]}
        case "listRetrying":
            jobs = await resolve(topic.group(request["group"]).list_retrying())
            return {"jobs": [from_waiting(one) for one in jobs]}
        case "cancelDelayed":
            return {"isInTime": await resolve(topic.cancel_delayed(job))}
        case _:
            return await control(topic, request)


def to_ms(at: Any) -> int | None:
    return None if at is None else int((at - EPOCH) // MILLISECOND)


def from_status(status: Any) -> Json:
    return {
        "state": status.state,
        "isEnded": status.is_ended,
        "attempts": status.attempts,
        "reason": status.reason,
        "dueMs": to_ms(status.due_time),
        "blockedBy": status.blocked_by,
        "unknownCause": status.unknown_cause,
    }


def from_schedule(one: Any) -> Json:
    return {
        "name": one.name,
        "cron": one.cron,
        "timeZone": one.time_zone,
        "lastRunMs": to_ms(one.last_run),
        "lastJob": one.last_job,
        "nextRunMs": to_ms(one.next_run),
        "isOverdue": one.is_overdue,
    }


async def control(topic: Any, request: Json) -> Any:
    group = topic.group(request["group"])
    job, all_groups = group.job(request.get("job", "0-0")), "allGroups" in request
    match request["op"]:
        case "pause" | "resume":
            await resolve(getattr(group, request["op"])())
        case "jobStatus":
            return from_status(await resolve(job.status()))
        case "waitForJob":
            return from_status(await resolve(job.wait()))
        case "cancelJob":
            is_running = request.get("includeRunning", False)
            canceling = job.cancel(all_groups=all_groups, include_running=is_running)
            return {"isInTime": await resolve(canceling)}
        case "rescheduleJob":
            at = request.get("notBeforeMs")
            due = {"delay": 0} if at is None else {"not_before": EPOCH + at * MILLISECOND}
            return from_status(await resolve(job.reschedule(**due, all_groups=all_groups)))
        case "listSchedules":
            return {"schedules": [*map(from_schedule, await resolve(topic.list_schedules()))]}
        case "deleteSchedule":
            return {"isDeleted": await resolve(topic.delete_schedule(request["name"]))}
        case "cronTimes":
            cron = Cron(request["cron"], request["timeZone"])
            return {"nextMs": [cron.after(one // 1_000) * 1_000 for one in request["afterMs"]]}
        case unknown:
            raise NotImplementedError(unknown)


async def perform_on_topic(log: Any, request: Json) -> Any:
    is_typed = request.get("isTyped") or request["op"] == "appendTyped"
    topic = log.topic(request["topic"], value_type=Typed if is_typed else None)
    settings = to_settings(request)
    match request["op"]:
        case "append":
            appending = topic.append(
                to_new_record(request["record"]),
                if_next_offset=request.get("ifNextOffset"),
                partition=request.get("partition"),
            )
            return from_appended(await resolve(appending))
        case "appendEach":
            return await append_each(topic, request)
        case "appendAll":
            return await append_all(topic, request)
        case "read" | "readBatches":
            return await read(topic, request)
        case "copy":
            await copy_latest(log, topic, request)
        case "readPage":
            return await read_page(topic, request)
        case "listKeys":
            return await list_keys(topic, request)
        case "deleteKeys":
            deleted = await resolve(topic.delete_keys(**options_of(request, "erase")))
            return {
                "count": deleted.count,
                "canceledJobs": deleted.canceled_jobs,
                "keepsHistory": deleted.keeps_history,
            }
        case "latest":
            records = await resolve(topic.latest(request["keys"]))
            return {"records": [from_record(record) for record in records]}
        case "transact":
            return await transact(topic, request)
        case "transaction":
            return await run_transaction(log, request)
        case "work":
            await work(topic, request)
        case "createTopic":
            await resolve(log.create_topic(topic.name, if_exists=request["ifExists"], **settings))
        case "updateTopic":
            if request.get("writesBack"):
                settings = (await resolve(topic.info())).settings
            await resolve(topic.update(**settings))
        case "getTopic":
            info = await resolve(topic.info())
            erasure = info.partitions[0].key_erasure
            return {
                **from_settings(info.settings),
                "partitions": len(info.partitions),
                "keyErasure": erasure and from_erasure(erasure),
            }
        case "addPartitions":
            rule = {} if request.get("splits") else {"partitioning": "client"}
            await resolve(topic.add_partitions(request["total"], **rule))
        case "deleteTopic":
            await resolve(topic.delete())
        case "createGroup":
            settings.update(
                if_exists=request["ifExists"], start=to_start(request.get("from", "start"))
            )
            await resolve(topic.create_group(request["group"], **settings))
        case "updateGroup":
            await resolve(topic.group(request["group"]).update(**settings))
        case "getGroup":
            info = await resolve(topic.group(request["group"]).info())
            return {
                **from_settings(info.settings),
                "lag": info.lag,
                "deadLetters": info.dead_letters,
            }
        case "deleteGroup":
            await resolve(topic.group(request["group"]).delete())
        case _:
            return await perform_on_queue(log, topic, request)


async def respond(request: Json) -> None:
    result = None
    try:
        match request["op"]:
            case "connect":
                connect(request)
            case "setToken":
                tokens[request["client"]] = request["token"]
            case "close":
                await resolve(clients[request["client"]].close())
            case "cancel":
                cancels.get(request["target"], Future()).cancel()
            case "census":
                for logger in loggers.values():
                    logger.entries.clear()
                result = {"counts": take_census()}
            case "reply":
                replies.pop(request["call"]).set_result(request)
            case _:
                result = await perform_on_topic(clients[request["client"]], request)
    except (Exception, asyncio.CancelledError) as error:
        write({"id": request["id"], "error": from_error(error)})
    else:
        write({"id": request["id"], "ok": result or {}})
    finally:
        del cancels[request["id"]]


def main() -> None:
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()

    def start_task(request: Json) -> None:
        task = loop.create_task(respond(request))
        cancels[request["id"]].add_done_callback(lambda _: loop.call_soon(task.cancel))

    for line in sys.stdin.buffer:
        request = json.loads(line)
        cancels[request["id"]] = Future()
        if IS_SYNC:
            threading.Thread(target=finish, args=(respond(request),), daemon=True).start()
        else:
            loop.call_soon_threadsafe(start_task, request)


if __name__ == "__main__":
    main()
