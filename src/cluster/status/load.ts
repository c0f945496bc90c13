import type { Histogram } from "../../base/environment.ts";
import { topicOfName } from "../../base/partitions.ts";
import type { PartitionUsage } from "../../topics/records/usage.ts";
import type { Rates, ServerLoad, TopicRates } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

const TOPICS_MAX = 50;

/** Counts at one moment. */
interface Sample extends Amounts {
  /** Of the histogram of durations. */
  readonly counts: Float64Array;
}

const NOTHING: Sample = { ...amounts(() => 0), counts: new Float64Array(0) };

/** The rates of a topic that clients did not use. */
export const IDLE: Rates = amounts(() => 0);

export interface Moment {
  readonly atMs: number;
  readonly calls: number;
  readonly total: Sample;
  readonly topics: ReadonlyMap<number, Sample>;
}

/** Measures the load by clients: rates and latencies of the last seconds. */
export class LoadMeter {
  readonly #node: LocalNode;
  readonly #callCount: () => number;
  #last: Moment;
  #before: Moment;

  /** @param callCount calls of clients since the start */
  constructor(node: LocalNode, callCount: () => number) {
    this.#node = node;
    this.#callCount = callCount;
    this.#last = { atMs: node.clock.monotonicMs(), calls: 0, total: NOTHING, topics: new Map() };
    this.#before = this.#last;
  }

  /** Rates cover the time since the last sample but one. */
  sample(): void {
    this.#before = this.#last;
    this.#last = this.#measure();
  }

  /** The latest sample. */
  get last(): Moment {
    return this.#last;
  }

  /** The rates between two samples: in total, and by the IDs of the topics that clients used. */
  between(before: Moment, now: Moment): { total: Rates; topics: ReadonlyMap<number, Rates> } {
    const seconds = Math.max(1, now.atMs - before.atMs) / 1_000;
    const { appendDurations } = this.#node.usage;
    const topics = new Map<number, Rates>();
    for (const [topicId, sample] of now.topics) {
      const known = before.topics.get(topicId) ?? NOTHING;
      // The counts start again when a replica is reopened.
      const isReset = sample.appends < known.appends || sample.readRecords < known.readRecords;
      const earlier = isReset ? NOTHING : known;
      if (sample.appends === earlier.appends && sample.readRecords === earlier.readRecords)
        continue;
      topics.set(topicId, ratesOf(earlier, sample, seconds, appendDurations));
    }
    return { total: ratesOf(before.total, now.total, seconds, appendDurations), topics };
  }

