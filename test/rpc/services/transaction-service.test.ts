// @runtimes bun

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { encodeText } from "../../../src/base/bytes.ts";
import { partitionOfKey } from "../../../src/base/partitions.ts";
import { Participant } from "../../../src/cluster/transactions/participant.ts";
import { GroupService, Outcome } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { TransactionService } from "../../../src/gen/proglog/v1/transaction_service_pb.ts";
import { SETTLED_OFFSETS_MAX, UNCHANGED_KEYS_MAX } from "../../../src/service/limits.ts";
import { type ApiOptions, failsWith, GRPC } from "../../support/in-process/api.ts";
import { startNodeApi } from "../../support/in-process/node-api.ts";

const GROUP = { topic: "default", group: "billing" };
const MEMBER = { ...GROUP, member: "one" };

const recordsOf = (...keys: string[]) =>
  keys.map((key) => ({ key: encodeText(key), value: encodeText(key) }));

async function begin(t: TestContext, options?: ApiOptions) {
  const api = await startNodeApi(t, options);
  const transport = GRPC.open(api.port);
  const [log, topics] = [
    createClient(LogService, transport),
    createClient(TopicService, transport),
  ];
  for (const topic of ["left", "right"]) await topics.createTopic({ topic });
  return {
    api,
    log,
    topics,
    groups: createClient(GroupService, transport),
    commit: createClient(TransactionService, transport).commit,
    async keysIn(topic: string) {
      const { records } = await log.consume({ topic });
      return records.map(({ record }) => Buffer.from(record?.key ?? []).toString());
    },
    async unchanged(topic: string, key: string) {
      const keys = [encodeText(key)];
      const { readOffset, topicId } = await log.getLatest({ topic, keys });
      return { topic, topicId, keys, unchangedSince: readOffset };
    },
  };
}

test("a commit settles and appends once, however often it is sent", async (t) => {
  const { commit, groups, keysIn, log } = await begin(t);
  await log.produce({ topic: "default", records: recordsOf("a") });
  await groups.createGroup(GROUP);
  const { deliveryId } = await groups.receive(MEMBER);
  const request = {
    id: "first",
    appends: ["left", "right"].map((topic) => ({ topic, records: recordsOf("x", "y") })),
    settlement: { ...GROUP, deliveries: [{ deliveryId, offsets: [0n] }] },
  };
  const responses = await Promise.all([commit(request), commit(request)]);
  assert.deepEqual(responses.map(({ duplicate }) => duplicate).sort(), [false, true]);
  await failsWith(commit({ ...request, id: "second" }), "LEASE_LOST");
  for (const topic of ["left", "right"]) assert.deepEqual(await keysIn(topic), ["x", "y"]);
  assert.equal((await groups.receive(MEMBER)).allSettled, true);
});

test("only the latest delivery of a record can commit, and only in the order of its key", async (t) => {
  const { commit, groups, log } = await begin(t);
  await log.produce({ topic: "default", records: recordsOf("a", "a") });
  await groups.createGroup(GROUP);
  const { deliveryId: lostId } = await groups.receive(MEMBER);
  const release = { deliveryId: lostId, offsets: [0n], outcome: Outcome.RELEASED };
  await groups.settle({ ...MEMBER, settlements: [release] });
  const { deliveryId } = await groups.receive(MEMBER);
  const settle = (delivery: object) =>
    commit({ id: "same", settlement: { ...GROUP, deliveries: [delivery] } });
  await failsWith(settle({ deliveryId: lostId, offsets: [0n] }), "LEASE_LOST");
  await failsWith(settle({ deliveryId, offsets: [1n] }), "LEASE_LOST");
  await settle({ deliveryId, offsets: [1n], earlierOffsets: [0n] });
  assert.equal((await groups.receive(MEMBER)).allSettled, true);
});

