"""A producer, a reader and a worker on the manual's channel. See ../grpc-channel.test.ts."""

import os
import threading
import time
import traceback
from pathlib import Path

import grpc
from proglog.v1 import group_service_pb2 as group_pb
from proglog.v1 import group_service_pb2_grpc, log_service_pb2_grpc, record_pb2
from proglog.v1 import log_service_pb2 as log_pb

TOPIC = "default"
STREAMED, BEFORE_FREEZE, TOTAL = 128, 158, 188
DEADLINE_S = 90

# THE CHANNEL

log = log_service_pb2_grpc.LogServiceStub(channel)
groups = group_service_pb2_grpc.GroupServiceStub(channel)
opened = log.OpenProducer(
    log_pb.OpenProducerRequest(topic=TOPIC, producer_id="p"), timeout=DEADLINE_S
)


def batch(number: int) -> log_pb.ProduceRequest:
    return log_pb.ProduceRequest(
        topic=TOPIC,
        records=[record_pb2.Record(key=b"k", value=str(number).encode())],
        producer=log_pb.Producer(id="p", epoch=opened.epoch, sequence=number),
    )


def stream() -> None:
    room = threading.Semaphore(opened.max_in_flight)

    def requests():
        for number in range(STREAMED):
            room.acquire()
            yield log_pb.ProduceStreamRequest(batches=[batch(number)])

    for response in log.ProduceStream(requests(), timeout=DEADLINE_S):
        for _ in response.acknowledgements:
            room.release()


def append(number: int) -> int:
    while True:
        try:
            return log.Produce(batch(number), timeout=DEADLINE_S).first_offset
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
            time.sleep(0.5)


def read(offset: int) -> None:
    request = log_pb.ConsumeRequest(
        topic=TOPIC, offset=offset, consistency=record_pb2.READ_CONSISTENCY_LINEARIZABLE
    )
    records = log.Consume(request, timeout=DEADLINE_S).records
    assert records[0].record.value == str(offset).encode()


def append_and_read(first: int, end: int) -> None:
    for number in range(first, end):
        read(append(number))


def read_all() -> None:
    for offset in range(STREAMED):
        read(offset)


def work() -> None:
    settlements: list[group_pb.Settlement] = []
    sequence = count = 0
    while count < TOTAL:
        sequence += 1
        request = group_pb.ReceiveRequest(
            topic=TOPIC,
            group="workers",
            member="m",
            sequence=sequence,
            settlements=settlements,
            max_records=5,
            wait={"seconds": 1},
        )
        response = groups.Receive(request, timeout=DEADLINE_S)
        received = [one.record for one in response.records]
        for one in received:
            print(one.record.value.decode())
        count += len(received)
        done = group_pb.Settlement(
            delivery_id=response.delivery_id,
            offsets=[one.offset for one in received],
            outcome=group_pb.OUTCOME_DONE,
        )
        settlements = [done] if received else []


def fail(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value)
    os._exit(1)


stream()
append_and_read(STREAMED, BEFORE_FREEZE)
input("freeze?\n")
threading.excepthook = fail
threading.Thread(target=append_and_read, args=(BEFORE_FREEZE, TOTAL)).start()
threading.Thread(target=read_all).start()
threading.Thread(target=work).start()
