/** The turns that compare a transactional producer with an idempotent one, in the setup of `defaults.ts`. */
import type { Deployment } from "../compare/deployment.ts";
import { duration } from "../compare/generator.ts";
import type { Sample } from "../compare/results.ts";
import { CLIENT, mediansOf, type Turn, withTopic } from "./defaults.ts";
import { peakMbOf } from "./footprint.ts";

export const TRANSACTION_CODECS = ["none", "lz4"] as const;
/** Records per second. A transaction still reaches almost all partitions. */
export const LIGHT_RATE = 500;
/** With its default, franz-go accepts more records in 100 ms than either system stores in several times as long. */
const BUFFERED_RECORDS = 5_000;

/** The warm-up commits more often, because both runtimes optimize only code that has run many times. */
export const TRANSACTION_TURNS = { warmUp: turnWith("10ms"), measured: turnWith("100ms") };

function turnWith(commitEvery: string): Turn {
  const orders = new Map<Deployment, string[]>();
  return async (comparison, deployment, codec, { compressionType }) => {
    // The first transaction creates the coordinator's topic, whose files must not be taken for those of a turn.
    if (!orders.has(deployment))
      await deployment.run(CLIENT, { topic: "ready", mode: "transact-steady" });
    return await withTopic(deployment, { "compression-type": compressionType }, async ({ run }) => {
      // The two producers at full speed alternate in going first.
      const order = orders.get(deployment)?.toReversed() ?? ["produce", "transact"];
      orders.set(deployment, order);
      const flags = {
        codec,
        rate: LIGHT_RATE,
        buffer: BUFFERED_RECORDS,
        dur: duration(comparison.settings.seconds),
        "commit-every": commitEvery,
      };
      const samples: Record<string, Sample> = {};
      for (const mode of ["transact-steady", ...order]) {
        samples[mode] = await run({ mode, ...flags });
        comparison.flushDisk();
      }
      const sent = (figure: string) =>
        Object.values(samples).reduce((sum, sample) => sum + (sample[figure] ?? NaN), 0);
      await run({ mode: "consume-committed", records: sent("records"), bytes: sent("bytes") });
      const {
        "transact-steady": light = {},
        transact: full = {},
        produce: idempotent = {},
      } = samples;
      return {
        ...mediansOf("light", [light]),
        ...mediansOf("full", [full]),
        ...mediansOf("idempotent", [idempotent]),
        rateRatio: (full["recordsPerSecond"] ?? NaN) / (idempotent["recordsPerSecond"] ?? NaN),
        peakMb: peakMbOf(deployment),
      };
    });
  };
}
