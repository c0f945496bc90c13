"""Appends records of 100 bytes, and prints the seconds that it took: produce.py HOW ADDRESS COUNT"""

import sys
import time

how, address, count = sys.argv[1], sys.argv[2], int(sys.argv[3])
values = (b"%100d" % number for number in range(count))

if how == "kafka-python":
    from kafka import KafkaProducer

    producer = KafkaProducer(
        bootstrap_servers=address,
        acks="all",
        enable_idempotence=True,
        batch_size=1_000_000,
        linger_ms=5,
    )
    producer.send("default", b"connect").get()
    began = time.perf_counter()
    for value in values:
        last = producer.send("default", value)
    producer.flush()
    last.get()
else:
    from proglog import connect

    log = connect(f"http://{address}")
    topic = log.topic("default")
    topic.append(b"connect")
    began = time.perf_counter()
    if how == "append_all":
        topic.append_all(values)
    else:
        for value in values:
            topic.submit(value)
    log.flush()
print(time.perf_counter() - began)
