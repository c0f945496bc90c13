import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { kafkaLagOf } from "../../topics/groups/kafka-offsets.ts";
import { firstIdOf, partitionOf } from "../../topics/records/partitioning.ts";
import type { PartitionState } from "../../topics/state/partition-state.ts";
import { HISTORY_LENGTH } from "../cluster-view.ts";
import { intervalAt, Recent } from "../status/recent.ts";

/** A group in a topic takes about 3 KB. Further ones have no history. */
const SERIES_MAX = 500;

interface SampledReplica {
  readonly entry: CatalogueEntry;
  readonly raft: { readonly isLeaderReady: boolean };
  readonly machine: { readonly state: PartitionState };
}

/** A group's lag in those partitions of a topic that this server leads, and in which the group has an offset. */
interface LagSample {
  lagRecords: number;
  partitionCount: number;
}

class Series {
  readonly lags = new Recent<number>();
  readonly partitionCounts = new Recent<number>();
  lastInterval = 0;
}

/** Samples the lag of Kafka's groups. A series outlasts this server's leadership, because no other server has it. */
export class KafkaLagSamples {
  readonly #replicas: () => readonly SampledReplica[];
  readonly #series = new Map<string, Series>();
  #sampled = Number.NEGATIVE_INFINITY;

  constructor(replicas: () => readonly SampledReplica[]) {
    this.#replicas = replicas;
  }

  /** Call it often. It takes one sample in each interval. */
  sample(monotonicMs: number): void {
    const interval = intervalAt(monotonicMs);
    if (interval === this.#sampled) return;
    this.#sampled = interval;
    for (const [series, { lagRecords, partitionCount }] of this.#measure()) {
      series.lags.add(interval, lagRecords);
      series.partitionCounts.add(interval, partitionCount);
      series.lastInterval = interval;
    }
    for (const [key, { lastInterval }] of this.#series) {
      if (interval - lastInterval > HISTORY_LENGTH) this.#series.delete(key);
    }
  }

  /** The samples up to the latest interval, oldest first. One that was not taken covers no partitions. */
  of(topicId: number, group: string, monotonicMs: number): LagSample[] {
    const series = this.#series.get(keyOf(topicId, group));
    if (series === undefined) return [];
    const end = Math.max(intervalAt(monotonicMs), this.#sampled + 1);
    const counts = series.partitionCounts.upTo(end);
    return series.lags
      .upTo(end)
      .map((lag, at) => ({ lagRecords: lag ?? 0, partitionCount: counts[at] ?? 0 }));
  }

  #measure(): ReadonlyMap<Series, LagSample> {
    const samples = new Map<Series, LagSample>();
    for (const { entry, machine, raft } of this.#replicas()) {
      const { state } = machine;
      if (!raft.isLeaderReady || state.kafkaOffsets.count === 0) continue;
      const topicId = firstIdOf(partitionOf(entry)?.topic ?? entry);
      for (const { group, offset } of state.kafkaOffsets.all()) {
        const series = this.#open(keyOf(topicId, group));
        if (series === undefined) continue;
        const sample = samples.get(series) ?? { lagRecords: 0, partitionCount: 0 };
        sample.lagRecords = Math.min(
          sample.lagRecords + kafkaLagOf(offset, state),
          Number.MAX_SAFE_INTEGER,
        );
        sample.partitionCount += 1;
        samples.set(series, sample);
      }
    }
    return samples;
  }

  #open(key: string): Series | undefined {
    if (this.#series.size < SERIES_MAX && !this.#series.has(key))
      this.#series.set(key, new Series());
    return this.#series.get(key);
  }
}

function keyOf(topicId: number, group: string): string {
  return `${topicId} ${group}`;
}
