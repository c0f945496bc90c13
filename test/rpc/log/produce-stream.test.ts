import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually } from "../../support/eventually.ts";
import { clientsOf, collect, failsWith, startApi, text } from "../../support/in-process/api.ts";

const TOPIC = { topic: "default" };

test("a stream names its topic once, and stays with it", async (t) => {
  const { port, topics } = await startApi(t);
  await topics.create("other", {});
  const { log } = clientsOf(port);
  async function* requests() {
    yield { batches: [{ ...TOPIC, records: [{}] }, { records: [{}] }] };
    yield { batches: [{ topic: "other", records: [{}] }] };
  }
  const metadata = await failsWith(collect(log.produceStream(requests())), "FIELD_INVALID");
  assert.deepEqual(metadata, { field: "batches.topic", batchNumber: "2" });
  assert.equal(topics.topic("default").nextOffset, 2);
  async function* nameless() {
    yield { batches: [{ records: [{}] }] };
  }
  await failsWith(collect(log.produceStream(nameless())), "TOPIC_NAME_INVALID");
});

test("the limits of a batch hold in a stream too", async (t) => {
  const limits = { batchRecordsMax: 3, batchBytesMax: 100 };
  const { port, topics } = await startApi(t, { limits });
  const { log } = clientsOf(port);
  const produce = (...sizes: number[]) => {
    const records = sizes.map((size) => ({ value: new Uint8Array(size) }));
    async function* requests() {
      yield { batches: [{ ...TOPIC, records }] };
    }
    return collect(log.produceStream(requests()));
  };
  const batchNumber = "0";
  assert.deepEqual(await failsWith(produce(), "BATCH_EMPTY"), { batchNumber });
  assert.deepEqual(await failsWith(produce(1, 1, 1, 1), "BATCH_TOO_LARGE"), {
    recordCount: "4",
    recordCountMax: "3",
    batchNumber,
  });
  assert.deepEqual(await failsWith(produce(49, 48), "BATCH_TOO_LARGE"), {
    batchBytes: "101",
    batchBytesMax: "100",
    batchNumber,
  });
  assert.equal(topics.topic("default").nextOffset, 0);
  await produce(49, 47);
  assert.equal(topics.topic("default").nextOffset, 2);
});

test("answers come before the error of a later batch, over the wire too", async (t) => {
  const { port } = await startApi(t);
  const { log } = clientsOf(port);
  async function* requests() {
    yield { batches: [{ ...TOPIC, records: [{}] }, { records: [{ value: text("x") }] }] };
    yield { batches: [{ records: [{}], expectedNextOffset: 9n }] };
    await new Promise(() => {}); // the client would go on for ever
  }
  const answers: bigint[] = [];
  const read = async () => {
    for await (const { acknowledgements } of log.produceStream(requests())) {
      answers.push(...acknowledgements.map(({ firstOffset }) => firstOffset));
    }
  };
  const metadata = await failsWith(read(), "OFFSET_MISMATCH");
  assert.equal(metadata["batchNumber"], "2");
  assert.deepEqual(answers, [0n, 1n]);
});

test("a client that vanishes stops its stream", async (t) => {
  const { port, topics } = await startApi(t);
  const { log } = clientsOf(port);
  const topic = topics.topic("default");
  topic.hold = new Promise(() => {});
  const leaving = new AbortController();
  async function* requests() {
    yield { batches: [{ ...TOPIC, records: [{}] }] };
    await new Promise(() => {});
  }
  const ended = assert.rejects(collect(log.produceStream(requests(), { signal: leaving.signal })));
  await eventually("the batches to reach the topic", () => topic.batches.length, { is: 1 });
  leaving.abort();
  await ended;
  assert.equal(topic.nextOffset, 0);
});
