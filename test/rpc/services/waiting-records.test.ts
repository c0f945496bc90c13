// @runtimes bun

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { encodeText } from "../../../src/base/bytes.ts";
import {
  GroupOrder,
  GroupService,
  JobState,
  Outcome,
  UnknownCause,
} from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { Partitioning, TopicService } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { failsWith, GRPC } from "../../support/in-process/api.ts";
import { startNodeApi } from "../../support/in-process/node-api.ts";
import { serveTopics } from "../../topics/transactions/served-topic.ts";

const NAMES = { topic: "default", group: "billing" };
const HOUR = { seconds: 3_600n };

async function begin(t: TestContext) {
  const transport = GRPC.open((await startNodeApi(t)).port);
  return {
    log: createClient(LogService, transport),
    groups: createClient(GroupService, transport),
    topics: createClient(TopicService, transport),
  };
}

test("records that await a retry are listed with their failure, and can be run or skipped", async (t) => {
  const { log, groups } = await begin(t);
  await log.produce({
    topic: "default",
    records: ["a", "a", "b"].map((key) => ({ key: encodeText(key) })),
  });
  await groups.createGroup({ ...NAMES, settings: { maxAttempts: 154 } });
  const member = { ...NAMES, member: "web-1.42.0123456789abcdef" };
  const { deliveryId, maxAttempts } = await groups.receive(member);
  assert.equal(maxAttempts, 154);
  const failure = {
    deliveryId,
    offsets: [0n, 2n],
    outcome: Outcome.FAILED,
    delay: HOUR,
    reason: "No route",
  };
  await groups.settle({ ...member, settlements: [failure] });

  const { records } = await groups.listRetrying({ ...NAMES, includeRecords: true });
  assert.deepEqual(
    records.map((one) => [one.record?.offset, one.attempts, one.reason, one.member]),
    [0n, 2n].map((offset) => [offset, 1, "No route", member.member]),
  );
  const { failTimeUnixUs = 0n, dueTimeUnixUs = 0n } = records[0] ?? {};
  assert.equal(Math.round(Number(dueTimeUnixUs - failTimeUnixUs) / 3.6e9), 1);

  const chosen = { ...NAMES, offsets: [0n, 1n] };
  assert.equal((await groups.skipAside(chosen)).count, 0);
  assert.equal((await groups.skipAside({ ...chosen, includeRetrying: true })).count, 1);
  assert.equal((await groups.retryAside({ ...NAMES, includeRetrying: true })).count, 1);
  const next = await groups.receive(member);
  assert.deepEqual(
    next.records.map(({ record, attempt }) => [record?.offset, attempt]),
    [
      [1n, 1],
      [2n, 2],
    ],
  );
});

test("the delayed records of all partitions are listed in pages, and canceled by partition", async (t) => {
  const { log, groups, topics } = await begin(t);
  await topics.createTopic({ topic: "jobs", settings: { partitions: 2 } });
  for (const topic of ["jobs~0", "jobs~0", "jobs~1"]) {
    await log.produce({
      topic,
      records: [{}],
      recordOptions: [{ due: { case: "delay", value: HOUR } }],
    });
  }
  const list = async (pageToken = ""): Promise<string[]> => {
    const page = await groups.listDelayed({
      topic: "jobs",
      pageSize: 1,
      pageToken,
      includeRecords: true,
    });
    const places = page.records.map(({ partition, record }) => `${partition}:${record?.offset}`);
    return [...places, ...(page.nextPageToken ? await list(page.nextPageToken) : [])];
  };
  assert.deepEqual(await list(), ["0:0", "0:1", "1:0"]);
  await failsWith(groups.cancelDelayed({ topic: "jobs", offsets: [0n] }), "PARTITION_REQUIRED");
  assert.equal((await groups.cancelDelayed({ topic: "jobs~0", offsets: [0n] })).count, 1);
  assert.deepEqual(await list(), ["0:1", "1:0"]);
});

