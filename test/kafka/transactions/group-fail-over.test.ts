// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { notCoordinator } from "../../../src/cluster/kafka/coordinator-term.ts";
import { createCoordinatorMemory } from "../../../src/cluster/memory/coordinator-memory.ts";
import type { RequestContext } from "../../../src/service/context.ts";
import { groupCall } from "../../../src/service/kafka/groups/group-operation.ts";
import { OffsetSearch } from "../../../src/service/kafka/groups/offset-search.ts";
import { STAGE_OFFSETS } from "../../../src/service/kafka/transactions/pending-offsets.ts";
import type { NodeSource } from "../../../src/service/node-source.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";

test("an offset on its way holds up reads, and is not acknowledged by a coordinator that was replaced meanwhile", async () => {
  const clock = new SimClock();
  const staged = Promise.withResolvers<"done">();
  const term = {
    term: 1,
    ended: new AbortSource(),
    groups: () => new Map(),
    confirm: async () => {},
  };
  const node = {
    view: {
      kafka: {
        offsets: { findPending: async () => [] },
        beginCoordinating: () => term,
        coordinatorMemory: () => createCoordinatorMemory({ kafkaGroupBytesMax: 2 ** 20 }),
        topic: () => ({ id: 1, partitionCount: 1 }),
      },
      transactions: { partitionIdOf: () => 1, call: () => staged.promise },
    },
  } as unknown as NodeSource;
  const server = { clock, draining: new AbortController().signal, logger: SILENT_LOGGER };
  const context = { server, access: {}, origin: { connection: {} } } as unknown as RequestContext;
  const request = {
    group: "g",
    memberId: "",
    instanceId: undefined,
    generation: -1,
    mode: "begin",
    producer: { name: "t", producerId: 1, epoch: 0 },
    commits: [{ topic: "input", partition: 0, offset: 1, metadata: "" }],
  } as const;

  const staging = STAGE_OFFSETS.serve(node, request, context, "leader");
  const call = groupCall(node.view, context);
  const reads = [
    call.coordinator.keeper.settled("g"),
    new OffsetSearch(["other", "g"]).findPending(call, "other"),
  ];
  assert.equal(await Promise.race([...reads, clock.advance(1).then(() => "waits")]), "waits");
  term.confirm = () => Promise.reject(notCoordinator());
  staged.resolve("done");
  await assert.rejects(staging, { reason: "NOT_LEADER" });
});
