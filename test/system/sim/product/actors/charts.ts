import { HISTORY_LENGTH } from "../../../../../src/cluster/cluster-view.ts";
import type { Feature } from "../actor-context.ts";
import { GROUP, GROUP_TOPICS } from "./groups.ts";

/** Reads the histories that the console draws. Restarts and fail-overs may leave gaps, but no impossible values. */
export const CHARTS: Feature = {
  counts: ["load history read", "lag history read"],
  create(world) {
    const admin = world.cluster.addHost("console").services(world.cluster.administratorToken);
    /** @returns the rates, with undefined for unknown ones */
    const readLoad = async (topic: string) => {
      const { value } = await world.attempt(() => admin.cluster.getLoadHistory({ topic }));
      const rates = value?.samples.map((sample) => sample.rates?.appendedRecords) ?? [];
      const isPossible = rates.every((rate = 0) => Number.isFinite(rate) && rate >= 0);
      if (!isPossible || rates.length > HISTORY_LENGTH) {
        world.report(`The load history of "${topic}" is ${rates}`);
      }
      if (rates.some((rate = 0) => rate > 0)) world.count("load history read");
      return rates;
    };
    const readLag = async (topic: string) => {
      const request = { topic, group: GROUP, includeLagHistory: true };
      const { value } = await world.attempt(() => admin.groups.getGroup(request));
      const lags = value?.lagHistory?.samples.flatMap(({ lagRecords }) => lagRecords ?? []) ?? [];
      const recordsMax = Math.max(
        ...world.witness
          .named(topic)
          .map(({ siblings }) => siblings.reduce((sum, { now }) => sum + now.logEndOffset, 0)),
      );
      if (lags.some((lag) => lag > recordsMax)) {
        world.report(`Topic ${topic} never had over ${recordsMax} records, but a lag of ${lags}`);
      }
      if (lags.length > 0) world.count("lag history read");
    };
    return {
      run: () =>
        world.repeat(5_000, 15_000, async () => {
          const topic = world.pick(GROUP_TOPICS);
          await Promise.all([readLoad(topic), readLag(topic)]);
        }),
      finish: () =>
        world.insist("read the present load", async () =>
          (await readLoad("")).at(-1) === undefined ? "the last sample is unknown" : undefined,
        ),
    };
  },
};