test("a job keeps its address when its topic grows, and the counts cover all partitions", async (t) => {
  const { log, groups, topics } = await begin(t);
  const names = { topic: "jobs", group: "g" };
  await topics.createTopic({ topic: "jobs" });
  await groups.createGroup({ ...names, settings: { order: GroupOrder.NONE } });
  const records = ["a", "b"].map((value) => ({ value: encodeText(value) }));
  const { appendTimeUnixUs } = await log.produce({ topic: "jobs", records });
  const address = { ...names, offset: 1n, appendTimeUnixUs };
  await groups.receive({ ...names, member: "m", maxRecords: 1 });
  await topics.addPartitions({ topic: "jobs", partitions: 2, partitioning: Partitioning.CLIENT });
  await log.produce({ topic: "jobs~1", records });

  await failsWith(groups.cancelJob(names), "FIELD_INVALID");
  await groups.cancelJob(address);
  const { job } = await groups.getJob({ ...address, includeRecord: true, wait: HOUR });
  assert.deepEqual([job?.state, job?.partition, job?.record?.offset], [JobState.CANCELED, 0, 1n]);
  const { records: running } = await groups.listRunning(names);
  assert.deepEqual(
    running.map((one) => `${one.partition} ${one.offset} ${one.member}`),
    ["0 0 m"],
  );
  const { group } = await groups.getGroup(names);
  assert.deepEqual([group?.status?.jobCounts?.running, group?.status?.jobCounts?.queued], [1n, 2n]);
});

test("queued jobs are found behind more blocked ones than a call searches, in every partition", async (t) => {
  const { log, groups, topics } = await begin(t);
  const names = { topic: "jobs", group: "g" };
  const settings = { partitions: 3, partitioning: Partitioning.CLIENT };
  await topics.createTopic({ topic: "jobs", settings });
  await groups.createGroup(names);
  const append = (partition: number, key: string, count: number, bytes = 1) => {
    const records = Array(count).fill({ key: encodeText(key), value: new Uint8Array(bytes) });
    return log.produce({ topic: `jobs~${partition}`, records });
  };
  await append(1, "stuck", 1);
  const member = { ...names, topic: "jobs~1", member: "m" };
  const { deliveryId } = await groups.receive(member);
  const settlements = [{ deliveryId, offsets: [0n], outcome: Outcome.SET_ASIDE }];
  await groups.settle({ ...member, settlements });
  await append(1, "stuck", 30, 100_000);
  await append(1, "free", 3);
  await append(2, "free", 2);
  const pages: string[][] = [];
  let pageToken = "";
  do {
    const page = await groups.listQueued({
      ...names,
      pageSize: 2,
      pageToken,
      includeRecords: true,
    });
    pages.push(page.records.map(({ identity }) => identity));
    pageToken = page.nextPageToken;
  } while (pageToken !== "");
  assert.deepEqual(pages[0], []);
  assert.deepEqual(pages.flat(), ["1-31", "1-32", "1-33", "2-0", "2-1"]);
});

test("a job of an open or aborted transaction is unknown and hidden, unlike one behind it", async (t) => {
  const { groups, open } = await serveTopics(t);
  const { append, abort } = open("default");
  await groups.createGroup(NAMES);
  await append("a", 1);
  await append("bc");
  const first = { ...NAMES, offset: 0n, includeRecord: true };
  const { job } = await groups.getJob(first);
  assert.deepEqual(
    [job?.unknownCause, job?.ended, job?.record],
    [UnknownCause.UNCOMMITTED, false, undefined],
  );
  assert.equal((await groups.cancelJob({ ...NAMES, offset: 1n })).job?.state, JobState.CANCELED);
  const [ended] = await Promise.all([groups.getJob({ ...first, wait: HOUR }), abort(1)]);
  assert.deepEqual([ended.job?.unknownCause, ended.job?.record], [UnknownCause.ABORTED, undefined]);
  const { records } = await groups.receive({ ...NAMES, member: "m" });
  assert.deepEqual(
    records.map(({ record }) => record?.offset),
    [2n],
  );
});
