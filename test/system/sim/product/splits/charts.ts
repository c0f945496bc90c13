import assert from "node:assert/strict";
import { UNWATCHED_PREFIX } from "../witness.ts";
import { inOwnSplitTopics } from "./splitter.ts";

const TOPIC = `${UNWATCHED_PREFIX}split-charted`;
const NAMES = { topic: TOPIC, group: "idle" };
const RECORD_COUNT = 20;
const COMPARED = "split: histories of lag and load compared";

/** Nobody uses a topic with a backlog while it is split. Its charts may have gaps, but count no inherited record twice. */
export const SPLIT_CHARTS = inOwnSplitTopics([COMPARED], { [TOPIC]: [1, 2, 4] }, (world) => {
  const host = world.cluster.addHost("console");
  const { cluster, groups, log } = host.services(world.cluster.administratorToken);

  /** @returns why the last lag is unknown */
  const check = async () => {
    const load = await world.attempt(() => cluster.getLoadHistory({ topic: TOPIC }));
    const rates = load.value?.samples.map(({ rates }) => rates?.appendedRecords ?? 0) ?? [];
    const { length } = rates.filter((rate) => rate !== 0);
    assert.ok(length <= 1, `${TOPIC} has had one append, but its load history is ${rates}`);
    const group = await world.attempt(() => groups.getGroup({ ...NAMES, includeLagHistory: true }));
    const lags = group.value?.lagHistory?.samples.map(({ lagRecords }) => lagRecords) ?? [];
    const isRight = lags.every((lag) => lag === undefined || Number(lag) === RECORD_COUNT);
    assert.ok(isRight, `The lag of ${TOPIC} is always ${RECORD_COUNT}, but its history is ${lags}`);
    return lags.at(-1) === undefined ? `the lags are ${lags}` : undefined;
  };

  return {
    async prepare() {
      const records = Array.from({ length: RECORD_COUNT }, (_, at) => ({
        key: Buffer.from(`${at}`),
      }));
      await log.produce({ topic: TOPIC, records });
      await groups.createGroup(NAMES);
    },
    run: () => world.repeat(2_000, 6_000, async () => void (await check())),
    async finish() {
      await world.insist(`read the lag of ${TOPIC}`, check);
      world.count(COMPARED);
    },
  };
});
