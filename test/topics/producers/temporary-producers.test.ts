// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeText } from "../../../src/base/bytes.ts";
import { TEMPORARY_PRODUCER_PREFIX } from "../../../src/base/temporary-producers.ts";
import { ownerFor } from "../../../src/topics/producers/producer-owners.ts";
import { PRODUCERS_MAX } from "../../../src/topics/producers/producer-slots.ts";
import {
  TEMPORARY_PRODUCERS_MAX,
  TEMPORARY_PRODUCERS_MIN,
} from "../../../src/topics/producers/temporary-producers.ts";
import { encodeRecords } from "../../../src/topics/records/record.ts";
import { advanceThrough } from "../../support/simulated/clock.ts";
import { startNode } from "../../support/simulated/node.ts";

/** How many commands run at the same time. */
const WAVE = 64;

const idOf = (prefix: string, number: number) => prefix + `${number}`.padStart(32, "0");

async function withTopic(owner?: string) {
  const { node, clock } = await startNode();
  const topic = node.topics.topic("default");
  const open = async (id: string, as = owner) => {
    const { epoch, producerId = id } = await topic.openProducer(id, { owner: as });
    const records = encodeRecords([{ value: encodeText("x") }]);
    const producer = { id: producerId, epoch, sequence: 0 };
    return { producerId, append: () => topic.produce({ records, producer }, { owner: as }) };
  };
  /** Opens producers in waves. @param appends each wave appends before the next one begins */
  const openMany = async (prefix: string, count: number, appends: boolean) => {
    const all = [];
    for (let first = 0; first < count; first += WAVE) {
      const wave = await Promise.all(
        Array.from({ length: WAVE }, (_, at) => open(idOf(prefix, first + at))),
      );
      if (appends) await Promise.all(wave.map(({ append }) => append()));
      all.push(...wave);
    }
    return all;
  };
  return {
    open,
    openMany: (...args: Parameters<typeof openMany>) => advanceThrough(clock, openMany(...args)),
  };
}

for (const owner of [undefined, ownerFor("alice")]) {
  test(`thousands of temporary producers ${owner ? "with" : "without"} an owner evict no other, and do not fence those of their time`, async () => {
    const { open, openMany } = await withTopic(owner);
    const idle = await open(`${TEMPORARY_PRODUCER_PREFIX}chosen-by-a-user`);
    const foreign = await open(TEMPORARY_PRODUCER_PREFIX + "b".repeat(32), ownerFor("bob"));
    const first = await open(TEMPORARY_PRODUCER_PREFIX + "f".repeat(32));
    const opened = await openMany(TEMPORARY_PRODUCER_PREFIX, PRODUCERS_MAX + WAVE, true);
    const ids = new Set(opened.map(({ producerId }) => producerId));
    assert.ok(ids.size <= TEMPORARY_PRODUCERS_MAX + WAVE, `${ids.size} IDs were used`);
    await idle.append();
    const chosen = `${TEMPORARY_PRODUCER_PREFIX}another`;
    assert.equal((await open(chosen)).producerId, chosen);
    await foreign.append();
    await assert.rejects(first.append(), { reason: "PRODUCER_FENCED" });
  });
}

test("temporary producers take only a small part of a full table", async () => {
  const { openMany } = await withTopic();
  const others = await openMany("other-", PRODUCERS_MAX, false);
  await openMany(TEMPORARY_PRODUCER_PREFIX, 2 * TEMPORARY_PRODUCERS_MIN, true);
  assert.equal((await others[TEMPORARY_PRODUCERS_MIN]?.append())?.duplicate, false);
});
