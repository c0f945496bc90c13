"""The application that uses librdkafka. ../applications.ts describes its output."""

import itertools
import os
import sys
import threading
import time

from confluent_kafka import Consumer, Producer

servers, topic, group = sys.argv[1:]
settings = {"bootstrap.servers": servers}
if token := os.environ.get("BENCH_TOKEN"):
    settings |= {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.username": "token",
        "sasl.password": token,
    }
if debug := os.environ.get("LIBRDKAFKA_DEBUG"):
    settings["debug"] = debug


def report(event, value, offset=""):
    os.write(1, f"{event} {value.decode()} {offset}\n".encode())


def report_delivery(error, message):
    report("failed" if error else "producer", message.value(), message.offset())
    if error:
        print(error, file=sys.stderr)


def produce():
    producer = Producer(settings)
    for number in itertools.count():
        value = f"librdkafka-{number}".encode()
        report("sent", value)
        producer.produce(topic, value, on_delivery=report_delivery)
        time.sleep(0.1)
        producer.poll(0)


def consume():
    consumer = Consumer(settings | {"group.id": group, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    while True:
        message = consumer.poll(1)
        if message is None:
            continue
        if message.error():
            print(message.error(), file=sys.stderr)
        else:
            report("consumer", message.value(), message.offset())


for role in (produce, consume):
    threading.Thread(target=role).start()
sys.stdin.read()
os._exit(0)
