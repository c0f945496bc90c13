// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { clientsOf, failsWith, text, WAYS } from "../../support/in-process/api.ts";
import { startNodeApi } from "../../support/in-process/node-api.ts";

const TOPIC = { topic: "default" };
const record = (key: string, value = "") => ({ key: text(key), value: text(value) });

for (const way of WAYS) {
  test(`what was decided from keys is appended only if they have not changed (${way.name})`, async (t) => {
    const server = await startNodeApi(t);
    const { log } = clientsOf(server.port, way);
    await log.produce({ ...TOPIC, records: [record("a"), record("b"), record("c")] });
    const keys = [text("a"), text("b")];
    const read = await log.getLatest({ ...TOPIC, keys });
    const condition = {
      ...TOPIC,
      topicId: read.topicId,
      unchangedKeys: keys,
      unchangedSince: read.readOffset,
    };
    // Another key is no reason to refuse.
    await log.produce({ ...TOPIC, records: [record("c")] });
    const first = await log.produce({ ...condition, records: [record("a"), record("b")] });
    assert.equal(first.firstOffset, 4n);
    const metadata = await failsWith(
      log.produce({ ...condition, records: [record("a")] }),
      "KEY_CHANGED",
    );
    assert.deepEqual(metadata, {
      topic: "default",
      unchangedSince: "3",
      keyNumber: "0",
      offset: "4",
    });
    const again = await log.getLatest({ ...TOPIC, keys });
    assert.equal(again.readOffset, 6n);
    await log.produce({ ...condition, unchangedSince: again.readOffset, records: [record("b")] });
    const beyond = log.produce({ ...condition, unchangedSince: 99n, records: [record("a")] });
    assert.equal((await failsWith(beyond, "CONDITION_EXPIRED"))["nextOffset"], "7");
  });

  test(`a condition that says too little is refused with the field (${way.name})`, async (t) => {
    const server = await startNodeApi(t);
    const { log } = clientsOf(server.port, way);
    const { topicId } = await log.consume(TOPIC);
    const whole = {
      ...TOPIC,
      topicId,
      records: [{}],
      unchangedKeys: [text("a")],
      unchangedSince: 0n,
    };
    const cases: readonly (readonly [change: object, field: string])[] = [
      [{ topicId: 0n }, "topic_id"],
      [{ unchangedSince: undefined }, "unchanged_since"],
      [{ unchangedKeys: [] }, "unchanged_keys"],
      [{ unchangedKeys: [text("a"), text("")] }, "unchanged_keys[1]"],
      [{ unchangedKeys: Array.from({ length: 1_001 }, () => text("a")) }, "unchanged_keys"],
      [{ fencingScope: "a" }, "fencing_token"],
      [{ fencingScope: "a b", fencingToken: 1n }, "fencing_scope"],
    ];
    for (const [change, field] of cases) {
      const refused = await failsWith(log.produce({ ...whole, ...change }), "FIELD_INVALID");
      assert.equal(refused["field"], field);
    }
    const most = Array.from({ length: 1_000 }, (_, at) => text(`${at}`));
    await log.produce({ ...whole, unchangedKeys: most });
  });
}

test("conditions hold for each batch of a stream, also when records must be read first", async (t) => {
  const server = await startNodeApi(t);
  const before = clientsOf(server.port).log;
  const { topicId } = await before.consume(TOPIC);
  const condition = { topicId, unchangedKeys: [text("a")] };
  await before.produce({ ...TOPIC, records: [record("b"), record("c")] });
  await server.restart();
  const { log } = clientsOf(server.port);
  async function* requests() {
    // The first one has to wait for records of before; those behind it must not overtake it.
    yield {
      batches: [
        { ...TOPIC, ...condition, unchangedSince: 0n, records: [record("x")] },
        { records: [record("a")] },
        { ...condition, unchangedSince: 4n, records: [record("a")] },
        { ...condition, unchangedSince: 4n, records: [record("a")] },
      ],
    };
  }
  const offsets: bigint[] = [];
  const reading = (async () => {
    for await (const { acknowledgements } of log.produceStream(requests())) {
      offsets.push(...acknowledgements.map(({ firstOffset }) => firstOffset));
    }
  })();
  const metadata = await failsWith(reading, "KEY_CHANGED");
  assert.deepEqual([metadata["batchNumber"], metadata["offset"]], ["3", "4"]);
  assert.deepEqual(offsets, [2n, 3n, 4n]);
});

test("tokens of one scope do not fence those of another, nor those without a scope", async (t) => {
  const server = await startNodeApi(t);
  const produce = (fencingScope: string, fencingToken: bigint) =>
    clientsOf(server.port).log.produce({ ...TOPIC, records: [{}], fencingScope, fencingToken });
  await produce("billing", 9n);
  await produce("shipping", 3n);
  await produce("", 1n);
  const metadata = await failsWith(produce("billing", 8n), "FENCED");
  assert.deepEqual([metadata["fencingScope"], metadata["currentFencingToken"]], ["billing", "9"]);
  await server.restart();
  await failsWith(produce("shipping", 2n), "FENCED");
  assert.equal((await produce("shipping", 3n)).firstOffset, 3n);
});
