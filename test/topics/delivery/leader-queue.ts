import type { TestContext } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import type { GroupSettings } from "../../../src/topics/definitions/settings.ts";
import type { Received } from "../../../src/topics/delivery/calls.ts";
import { stop } from "../../cluster/refusals.ts";
import { keyed } from "../../support/keyed-records.ts";
import { type Life, startNode } from "../../support/simulated/node.ts";

const CALL = { group: "g", member: "m", sequence: 0 };

export type Queue = ReturnType<typeof queueOf>;

/** Starts a simulated server with the topic `t` and its consumer group `g`. */
export async function startQueue(t: TestContext, settings: GroupSettings = {}) {
  const life = await startNode();
  await life.node.topics.create("t", {});
  await life.node.topics.topic("t").groups.create("g", 0, settings);
  return queueOf(t, life);
}

export async function restartQueue(t: TestContext, { life }: Queue): Promise<Queue> {
  await stop(life);
  return queueOf(t, await startNode({ fs: life.fs, clock: life.clock }));
}

function queueOf(t: TestContext, life: Life) {
  t.after(() => stop(life));
  const topic = life.node.topics.topic("t");
  const { groups } = topic;
  const poll = async (waitMs: number, recordsMax = 10) => {
    const call = { ...CALL, settlements: [], recordsMax, bytesMax: 100_000, waitMs };
    return (await groups.receive(call, new AbortSource(), new AbortController().signal)).received;
  };
  return {
    life,
    groups,
    clock: life.clock,
    poll,
    append: (keys: Iterable<string>) =>
      topic.produce({ records: Array.from(keys, (key) => keyed(key, "x")) }),
    async receive(recordsMax?: number) {
      const polling = poll(0, recordsMax);
      await life.clock.advance(20);
      return await polling;
    },
    settle({ delivered }: Received, outcome: number, delayMs?: number) {
      const { deliveryId = 0, offsets = [] } = delivered ?? {};
      return groups.settle({
        ...CALL,
        settlements: [{ deliveryId, offsets, outcome, delayMs, reason: "why" }],
      });
    },
  };
}