test("keys select their partitions", async (t) => {
  const { commit, keysIn, topics } = await begin(t);
  await topics.createTopic({ topic: "wide", settings: { partitions: 3 } });
  const keys = [..."abcdefghijkl"];
  const { ranges } = await commit({
    id: "1",
    appends: [{ topic: "wide", records: recordsOf(...keys) }],
  });
  assert.equal(ranges.length, 3);
  for (const { lastOffset, partition, topic } of ranges) {
    const expected = keys.filter((key) => partitionOfKey(encodeText(key), 3) === partition);
    assert.deepEqual(await keysIn(`${topic}~${partition}`), expected);
    assert.equal(lastOffset, BigInt(expected.length - 1));
  }
});

test("two transactions that each write what the other has read do not both commit", async (t) => {
  const { commit, unchanged } = await begin(t);
  const prepare = async (read: string, topic: string) => ({
    id: topic,
    conditions: [await unchanged(read, "k")],
    appends: [{ topic, records: recordsOf("k") }],
  });
  const requests = [await prepare("left", "right"), await prepare("right", "left")];
  await failsWith(Promise.all(requests.map((request) => commit(request))), "KEY_CHANGED");
});

test("each condition of a partition counts from its own offset", async (t) => {
  const { commit, log, unchanged } = await begin(t);
  const ofFirst = await unchanged("left", "a");
  await log.produce({ topic: "left", records: recordsOf("b") });
  const conditions = [ofFirst, await unchanged("left", "b")];
  await commit({ id: "1", conditions });
  await commit({ id: "2", conditions, appends: [{ topic: "left", records: recordsOf("a") }] });
  await failsWith(commit({ id: "3", conditions }), "KEY_CHANGED");
});

test("an invalid transaction names its cause and appends nothing", async (t) => {
  const { commit, keysIn } = await begin(t);
  const valid = { topic: "left", records: recordsOf("a") };
  await failsWith(commit({ id: "1" }), "FIELD_INVALID");
  await failsWith(commit({ appends: [valid] }), "FIELD_INVALID");
  for (const [change, reason] of [
    [{ topic: "missing" }, "TOPIC_NOT_FOUND"],
    [{ topic: "_cluster" }, "TOPIC_NOT_FOUND"],
    [{ topicId: 999_999n }, "TOPIC_REPLACED"],
    [{ records: recordsOf() }, "BATCH_EMPTY"],
    [{ records: recordsOf(..."a".repeat(10_000)) }, "BATCH_TOO_LARGE"],
  ] as const) {
    await failsWith(commit({ id: "1", appends: [valid, { ...valid, ...change }] }), reason);
  }
  assert.deepEqual(await keysIn("left"), []);
});

test("invalid conditions and settlements are refused with their cause", async (t) => {
  const { commit, unchanged } = await begin(t);
  const condition = await unchanged("left", "a");
  const most = { ...condition, keys: Array(UNCHANGED_KEYS_MAX).fill(encodeText("a")) };
  const delivery = { deliveryId: 1n, offsets: [0n] };
  const settling = (...deliveries: object[]) => ({ settlement: { ...GROUP, deliveries } });
  const cases: [object, RegExp][] = [
    [{ conditions: [{ ...condition, keys: [] }] }, /a key is required/],
    [{ conditions: [{ ...condition, keys: [new Uint8Array()] }] }, /must not be empty/],
    [{ conditions: [{ ...condition, topicId: 0n }] }, /pass the topic_id/],
    [{ conditions: [most, condition] }, /keys in total/],
    [settling(), /at least one delivery/],
    [settling({ ...delivery, offsets: [] }), /at least one offset/],
    [
      settling({ ...delivery, earlierOffsets: Array(SETTLED_OFFSETS_MAX).fill(0n) }),
      /offsets in total/,
    ],
    [settling(delivery, delivery), /more than once/],
  ];
  for (const [request, cause] of cases)
    await assert.rejects(commit({ id: "1", ...request }), cause);
  await failsWith(commit({ id: "1", ...settling(delivery) }), "GROUP_NOT_FOUND");
});