  load(): ServerLoad {
    const now = this.#measure();
    // At least 1 ms, so that the first call returns rates, too.
    const seconds = Math.max(1, now.atMs - this.#before.atMs) / 1_000;
    return {
      callsPerSecond: (now.calls - this.#before.calls) / seconds,
      rates: ratesOf(this.#before.total, now.total, seconds, this.#node.usage.appendDurations),
      topics: this.#topics(now, seconds),
    };
  }

  /** Those that clients use here, the busiest by bytes. The partitions of a topic are added up. */
  #topics(now: Moment, seconds: number): readonly TopicRates[] {
    const loads: TopicRates[] = [];
    const open = new Map(this.#node.replicas.list().map((topic) => [topic.entry.id, topic]));
    for (const [topicId, sample] of now.topics) {
      const topic = open.get(topicId);
      const before = this.#before.topics.get(topicId) ?? NOTHING;
      const isUsed = sample.appends > before.appends || sample.readRecords > before.readRecords;
      if (topic === undefined || !isUsed) continue;
      const { appendDurations } = topic.handle.usage;
      const rates = ratesOf(before, sample, seconds, appendDurations);
      loads.push({ topic: topicOfName(topic.entry.name), rates, lagEntries: lagOf(topic) });
    }
    return busiest(ratesOfAll(loads), TOPICS_MAX);
  }

  #measure(): Moment {
    const [atMs, total] = [this.#node.clock.monotonicMs(), sampleOf(this.#node.usage)];
    const isIdle = isSame(this.#last.total, this.#node.usage);
    const topics = isIdle ? this.#last.topics : this.#sampleTopics();
    return { atMs, calls: this.#callCount(), total, topics };
  }

  #sampleTopics(): ReadonlyMap<number, Sample> {
    const topics = new Map<number, Sample>();
    for (const { entry, handle } of this.#node.replicas.list()) {
      const { usage } = handle;
      if (isSame(NOTHING, usage)) continue;
      const last = this.#last.topics.get(entry.id) ?? NOTHING;
      topics.set(entry.id, isSame(last, usage) ? last : sampleOf(usage));
    }
    return topics;
  }
}

/** True when clients have done nothing since the sample was taken. */
function isSame({ appends, readRecords }: Sample, usage: PartitionUsage): boolean {
  return appends === usage.appendedBatches && readRecords === usage.readRecords;
}

function sampleOf(usage: PartitionUsage): Sample {
  return {
    ...amounts((name) => usage[name === "appends" ? "appendedBatches" : name]),
    counts: usage.appendDurations?.counts.slice() ?? NOTHING.counts,
  };
}

function ratesOf(
  before: Sample,
  now: Sample,
  seconds: number,
  durations: Histogram | undefined,
): Rates {
  const counts = now.counts.map((count, bucket) => count - (before.counts[bucket] ?? 0));
  const limits = durations?.limits ?? [];
  return {
    ...amounts((name) => (now[name] - before[name]) / seconds),
    appendP50Seconds: quantile(limits, counts, 0.5),
    appendP99Seconds: quantile(limits, counts, 0.99),
  };
}

/** The topics with most bytes a second, at most so many. */
export function busiest(loads: readonly TopicRates[], countMax: number): readonly TopicRates[] {
  const bytesOf = ({ rates }: TopicRates) => rates.appendedBytes + rates.readBytes;
  return loads
    .toSorted(
      (left, right) => bytesOf(right) - bytesOf(left) || (left.topic < right.topic ? -1 : 1),
    )
    .slice(0, countMax);
}

/** What clients did, as counts or by the second. */
type Amounts = Pick<
  Rates,
  "appends" | "appendedRecords" | "appendedBytes" | "readRecords" | "readBytes"
>;

function amounts(of: (name: keyof Amounts) => number): Amounts {
  return {
    appends: of("appends"),
    appendedRecords: of("appendedRecords"),
    appendedBytes: of("appendedBytes"),
    readRecords: of("readRecords"),
    readBytes: of("readBytes"),
  };
}

export function sumOf(left: Rates, right: Rates): Rates {
  const larger = (one: number | undefined, other: number | undefined) =>
    one === undefined || other === undefined ? (one ?? other) : Math.max(one, other);
  return {
    ...amounts((name) => left[name] + right[name]),
    // The latency of a topic is that of its slowest partition.
    appendP50Seconds: larger(left.appendP50Seconds, right.appendP50Seconds),
    appendP99Seconds: larger(left.appendP99Seconds, right.appendP99Seconds),
  };
}

/** What servers say of the topics that are used there, each topic once. */
export function ratesOfAll(reported: readonly TopicRates[]): readonly TopicRates[] {
  const loads = new Map<string, TopicRates>();
  for (const load of reported) {
    const known = loads.get(load.topic);
    const rates = known === undefined ? load.rates : sumOf(known.rates, load.rates);
    const lagEntries = Math.max(known?.lagEntries ?? 0, load.lagEntries);
    loads.set(load.topic, { topic: load.topic, rates, lagEntries });
  }
  return [...loads.values()];
}

/**
 * The value that a part of all values does not exceed, as far as the buckets tell. Above the last limit it is that limit.
 * @returns undefined without values
 */
export function quantile(
  limits: readonly number[],
  counts: Float64Array,
  part: number,
): number | undefined {
  const total = counts.reduce((sum, count) => sum + count, 0);
  if (total === 0) return undefined;
  let rest = part * total;
  for (const [bucket, limit] of limits.entries()) {
    const count = counts[bucket] ?? 0;
    const low = limits[bucket - 1] ?? 0;
    if (count > 0 && rest <= count) return low + ((limit - low) * rest) / count;
    rest -= count;
  }
  return limits.at(-1);
}

/** Entries that the follower lacks which is furthest behind; 0 where another server leads. */
function lagOf({ raft }: LocalReplica): number {
  const status = raft.isLeaderReady ? raft.status() : undefined;
  if (status === undefined) return 0;
  const { commit } = status.hardState;
  return Math.max(0, ...status.progress.map(({ match }) => commit - match));
}
