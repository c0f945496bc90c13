"""The operations "start" and "events" of ../driver.ts."""

import itertools
import time
from collections import deque
from threading import Thread

PAUSE_SECONDS = 0.5

_events = deque()


def events(_request):
    return {"events": [_events.popleft() for _ in range(len(_events))]}


def start_application(request, new_producer, send, new_consumer, poll):
    """`send(producer, partition, value)` waits for the result. `poll(consumer)` returns values."""
    numbers = itertools.count()

    def note(kind, text):
        now = time.time_ns() // 1_000_000
        _events.append({"topic": request["topic"], "kind": kind, "text": text, "time": now})

    def produce(producer):
        number = next(numbers)
        send(producer, number % request["partitions"], str(number).encode())
        note("sent", str(number))
        time.sleep(PAUSE_SECONDS)

    def consume(consumer):
        for value in poll(consumer):
            note("received", value.decode())

    def repeat(role, new_client, step):
        client = None
        while True:
            try:
                if client is None:
                    client = new_client()
                step(client)
            except Exception as error:  # noqa: BLE001 (the checker judges every error)
                note(f"{role} error", repr(error))
                time.sleep(PAUSE_SECONDS)

    Thread(target=repeat, args=("producer", new_producer, produce), daemon=True).start()
    Thread(target=repeat, args=("consumer", new_consumer, consume), daemon=True).start()
    return {}
