"""The driver for kafka-python."""

from contextlib import closing

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.net.sasl.oauth import AbstractTokenProvider

from application import events, start_application
from serve import connection_options, isolation_options, polled_records, send_arguments, serve

BATCHING = {
    "small": {"batch_size": 1024},
    "single": {"batch_size": 1_000_000, "linger_ms": 60_000},
}


class TokenProvider(AbstractTokenProvider):
    def __init__(self, token):
        self._token = token

    def token(self):
        return self._token


def connect(client_class, request, **options):
    return closing(client_class(**connection_options(request, TokenProvider), **options))


def create(request):
    with connect(KafkaAdminClient, request) as admin:
        admin.create_topics({request["topic"]: {"num_partitions": request["partitions"]}})
    return {}


def produce(request):
    # The producer is idempotent by default.
    options = BATCHING.get(request.get("batching"), {})
    compression = request.get("compression")
    with connect(KafkaProducer, request, compression_type=compression, **options) as producer:
        sent = [producer.send(request["topic"], **send_arguments(r)) for r in request["records"]]
        producer.flush()
        results = [future.get() for future in sent]
        return {"offset": results[0].offset}


def collect(consumer, count):
    records = []
    while len(records) < count:
        # kafka-python 3.0 can lose its assignment if a poll times out while it rejoins.
        records += polled_records(consumer.poll(30_000))
    return {"records": records}


def assign(request):
    with connect(KafkaConsumer, request, **isolation_options(request)) as consumer:
        partition = TopicPartition(request["topic"], 0)
        consumer.assign([partition])
        consumer.seek(partition, request["offset"])
        return collect(consumer, request["count"])


def group(request):
    options = {"group_id": request["group"], "auto_offset_reset": "earliest"}
    with connect(KafkaConsumer, request, **options) as consumer:
        consumer.subscribe([request["topic"]])
        response = collect(consumer, request["count"])
        consumer.commit()
        return response


def find_offset(request):
    with connect(KafkaConsumer, request) as consumer:
        partition = TopicPartition(request["topic"], 0)
        found = consumer.offsets_for_times({partition: request["timestamp"]})
        return {"offset": found[partition].offset}


def transaction(request):
    options = {"transactional_id": request["clientId"]}
    with connect(KafkaProducer, request, **options) as producer:
        producer.init_transactions()
        for ending in request["endings"]:
            producer.begin_transaction()
            producer.send(request["topic"], ending.encode()).get()
            if ending == "fence":
                with connect(KafkaProducer, request, **options) as successor:
                    successor.init_transactions()
            if ending == "abort":
                producer.abort_transaction()
            else:
                producer.commit_transaction()
    return {}


def start(request):
    topic, options = request["topic"], connection_options(request, TokenProvider)
    member = {"group_id": request["group"], "auto_offset_reset": "earliest"}
    return start_application(
        request,
        lambda: KafkaProducer(**options),
        lambda producer, partition, value: producer.send(topic, value, partition=partition).get(),
        lambda: KafkaConsumer(topic, **options, **member),
        lambda consumer: [m.value for batch in consumer.poll(30_000).values() for m in batch],
    )


serve(
    start=start,
    events=events,
    create=create,
    produce=produce,
    assign=assign,
    group=group,
    time=find_offset,
    transaction=transaction,
)
