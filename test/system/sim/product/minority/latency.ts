import { KEYS } from "../topics.ts";
import { append } from "./native-clients.ts";
import { BUSY, type Check } from "./stage.ts";

/** The time that the cluster has to move its leaders away from a slow disk. */
const ADAPT_MS = 20_000;

/** A slow disk takes at least 100 times as long. This allows for the noise of few samples, and for forwarding. */
const FACTOR_MAX = 3;

/** Compares the median append of each partition while a disk is slow with that before the first fault. */
export const latency: Check = (stage) => {
  const { world, faults } = stage;
  const measure = async (key: string) => {
    const log = stage.connect(world.pick(stage.hosts));
    const healthyMs: number[] = [];
    const slowMs: number[] = [];
    let cause = "";
    const judge = (samplesMs: readonly number[]) => {
      if (samplesMs.length === 0) return;
      const [before, during] = [median(healthyMs), median(samplesMs)];
      const text = `The median append of key ${key} went from ${before} to ${during} ms (${cause})`;
      if (during > FACTOR_MAX * before) world.report(text);
      else world.trace(text);
      world.count("minority: median append checked");
    };
    await world.repeat(500, 1_500, async () => {
      const isSlow = faults.kinds.includes("slow-disk") && faults.ageMs > ADAPT_MS;
      if (!isSlow && faults.changedUs > 0) return judge(slowMs.splice(0));
      cause = `${faults}`;
      const beganUs = world.nowUs;
      await append(stage, log, "the timed client", BUSY, key);
      (isSlow ? slowMs : healthyMs).push((world.nowUs - beganUs) / 1_000);
    });
  };
  const keys = world.witness
    .usableNamed(BUSY)
    .flatMap((one) => KEYS.find((key) => one.mayHold(key)) ?? []);
  return Promise.all(keys.map(measure));
};

export function median(values: readonly number[]): number {
  return values.toSorted((left, right) => left - right)[values.length >> 1] ?? 0;
}
