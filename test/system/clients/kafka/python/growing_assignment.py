"""Adds a partition to its assignment when it reads a line, and prints the first record."""

import sys

from confluent_kafka import Consumer, TopicPartition

servers, name, topic = sys.argv[1:]
consumer = Consumer(
    {
        "bootstrap.servers": servers,
        "client.id": name,
        "client.software.name": "wrapper",
        "group.id": name,
        "auto.offset.reset": "earliest",
    }
)
consumer.incremental_assign([TopicPartition(topic, 0)])
input()
consumer.incremental_assign([TopicPartition("default", 0)])
record = consumer.poll()
print(record.error() or record.value().decode())
consumer.close()