test("a transaction whose lease is already lost writes no record", async (t) => {
  const { commit, groups } = await begin(t);
  await groups.createGroup(GROUP);
  const appends = [{ topic: "left", records: recordsOf("a") }];
  const settlement = { ...GROUP, deliveries: [{ deliveryId: 1n, offsets: [0n] }] };
  await failsWith(commit({ id: "1", appends, settlement }), "LEASE_LOST");
  assert.equal((await commit({ id: "2", appends })).ranges[0]?.firstOffset, 0n);
});

test("a condition on a partitioned topic is checked in the partition of its key", async (t) => {
  const { commit, topics, unchanged } = await begin(t);
  await topics.createTopic({ topic: "wide", settings: { partitions: 3 } });
  const conditions = [await unchanged("wide", "k")];
  await commit({ id: "1", conditions, appends: [{ topic: "wide", records: recordsOf("k") }] });
  await failsWith(commit({ id: "2", conditions }), "KEY_CHANGED");
});

test("a transaction accepts the batches that an append accepts", async (t) => {
  const { api, commit, log } = await begin(t, { limits: { callBytesMax: 2_000_000 } });
  const many = Array(1_000).fill({ headers: Array(20).fill({ name: "h" }) });
  const large = [{ value: new Uint8Array(1_000_000) }];
  for (const [id, records] of Object.entries({ many, large })) {
    await log.produce({ topic: "left", records });
    await commit({ id, appends: [{ topic: "left", records }] });
  }
  const json = JSON.stringify({ id: "json", appends: [{ topic: "left", records: many }] });
  assert.match(await post(api.port, "json", json), /"lastOffset":"3001"/);
  const due = { case: "delay", value: { seconds: 60n } } as const;
  const recordOptions = Array.from({ length: 7_000 }, (_, index) => ({
    index,
    id: `${index}`,
    due,
  }));
  const records = recordOptions.map(() => ({}));
  await log.produce({ topic: "left", records, recordOptions });
  await commit({ id: "options", appends: [{ topic: "right", records, recordOptions }] });
});

test("a malformed append is refused", async (t) => {
  const { api } = await begin(t);
  const topic = "0a046c656674";
  for (const [append, cause] of [
    [`1808${topic}1200`, /wrong wire type/],
    [`1a0a${topic}12001000`, /wrong wire type/],
    [`1a08${topic}12020a00`, /premature EOF/],
    [`1a0a${topic}12020a05`, /RECORD_INVALID/],
    [`1a0a${topic}12007800`, /FIELD_UNKNOWN/],
    [`1a0c${topic}120022027800`, /FIELD_UNKNOWN/],
    [`1a0a${topic}12002000`, /wrong wire type/],
    ["1a00".repeat(40_000), /fields and list items/],
  ] as const)
    assert.match(await post(api.port, "proto", Buffer.from(`0a0131${append}`, "hex")), cause);
});

async function post(port: number, encoding: string, body: string | Uint8Array<ArrayBuffer>) {
  const url = `http://127.0.0.1:${port}/${TransactionService.typeName}/Commit`;
  const headers = { "content-type": `application/${encoding}` };
  return await (await fetch(url, { method: "POST", headers, body })).text();
}

test("the transactions that lose a key leave no aborted records in their other topics", async (t) => {
  const { api, commit, unchanged } = await begin(t);
  const conditions = [await unchanged("left", "fee")];
  const appends = ["right", "left"].map((topic) => ({ topic, records: recordsOf("fee") }));
  await Promise.allSettled([..."abcdefgh"].map((id) => commit({ id, conditions, appends })));
  await failsWith(commit({ id: "late", conditions, appends }), "KEY_CHANGED");
  assert.equal(api.topics.topic("right").status().logEndOffset, 1);
});

test("a failed transaction that has only conditions replicates nothing", async (t) => {
  const { api, commit, log, unchanged } = await begin(t);
  const conditions = [await unchanged("left", "k")];
  await log.produce({ topic: "left", records: recordsOf("k") });
  const before = api.appliedEntries;
  for (let count = 0; count < 20; count += 1)
    await failsWith(commit({ id: "1", conditions }), "KEY_CHANGED");
  assert.ok(api.appliedEntries - before < 20);
});

