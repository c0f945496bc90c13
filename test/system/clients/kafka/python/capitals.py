"""Copies `words` to `capitals` exactly once, with the error handling that librdkafka prescribes."""

import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer

config = {"bootstrap.servers": sys.argv[1]}
if "," not in sys.argv[1] and "--without-workaround" not in sys.argv:
    # After librdkafka 2.16 has lost all servers and bootstrapped again, it can wait forever to
    # send offsets through a connection that it has discarded (confluentinc/librdkafka#5511).
    config["metadata.recovery.strategy"] = "none"
producer = Producer(config | {"transactional.id": "capitals"})
consumer = Consumer(
    config | {"group.id": "capitals", "auto.offset.reset": "earliest", "enable.auto.commit": False}
)


def retry(call, *arguments):
    while True:
        try:
            return call(*arguments)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def copy(messages):
    producer.begin_transaction()
    for message in messages:
        producer.produce("capitals", message.value().upper(), message.key())
    positions = consumer.position(consumer.assignment())
    retry(producer.send_offsets_to_transaction, positions, consumer.consumer_group_metadata())
    retry(producer.commit_transaction)


def rewind():
    for partition in consumer.committed(consumer.assignment()):
        if partition.offset < 0:
            partition.offset = OFFSET_BEGINNING
        consumer.seek(partition)


retry(producer.init_transactions)
consumer.subscribe(["words"])
while True:
    polled = [message for message in consumer.consume(10, 0.1) if message.error() is None]
    try:
        if polled:
            copy(polled)
    except KafkaException as failure:
        if not failure.args[0].txn_requires_abort():
            raise
        print("Aborting:", failure, flush=True)
        retry(producer.abort_transaction)
        rewind()
