// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { EMPTY_BYTES } from "../../src/base/bytes.ts";
import { PARTITION_COUNT_MAX } from "../../src/base/partitions.ts";
import { UNDECIDED } from "../../src/service/access/request-access.ts";
import { Admission } from "../../src/service/admission/admission.ts";
import { DeadlineWatch } from "../../src/service/admission/deadlines.ts";
import { type Entrance, RequestContext, type ServerContext } from "../../src/service/context.ts";
import { REQUEST_LIMITS } from "../../src/service/limits.ts";
import { emptySlice, measureStored } from "../../src/service/log/slices.ts";
import { GET_LATEST } from "../../src/service/log/whole/latest.ts";
import { LIST_ALL_KEYS } from "../../src/service/log/whole/list-keys.ts";
import type { Origin } from "../../src/service/origin.ts";
import { WholeTopic } from "../../src/service/whole-topic.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";

// Goal: many requests for all partitions leave the event loop to other calls, and only some of them hold memory at a time.
// Method: the partitions are empty and answer without I/O. A turn of the event loop ends when the clock advances.

const WORKING_MAX = 15;
const TOPIC = { name: "t", id: 1, partitionCount: PARTITION_COUNT_MAX, isByKey: false };
const REQUEST = {
  topic: "t",
  sizes: { measure: measureStored, answerBytesMax: 1_000 },
  selector: { key: EMPTY_BYTES, isPrefix: true },
  pageSize: 0,
  bytesMax: 0,
};
const EMPTY = { slice: emptySlice(0, 0), readOffset: 0, before: 0 };

for (const [name, { serveWhole }, keyCount, callCount, partsMax] of [
  ["lists", LIST_ALL_KEYS, 0, 30, 200],
  ["look-ups", GET_LATEST, 1, 30, 200],
  ["look-ups of many keys", GET_LATEST, 1_000, 1, 10],
] as const)
  test(`${name} in 1,024 partitions take turns`, async () => {
    const clock = new SimClock();
    const server = {
      clock,
      draining: new AbortController().signal,
      deadlines: new DeadlineWatch(clock),
      limits: REQUEST_LIMITS,
    } as unknown as ServerContext;
    const admission = new Admission(server, undefined);
    const keys = Array.from({ length: keyCount }, () => Uint8Array.of(1));
    const result = { ...EMPTY, slices: keys.map(() => EMPTY.slice) };
    const working = new Set<RequestContext>();
    const counts = { done: 0, parts: 0, partsMax: 0, workingMax: 0 };
    const call = async () => {
      const entrance = { stats: { activeCount: 0, ended() {} } } as unknown as Entrance;
      const origin = { connection: {}, deadlineMs() {} } as unknown as Origin;
      const channel = { whenClosed() {}, read() {}, pause() {}, resume() {}, reset() {} };
      const context = new RequestContext(entrance, origin, channel, server);
      context.access = UNDECIDED;
      admission.enter(context);
      const route = async () => {
        counts.parts += 1;
        counts.partsMax = Math.max(counts.partsMax, counts.parts);
        counts.workingMax = Math.max(counts.workingMax, working.add(context).size);
        return result as never;
      };
      const whole = new WholeTopic(TOPIC as never, {} as never, context, {} as never, route);
      try {
        await serveWhole(whole, { ...REQUEST, keys } as never);
      } finally {
        working.delete(context);
        context.onClosed();
        counts.done += 1;
      }
    };
    const calls = Promise.all(Array.from({ length: callCount }, call));
    for (await settle(); counts.done < callCount; await settle()) {
      counts.parts = 0;
      clock.next();
    }
    await calls;
    assert.ok(counts.partsMax < partsMax, `${counts.partsMax} parts in one turn`);
    assert.ok(counts.workingMax < WORKING_MAX, `${counts.workingMax} calls at a time`);
  });
