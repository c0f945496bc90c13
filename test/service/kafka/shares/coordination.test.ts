import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../../src/base/abortable.ts";
import { SILENT_LOGGER } from "../../../../src/base/environment.ts";
import { createCoordinatorMemory } from "../../../../src/cluster/memory/coordinator-memory.ts";
import type { RequestContext } from "../../../../src/service/context.ts";
import {
  BEGIN_SHARE_CHANGE,
  SHARE_HEARTBEAT,
} from "../../../../src/service/kafka/shares/coordination.ts";
import { SimClock } from "../../../../src/testing/sim-clock.ts";
import { beatRequest, FakeOffsets } from "../../../kafka/groups/fake-cluster.ts";

type Arguments = Parameters<typeof SHARE_HEARTBEAT.serve>;

/** A coordinator in whose cluster every topic exists. */
function start() {
  const clock = new SimClock();
  const term = {
    term: 1,
    ended: new AbortSource(),
    groups: () => new Map(),
    async confirm() {},
    async save() {},
  };
  const kafka = {
    offsets: new FakeOffsets(clock),
    coordinatorMemory: () => createCoordinatorMemory({ kafkaGroupBytesMax: 2 ** 28 }),
    beginCoordinating: () => term,
    groupConfigs: () => new Map(),
    topic: (name: string) => ({ name, id: name.charCodeAt(0), partitionCount: 1 }),
  };
  const node = { view: { kafka } } as unknown as Arguments[0];
  const server = { clock, draining: new AbortController().signal, logger: SILENT_LOGGER };
  const context = { server, access: {} } as unknown as RequestContext;
  const beat = async (fields: Partial<Arguments[1]> = {}) => {
    const request = {
      ...beatRequest("m", fields),
      group: "g",
      prepare: async () => true,
      ...fields,
    };
    const { assigned, ...rest } = await SHARE_HEARTBEAT.serve(node, request, context, "leader");
    return { ...rest, topics: assigned?.map(({ name }) => name) };
  };
  const beginChange = (mayCreate: boolean, group = "g") =>
    BEGIN_SHARE_CHANGE.serve(node, { group, mayCreate }, context, "leader");
  return { beat, beginChange, clock, offsets: kafka.offsets };
}

test("a member is told its assignment only when it may not know it", async () => {
  const { beat } = start();
  assert.deepEqual(await beat(), { epoch: 2, heartbeatMs: 5_000, topics: ["orders"] });
  assert.equal((await beat({ epoch: 2 })).topics, undefined);
  assert.deepEqual((await beat({ epoch: 1 })).topics, ["orders"]);
  assert.deepEqual((await beat({ epoch: 2, topicNames: ["orders"] })).topics, ["orders"]);
  assert.deepEqual(await beat({ epoch: -1 }), { epoch: -1, heartbeatMs: 0, topics: undefined });
});

test("a member calls again soon for topics that were not prepared, or not in time", async () => {
  const { beat, clock } = start();
  assert.deepEqual(await beat({ topicNames: ["a", "b"], prepare: async () => false }), {
    epoch: 1,
    heartbeatMs: 500,
    topics: [],
  });
  const prepare = () => clock.advance(2_000).then(() => true);
  assert.deepEqual(await beat({ epoch: 1, prepare }), {
    epoch: 2,
    heartbeatMs: 500,
    topics: ["a"],
  });
  assert.deepEqual(await beat({ epoch: 2, prepare }), {
    epoch: 3,
    heartbeatMs: 5_000,
    topics: ["a", "b"],
  });
});

const REFUSED: [what: string, fields: Partial<Arguments[1]>, code: string][] = [
  ["an unknown group", { group: "other", epoch: 1 }, "UNKNOWN_MEMBER_ID"],
  ["an unknown group and an invalid epoch", { group: "other", epoch: -2 }, "UNKNOWN_MEMBER_ID"],
  ["an unknown member", { memberId: "other", epoch: 1 }, "UNKNOWN_MEMBER_ID"],
  ["an invalid group ID", { group: "a b" }, "INVALID_GROUP_ID"],
  ["an invalid member ID", { memberId: "a b" }, "INVALID_REQUEST"],
  ["a future epoch", { epoch: 3 }, "FENCED_MEMBER_EPOCH"],
  ["an epoch below -1", { epoch: -2 }, "INVALID_REQUEST"],
  ["no topics to join", { topicNames: [] }, "INVALID_REQUEST"],
];

for (const [what, fields, code] of REFUSED)
  test(`a heartbeat with ${what} is refused`, async () => {
    const { beat } = start();
    await beat();
    await assert.rejects(beat(fields), { code });
  });

test("a member joins an existing group although committed offsets cannot be read", async () => {
  const { beat, offsets } = start();
  await beat();
  offsets.afterFind = () => assert.fail("The offsets were read");
  assert.deepEqual((await beat({ memberId: "second" })).topics, ["orders"]);
});

test("offsets change only in a group without members, which only a move may create", async () => {
  const { beat, beginChange } = start();
  await assert.rejects(beginChange(false), { code: "GROUP_ID_NOT_FOUND" });
  await assert.rejects(beginChange(true, "a b"), { code: "INVALID_GROUP_ID" });
  await beginChange(true);
  await beat();
  await assert.rejects(beginChange(false), { code: "NON_EMPTY_GROUP" });
  await beat({ epoch: -1 });
  await beginChange(false);
});

test("a silent member is removed after its session", async () => {
  const { beat, clock } = start();
  const { epoch } = await beat();
  await clock.advance(50_000);
  await assert.rejects(beat({ epoch }), { code: "UNKNOWN_MEMBER_ID" });
});
