"""Copies each record of `journal` to `debits` and `credits`, exactly once.

It aborts some transactions on purpose, and prints the outcome of each. It exits after an error that
it cannot retry, and is then started again.
"""

import faulthandler
import random
import sys

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

servers, name = sys.argv[1:]
common = {
    "bootstrap.servers": servers,
    # If the pipeline stalls, its log must show whether it waits for its group or a transaction.
    "debug": "cgrp,topic,eos",
    "socket.timeout.ms": 10_000,
    "socket.connection.setup.timeout.ms": 3_000,
    "topic.metadata.refresh.interval.ms": 5_000,
    "reconnect.backoff.max.ms": 1_000,
    # After it has lost all servers, librdkafka 2.16 can otherwise wait forever to send offsets
    # (confluentinc/librdkafka#5511).
    "metadata.recovery.strategy": "none",
}
producer = Producer({**common, "transactional.id": name, "transaction.timeout.ms": 20_000})
consumer = Consumer(
    {
        **common,
        "group.id": "bookkeepers",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "session.timeout.ms": 6_000,
        "heartbeat.interval.ms": 1_000,
        # The guide advises this for a consumer that may start while a server stops.
        "topic.metadata.refresh.interval.ms": 30_000,
    }
)
pending = []


def insist(call, *arguments):
    while True:
        try:
            return call(*arguments)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def commit_pending():
    producer.begin_transaction()
    ends = {record.partition(): record.offset() + 1 for record in pending}
    offsets = [TopicPartition("journal", *end) for end in ends.items()]
    for record in pending:
        for topic in ("debits", "credits"):
            producer.produce(topic, record.value(), record.key(), record.partition())
    # The same call can hang after its coordinator has failed. The guide advises a restart then.
    faulthandler.dump_traceback_later(60, exit=True)
    insist(producer.send_offsets_to_transaction, offsets, consumer.consumer_group_metadata())
    faulthandler.cancel_dump_traceback_later()
    producer.flush()
    if random.random() < 0.1:
        insist(producer.abort_transaction)
        return "aborted"
    insist(producer.commit_transaction)
    pending.clear()
    return "committed"


insist(producer.init_transactions)
consumer.subscribe(["journal"], on_revoke=lambda *_: pending.clear())
while True:
    record = consumer.poll(0 if pending else 1)
    if record is not None:
        if record.error() is None:
            pending.append(record)
        else:
            print(record.error(), file=sys.stderr, flush=True)
    elif pending:
        print(commit_pending(), flush=True)