test("a transaction that has read a topic before it was recreated appends nothing", async (t) => {
  const { commit, keysIn, topics, unchanged } = await begin(t);
  const conditions = [await unchanged("left", "k")];
  await topics.deleteTopic({ topic: "left" });
  await topics.createTopic({ topic: "left" });
  const appends = ["right", "left"].map((topic) => ({ topic, records: recordsOf("k") }));
  await failsWith(commit({ id: "1", conditions, appends }), "TOPIC_REPLACED");
  await failsWith(commit({ id: "2", conditions }), "TOPIC_REPLACED");
  assert.deepEqual([await keysIn("left"), await keysIn("right")], [[], []]);
});

test("by default, a transaction that repeats only some of its IDs appends nothing", async (t) => {
  const { commit, keysIn } = await begin(t);
  const appendsOf = (...keys: string[]) => {
    const recordOptions = keys.map((_, index) => ({ id: `pay/${index}`, index }));
    return [{ topic: "left", records: recordsOf(...keys), recordOptions }];
  };
  await commit({ id: "first", appends: appendsOf("ann") });
  const appends = appendsOf("ann", "ben");
  await failsWith(commit({ id: "second", appends }), "DUPLICATE_RECORD");
  const asBefore = { id: "third", appends, refusePartialDuplicates: true };
  await failsWith(commit(asBefore), "DUPLICATE_RECORD");
  assert.deepEqual(await keysIn("left"), ["ann"]);
  assert.deepEqual((await commit({ id: "fourth", appends: appendsOf("ann") })).ranges, []);
});

test("on request, a record that repeats an ID is left out, in the partition in which an append has put it", async (t) => {
  const { commit, log, topics } = await begin(t);
  await topics.createTopic({ topic: "wide", settings: { partitions: 8 } });
  const recordOptions = [..."abcd"].map((id, index) => ({ id, index }));
  for (const id of "acd")
    await log.produce({ topic: "wide", records: recordsOf(""), recordOptions: [{ id }] });
  const appends = [{ topic: "wide", records: recordsOf("", "", "", ""), recordOptions }];
  const { ranges } = await commit({ id: "first", appends, skipDuplicates: true });
  assert.deepEqual(
    ranges.map(({ firstOffset, lastOffset }) => lastOffset - firstOffset),
    [0n],
  );
  assert.deepEqual((await commit({ id: "second", appends })).ranges, []);
});

test("the key of a record that repeats an ID is validated as one that is only read", async (t) => {
  const { commit, log, unchanged } = await begin(t);
  const repeated = { topic: "left", records: recordsOf("a"), recordOptions: [{ id: "1" }] };
  await log.produce(repeated);
  const conditions = [await unchanged("left", "a")];
  const { append } = Participant.prototype;
  async function overtaken(this: Participant, ...values: Parameters<typeof append>) {
    const response = await append.apply(this, values);
    await log.produce({ topic: "left", records: recordsOf("a") });
    return response;
  }
  t.mock.method(Participant.prototype, "append", overtaken);
  await failsWith(commit({ id: "first", appends: [repeated], conditions }), "KEY_CHANGED");
});

test("invalid options of a record fail the whole transaction", async (t) => {
  const { commit, keysIn } = await begin(t);
  for (const [options, reason] of [
    [{ index: 1 }, "FIELD_INVALID"],
    [{ id: "x".repeat(257) }, "FIELD_INVALID"],
    [{ due: { case: "notBeforeUnixUs", value: -1n } }, "FIELD_INVALID"],
    [{ due: { case: "delay", value: { seconds: -1n } } }, "FIELD_INVALID"],
    [{ due: { case: "delay", value: { seconds: 2n ** 35n } } }, "DELAY_TOO_LONG"],
  ] as const) {
    const records = recordsOf("a");
    const appends = [
      { topic: "left", records },
      { topic: "right", records, recordOptions: [options] },
    ];
    await failsWith(commit({ id: "first", appends }), reason);
  }
  assert.deepEqual(await keysIn("left"), []);
});
