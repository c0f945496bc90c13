"""The driver for aiokafka."""

import asyncio
from contextlib import asynccontextmanager
from threading import Thread

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.abc import AbstractTokenProvider
from aiokafka.admin import AIOKafkaAdminClient, NewTopic
from aiokafka.errors import for_code

from application import events, start_application
from serve import connection_options, isolation_options, polled_records, send_arguments, serve

BATCHING = {
    "small": {"max_batch_size": 1024},
    "single": {"max_batch_size": 1_000_000, "linger_ms": 2_000},
}


class TokenProvider(AbstractTokenProvider):
    def __init__(self, token):
        self._token = token

    async def token(self):
        return self._token


@asynccontextmanager
async def connect(client_class, request, **options):
    client = client_class(**connection_options(request, TokenProvider), **options)
    try:
        await client.start()
        yield client
    finally:
        await (client.close() if client_class is AIOKafkaAdminClient else client.stop())


async def create(request):
    async with connect(AIOKafkaAdminClient, request) as admin:
        # aiokafka cannot ask for the default replication factor.
        topic = NewTopic(request["topic"], request["partitions"], len(request["brokers"]))
        response = await admin.create_topics([topic])
    _, code, message = response.topic_errors[0]
    if code != 0:
        raise for_code(code)(message)
    return {}


async def produce(request):
    options = BATCHING.get(request.get("batching"), {}) | {
        "compression_type": request.get("compression"),
        "enable_idempotence": "idempotent" in request,
    }
    async with connect(AIOKafkaProducer, request, **options) as producer:
        topic = request["topic"]
        sent = [await producer.send(topic, **send_arguments(r)) for r in request["records"]]
        results = await asyncio.gather(*sent)
        return {"offset": results[0].offset}


async def collect(consumer, count):
    records = []
    while len(records) < count:
        records += polled_records(await consumer.getmany(timeout_ms=1_000))
    return {"records": records}


async def assign(request):
    async with connect(AIOKafkaConsumer, request, **isolation_options(request)) as consumer:
        partition = TopicPartition(request["topic"], 0)
        consumer.assign([partition])
        consumer.seek(partition, request["offset"])
        return await collect(consumer, request["count"])


async def group(request):
    options = {"group_id": request["group"], "auto_offset_reset": "earliest"}
    async with connect(AIOKafkaConsumer, request, **options) as consumer:
        consumer.subscribe([request["topic"]])
        response = await collect(consumer, request["count"])
        await consumer.commit()
        return response


async def find_offset(request):
    async with connect(AIOKafkaConsumer, request) as consumer:
        partition = TopicPartition(request["topic"], 0)
        found = await consumer.offsets_for_times({partition: request["timestamp"]})
        return {"offset": found[partition].offset}


async def transaction(request):
    options = {"transactional_id": request["clientId"]}
    async with connect(AIOKafkaProducer, request, **options) as producer:
        for ending in request["endings"]:
            await producer.begin_transaction()
            await producer.send_and_wait(request["topic"], ending.encode())
            if ending == "fence":
                async with connect(AIOKafkaProducer, request, **options):
                    pass
            if ending == "abort":
                await producer.abort_transaction()
            else:
                await producer.commit_transaction()
    return {}


def blocking(operation):
    return lambda request: asyncio.run(operation(request))


def start(request):
    topic, loop = request["topic"], asyncio.new_event_loop()
    Thread(target=loop.run_forever, daemon=True).start()

    def wait(coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, loop).result()

    async def started(client_class, *topics, **options):
        client = client_class(*topics, **connection_options(request, TokenProvider), **options)
        try:
            await client.start()
        except Exception:
            await client.stop()
            raise
        return client

    member = {"group_id": request["group"], "auto_offset_reset": "earliest"}
    if not request.get("withoutWorkaround"):
        # It does not refresh its metadata when ListOffsets meets a former leader.
        member["metadata_max_age_ms"] = 30_000
    return start_application(
        request,
        lambda: wait(started(AIOKafkaProducer)),
        lambda producer, index, value: wait(producer.send_and_wait(topic, value, partition=index)),
        lambda: wait(started(AIOKafkaConsumer, topic, **member)),
        lambda consumer: [wait(consumer.getone()).value],
    )


serve(
    start=start,
    events=events,
    create=blocking(create),
    produce=blocking(produce),
    assign=blocking(assign),
    group=blocking(group),
    time=blocking(find_offset),
    transaction=blocking(transaction),
)
