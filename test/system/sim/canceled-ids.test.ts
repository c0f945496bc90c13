// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { Outcome } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { simulated } from "./partitioned-clients.ts";

// Goal: no way of canceling a job makes its replacement a duplicate, and a call that cancels nothing frees no ID.

const NEVER_MS = 3_600_000;

/** The method, the job's delay, its outcome, and whether the method cancels such a job. */
const CASES = [
  ["cancelDelayed", NEVER_MS, undefined, true],
  ["cancelDelayed", 100, undefined, false],
  ["cancelDelayed", 0, undefined, false],
  ["cancelJob", NEVER_MS, undefined, true],
  ["skipAside", 0, Outcome.SET_ASIDE, true],
  ["skipAside", 100, Outcome.SET_ASIDE, true],
  ["skipAside", 0, Outcome.FAILED, true],
  ["skipAside", 100, Outcome.FAILED, true],
  ["skipAside", 0, Outcome.DONE, false],
  ["skipAside", 0, Outcome.RENEWED, false],
] as const;

test("every method that cancels a job frees its record ID", () =>
  simulated(1, 3, async (world) => {
    const { groups } = world.rpc;
    for (const [at, [method, delay, outcome, isCanceled]] of CASES.entries()) {
      const names = { topic: `jobs-${at}`, group: "g", member: "m" };
      const topic = await world.log.createTopic(names.topic);
      await groups.createGroup(names);
      const append = async () =>
        (await topic.append("job", { id: "x", ...(delay > 0 && { delay }) })).offset;
      await append();
      await world.sleep(300);
      let offset = 0n;
      if (outcome !== undefined) {
        const { deliveryId, records } = await groups.receive(names);
        offset = records[0]?.record?.offset ?? assert.fail("no job");
        await groups.settle({
          ...names,
          settlements: [{ deliveryId, offsets: [offset], outcome }],
        });
      }
      const request = { ...names, offset, offsets: [offset, 99n], includeRetrying: true };
      await groups[method](request);
      const replacement = await append();
      assert.equal(replacement > 0, isCanceled, `case ${at}`);
      await groups[method](request);
      assert.equal(await append(), replacement, `case ${at}: the replacement keeps its ID`);
    }
  }));
