/** Compares proglog with Kafka's defaults at a fixed rate, with many partitions, small batches and following consumers. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Deployment } from "../compare/deployment.ts";
import { duration } from "../compare/generator.ts";
import { formatNumber, type Sample } from "../compare/results.ts";
import { awaitAllServers, kafkaDefaultsWith, withTopic } from "./defaults.ts";
import { peakMbOf } from "./footprint.ts";
import { delaysBetween, readDelays } from "./loop-delay.ts";
import type { Stage } from "./stage.ts";

export const PARTITION_COUNTS = [12, 200, 2_000] as const;
export const PRODUCER_COUNTS = [1, 50] as const;

/** A turn is saturated if the servers and the client use this share of all cores, or if it ends with such a median latency. */
const SATURATED_CPU_SHARE = 0.9;
const SATURATED_MS = 1_000;

/** The load runs for this part of the measured time before the measurement begins. */
export const LEAD_IN_PART = 1 / 4;

/** The metrics are read after this part of the lead-in, so that reading them delays no measured record. */
const METRICS_AT_PART = 0.9;

/** Kafka's default of five minutes would keep retention out of a turn. This is proglog's default. */
export const KAFKA_STEADY = kafkaDefaultsWith(["log.retention.check.interval.ms=10000"]);

export interface SteadyLoad {
  readonly partitions: number;
  readonly producers: number;
}

export interface SteadyOptions {
  readonly loads: readonly SteadyLoad[];
  /** The records per second of all producers together. */
  readonly rateOn: (serverCount: number) => number;
  /** The number of partitions whose records expire during a turn. */
  readonly expiring: number;
  /** For each system on one server. Three servers get twice as long. */
  readonly warmUpSeconds: number;
}

export function steadyLoads(
  partitionCounts: readonly number[] = PARTITION_COUNTS,
  producerCounts: readonly number[] = PRODUCER_COUNTS,
): SteadyLoad[] {
  return partitionCounts.flatMap((partitions) =>
    producerCounts.map((producers) => ({ partitions, producers })),
  );
}

export function steadyWorkloadOf(serverCount: number, load: SteadyLoad): string {
  return `${serverCount}-${load.partitions}-${load.producers}`;
}

export function steadyStage(serverCount: number, options: SteadyOptions): Stage {
  const { expiring, loads, rateOn, warmUpSeconds } = options;
  const takeTurn = (deployment: Deployment, load: SteadyLoad, leadIn: number, seconds: number) =>
    withTopic(deployment, { ...load, expiring }, async ({ run }): Promise<Sample> => {
      const times = { "lead-in": duration(leadIn), dur: duration(seconds) };
      const flags = { mode: "follow", codec: "lz4", rate: rateOn(serverCount), ...times };
      if (deployment.system.name === "kafka")
        return { ...(await run(flags)), peakMb: peakMbOf(deployment) };
      const read = () => readDelays(deployment.addresses.map(({ client }) => client));
      const [sample, before] = await Promise.all([
        run(flags),
        sleep(METRICS_AT_PART * leadIn * 1_000).then(read),
      ]);
      return { ...sample, ...delaysBetween(before, await read()), peakMb: peakMbOf(deployment) };
    });
  const warmUp = async (deployment: Deployment) => {
    await awaitAllServers(deployment);
    const seconds = warmUpSeconds * (serverCount > 1 ? 2 : 1);
    // Many producers send the most requests, and both runtimes optimize only code that has run many times.
    if (seconds > 0) await takeTurn(deployment, { partitions: 12, producers: 50 }, 0, seconds);
  };
  let warm: readonly Deployment[] = [];
  return {
    serverCount,
    workloads: loads.map((load) => ({
      id: steadyWorkloadOf(serverCount, load),
      async measure(comparison, deployments, isFirst) {
        if (isFirst) warm = await comparison.prepare("warm-up", deployments, warmUp);
        const { seconds } = comparison.settings;
        await comparison.measure(this.id, warm, (one) =>
          takeTurn(one, load, LEAD_IN_PART * seconds, seconds),
        );
      },
    })),
  };
}

/** Why a system's figures are not those of a steady state. @param roundsOf gives a figure's value in each round */
export function steadyRemarks(roundsOf: (figure: string) => readonly number[]): string[] {
  const worst = (figure: string) => Math.max(0, ...roundsOf(figure));
  const isSaturated =
    worst("cpuShare") >= SATURATED_CPU_SHARE || worst("lastFifthP50Ms") >= SATURATED_MS;
  return [
    ...(isSaturated ? ["saturated"] : []),
    ...["unacknowledged", "missing", "repeated"]
      .filter((fault) => worst(fault) > 0)
      .map((fault) => `${formatNumber(worst(fault))} ${fault}`),
    ...(roundsOf("removed").includes(0) ? ["no records expired"] : []),
  ];
}
