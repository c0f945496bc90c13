"""Looks up random keys, checks their values, and prints its rate: see `look-ups.ts`."""

import asyncio
import json
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor

run = json.loads(sys.argv[1])
CALLERS = range(run["inflight"])


def keys_for(seconds):
    end = time.perf_counter() + seconds
    while time.perf_counter() < end:
        yield f"{random.randrange(run['records']):010}"


def check(key, value):
    if not value.startswith(key.encode()):
        raise ValueError(f"The key {key} has the value {value!r}")


def measure(load):
    first = load(run["warmUp"])
    began, cpu = time.perf_counter(), time.process_time()
    count = load(run["seconds"])
    seconds, cpu = time.perf_counter() - began, time.process_time() - cpu
    rates = {"perSecond": count / seconds, "clientUs": 1e6 * cpu / count}
    print(json.dumps({"count": first + count, **rates}))


def with_threads():
    from proglog import connect

    def call(seconds):
        count = 0
        for key in keys_for(seconds):
            check(key, topic.latest([key])[0].value)
            count += 1
        return count

    with connect(f"http://{run['addr']}") as log, ThreadPoolExecutor(len(CALLERS)) as pool:
        topic = log.topic("default")
        measure(lambda seconds: sum(pool.map(call, [seconds for _ in CALLERS])))


async def open_proglog():
    from proglog.aio import connect

    log = connect(f"http://{run['addr']}")
    topic = log.topic("default")

    async def latest(key):
        return (await topic.latest([key]))[0].value

    return latest, log.close


async def open_nats():
    import nats

    connection = await nats.connect(run["addr"])
    manager = connection.jsm()

    async def latest(key):
        return (await manager.get_last_msg("default", f"k.{key}", direct=True)).data

    return latest, connection.close


def with_asyncio():
    async def call(seconds):
        count = 0
        for key in keys_for(seconds):
            check(key, await latest(key))
            count += 1
        return count

    async def load(seconds):
        return sum(await asyncio.gather(*(call(seconds) for _ in CALLERS)))

    with asyncio.Runner() as runner:
        latest, close = runner.run(open_nats() if run["system"] == "nats" else open_proglog())
        measure(lambda seconds: runner.run(load(seconds)))
        runner.run(close())


with_threads() if run["row"] == "threads" else with_asyncio()
