"""One workload of Kafka's clients. Each input line names a round, and is answered with one line."""

import os
import sys
import time
from contextlib import closing
from functools import cache

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

WORKLOAD, SERVERS, READ_SECONDS = sys.argv[1:]
COMMON = {
    "bootstrap.servers": SERVERS,
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.username": "soak",
    "sasl.password": os.environ["PROGLOG_TOKEN"],
    "log_level": 0,
}
PRODUCER = {**COMMON, "enable.idempotence": True, "compression.type": "lz4", "partitioner": "murmur2"}


class UnreadError(Exception):
    pass


def write(producer, topic, name, count):
    """Returns the values that were acknowledged."""
    values = {f"{name}-{at}".ljust(300).encode() for at in range(count)}
    errors = []
    for value in values:
        producer.produce(topic, value, value.strip(), on_delivery=lambda e, _: errors.append(e))
    producer.flush()
    for error in filter(None, errors):
        raise KafkaException(error)
    return values


def subscribe(topic, group, protocol):
    settings = {"group.id": group, "client.id": group, "group.protocol": protocol}
    consumer = Consumer({**COMMON, **settings, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    return consumer


def read(consumer, values):
    deadline = time.monotonic() + float(READ_SECONDS)
    while values:
        if time.monotonic() > deadline:
            raise UnreadError(min(values).strip())
        if (message := consumer.poll(1)) is not None:
            values.discard(message.value())


@cache
def steady_clients():
    return Producer(PRODUCER), subscribe("kafka", "steady", "classic")


def steady(name, _number):
    producer, consumer = steady_clients()
    read(consumer, write(producer, "kafka", name, 100))


def churn(name, number):
    """Uses two new producers and a new group. One transaction aborts, and another commits."""
    topic = "kafka-visits"
    values = write(Producer({**PRODUCER, "client.id": name}), topic, f"{name}-plain", 5)
    producer = Producer({**PRODUCER, "transactional.id": name})
    producer.init_transactions(60)
    producer.begin_transaction()
    write(producer, topic, f"{name}-aborted", 5)
    producer.abort_transaction(60)
    try:
        with closing(subscribe(topic, name, ("classic", "consumer")[number % 2])) as consumer:
            read(consumer, values)
            producer.begin_transaction()
            values = write(producer, topic, name, 5)
            offsets = consumer.position([TopicPartition(topic, 0)])
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 60)
            producer.commit_transaction(60)
            read(consumer, values)
    finally:
        admin = AdminClient(COMMON)
        deletion_error = admin.delete_consumer_groups([name])[name].exception()
    if deletion_error:
        raise deletion_error


for number, line in enumerate(sys.stdin):
    try:
        {"steady": steady, "churn": churn}[WORKLOAD](line.strip(), number)
        print("ok", flush=True)
    except (KafkaException, UnreadError) as error:
        print(repr(error), flush=True)
