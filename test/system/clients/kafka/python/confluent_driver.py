"""The driver for confluent-kafka, which wraps librdkafka."""

import time
from contextlib import closing

from confluent_kafka import (
    AcknowledgeType,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    ShareConsumer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewTopic

from application import events, start_application
from serve import consumed_record, headers_of, serve, to_bytes


def raise_authentication_error(error):
    """librdkafka reports a rejected token only to this callback, and keeps reconnecting."""
    if error.code() == KafkaError._AUTHENTICATION or error.fatal():
        raise KafkaException(error)


def connection_config(request):
    config = {"bootstrap.servers": ",".join(request["brokers"]), "client.id": request["clientId"]}
    # Wrappers report names of their own, so the server must not need to recognize this one.
    if request["operation"] in ("group", "share", "start"):
        config["client.software.name"] = "wrapper"
    security = request.get("security")
    if security is None:
        return config
    config["error_cb"] = raise_authentication_error
    config["security.protocol"] = "SASL_SSL" if "mechanism" in security else "SSL"
    config["ssl.ca.location"] = security["ca"]
    if "certificate" in security:
        config["ssl.certificate.location"] = security["certificate"]
        config["ssl.key.location"] = security["key"]
    if security.get("mechanism") == "PLAIN":
        config["sasl.mechanism"] = "PLAIN"
        config["sasl.username"] = "token"
        config["sasl.password"] = security["token"]
    if security.get("mechanism") == "OAUTHBEARER":
        config["sasl.mechanism"] = "OAUTHBEARER"
        config["oauth_cb"] = lambda _: (security["token"], time.time() + 3600)
    return config


def create(request):
    admin = AdminClient(connection_config(request))
    topic = request["topic"]
    admin.create_topics([NewTopic(topic, request["partitions"])])[topic].result()
    return {}


def produce(request):
    batching = {
        "small": {"batch.num.messages": 50},
        "single": {"batch.num.messages": len(request["records"]), "linger.ms": 30_000},
    }
    config = connection_config(request) | batching.get(request.get("batching"), {})
    if "compression" in request:
        config["compression.type"] = request["compression"]
    if "idempotent" in request:
        config["enable.idempotence"] = True
    producer = Producer(config)
    reports = []
    for record in request["records"]:
        producer.produce(
            request["topic"],
            partition=record["partition"],
            key=to_bytes(record["key"]),
            value=to_bytes(record["value"]),
            headers=headers_of(record),
            timestamp=record.get("timestamp", 0),
            on_delivery=lambda error, message: reports.append((error, message)),
        )
    # flush() alone would send the first records before the batch is complete.
    while len(reports) < len(request["records"]):
        producer.poll(0.1)
    for error, _ in reports:
        if error is not None:
            raise KafkaException(error)
    return {"offset": reports[0][1].offset()}


def new_consumer(request):
    # librdkafka requires a group ID even for assigned partitions.
    config = connection_config(request) | {
        "group.id": request.get("group", request["clientId"]),
        "auto.offset.reset": "earliest",
        "check.crcs": True,
    }
    if request.get("protocol") == "consumer":
        config["group.protocol"] = "consumer"
    if "rack" in request:
        config["client.rack"] = request["rack"]
    return closing(Consumer(config))


def collect(poll, count):
    records = []
    while len(records) < count:
        for m in poll():
            if m.error() is not None:
                raise KafkaException(m.error())
            fields = (m.key(), m.value(), m.headers(), m.timestamp()[1])
            records.append(consumed_record(m.partition(), m.offset(), *fields))
    return {"records": records}


def assign(request):
    with new_consumer(request) as consumer:
        consumer.assign([TopicPartition(request["topic"], 0, request["offset"])])
        return collect(lambda: consumer.consume(1_000, 0.1), request["count"])


def group(request):
    # Closing the consumer commits its offsets.
    with new_consumer(request) as consumer:
        consumer.subscribe([request["topic"]])
        return collect(lambda: consumer.consume(1_000, 0.1), request["count"])


def share(request):
    config = connection_config(request) | {"group.id": request["group"]}
    if "waitMs" in request:
        config["fetch.wait.max.ms"] = request["waitMs"]
    if "explicit" in request:
        config["share.acknowledgement.mode"] = "explicit"
    types = {b"release": AcknowledgeType.RELEASE, b"reject": AcknowledgeType.REJECT}

    def poll():
        for message in consumer.poll(0.1):
            yield message
            if "explicit" in request:
                name = message.value() if message.delivery_count() == 1 else None
                consumer.acknowledge(message, types.get(name, AcknowledgeType.ACCEPT))

    with closing(ShareConsumer(config)) as consumer:
        consumer.subscribe([request["topic"]])
        response = collect(poll, request["count"])
        consumer.commit_sync()
        return response


def find_offset(request):
    with new_consumer(request) as consumer:
        query = TopicPartition(request["topic"], 0, request["timestamp"])
        return {"offset": consumer.offsets_for_times([query])[0].offset}


def transaction(request):
    config = connection_config(request) | {"transactional.id": request["clientId"]}
    producer = Producer(config)
    producer.init_transactions()
    for ending in request["endings"]:
        producer.begin_transaction()
        producer.produce(request["topic"], ending)
        producer.flush()
        if ending == "fence":
            Producer(config).init_transactions()
        if ending == "abort":
            producer.abort_transaction()
        else:
            producer.commit_transaction()
    return {}


def start(request):
    config = connection_config(request)

    def send(producer, partition, value):
        errors = []
        report = {"on_delivery": lambda error, _: errors.append(error)}
        producer.produce(request["topic"], value, partition=partition, **report)
        producer.flush()
        if errors[0] is not None:
            raise KafkaException(errors[0])

    def subscribe():
        options = {"group.id": request["group"], "auto.offset.reset": "earliest"}
        if not request.get("withoutWorkaround"):
            # If the Metadata request before its first join is lost, it waits for the next refresh.
            options["topic.metadata.refresh.interval.ms"] = 30_000
        consumer = Consumer(config | options)
        consumer.subscribe([request["topic"]])
        return consumer

    def poll(consumer):
        message = consumer.poll()
        if message.error() is not None:
            raise KafkaException(message.error())
        return [message.value()]

    return start_application(request, lambda: Producer(config), send, subscribe, poll)


serve(
    start=start,
    events=events,
    create=create,
    produce=produce,
    assign=assign,
    group=group,
    share=share,
    time=find_offset,
    transaction=transaction,
)
