import { topicIdsOf } from "../../base/generations.ts";
import { partitionOf } from "../../topics/records/partitioning.ts";
import type { History, Rates } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";
import type { NodeView } from "../node-view.ts";
import { IDLE, type LoadMeter, type Moment, sumOf } from "./load.ts";
import { intervalAt, Recent } from "./recent.ts";

const ANSWER_MS = 1_000;

/** The busiest topics of an interval that are kept, and as many partitions. Either takes up to about 2 MB in all. */
const TOPICS_MAX = 100;

/** Rates by ID. One that is missing was idle, unless `isCut`. */
interface Busiest {
  readonly rates: ReadonlyMap<number, Rates>;
  readonly isCut: boolean;
}

/** The load on this server during one interval. */
interface Interval {
  readonly total: Rates;
  /** A partitioned topic has the sum of its partitions. */
  readonly topics: Busiest;
  /** Of partitioned topics. */
  readonly partitions: Busiest;
  /** The members that were not down. The cluster's load is unknown without the part of each of them. */
  readonly running: readonly string[];
}

/** Keeps the load on this server in the last minutes, and adds up the histories of all members. */
export class LoadHistory {
  readonly #node: LocalNode;
  readonly #view: NodeView;
  readonly #meter: LoadMeter;
  readonly #recent = new Recent<Interval>();
  #before: Moment;

  constructor(node: LocalNode, view: NodeView, meter: LoadMeter) {
    this.#node = node;
    this.#view = view;
    this.#meter = meter;
    this.#before = meter.last;
  }

  /** To be called after `LoadMeter.sample`, whose samples it uses. */
  sample(): void {
    const [before, now] = [this.#before, this.#meter.last];
    const interval = intervalAt(now.atMs);
    if (now === before || !this.#recent.isDue(interval)) return;
    this.#before = now;
    const { total, topics: used } = this.#meter.between(before, now);
    const [topics, partitions] = [new Map<number, Rates>(), new Map<number, Rates>()];
    for (const [id, rates] of used) {
      const topicId = this.#topicOfPartition(id);
      if (topicId !== undefined) partitions.set(id, rates);
      const others = topics.get(topicId ?? id);
      topics.set(topicId ?? id, others === undefined ? rates : sumOf(others, rates));
    }
    const running = this.#view.members().filter(({ isUp }) => isUp !== false);
    this.#recent.add(interval, {
      total,
      topics: busiestOf(topics),
      partitions: busiestOf(partitions),
      running: running.map(({ nodeId }) => nodeId),
    });
  }

  /** The load on this server. @param topicId 0 selects all topics */
  here(topicId: number): History<Rates> {
    const { state } = this.#node.catalogue;
    const kind = this.#topicOfPartition(topicId) === undefined ? "topics" : "partitions";
    const ids = topicIdsOf(
      topicId,
      kind === "topics" ? state.partitionedById(topicId)?.generations : undefined,
    );
    return this.#intervals().map((one) => {
      if (one === undefined || topicId === 0) return one?.total;
      // The topic may have grown since. Its first partition may then have been the whole topic.
      const [rates] = ids.flatMap(
        (id) => one[kind].rates.get(id) ?? one.topics.rates.get(id) ?? [],
      );
      return rates ?? (one[kind].isCut ? undefined : IDLE);
    });
  }

  /** The load on all servers. Takes at most {@link ANSWER_MS}. @param topicId 0 selects all topics */
  async ofCluster(topicId: number): Promise<History<Rates>> {
    const intervals = this.#intervals();
    const members = this.#view.members().filter(({ isUp }) => isUp !== false);
    const asked = members.map(async ({ nodeId }) => {
      return [nodeId, await this.#ask(nodeId, topicId)] as const;
    });
    const histories = new Map(await Promise.all(asked));
    // The histories are aligned at their ends, so the servers' clocks need not agree.
    return intervals.map((one, at) => {
      const parts = one?.running.map((nodeId) => histories.get(nodeId)?.at(at - intervals.length));
      const isKnown = parts !== undefined && parts.length > 0;
      return isKnown && parts.every((part) => part !== undefined) ? parts.reduce(sumOf) : undefined;
    });
  }

  /** Returns undefined unless `id` is that of a partition of a partitioned topic. */
  #topicOfPartition(id: number): number | undefined {
    const entry = this.#node.catalogue.state.byId(id);
    return entry && partitionOf(entry)?.topic.id;
  }

  #intervals(): History<Interval> {
    return this.#recent.upTo(intervalAt(this.#node.clock.monotonicMs()));
  }

  async #ask(nodeId: string, topicId: number): Promise<History<Rates>> {
    if (nodeId === this.#view.nodeId) return this.here(topicId);
    try {
      return await this.#node.peers.reportHistory(nodeId, topicId, { timeoutMs: ANSWER_MS });
    } catch (error) {
      this.#node.errors.reportBug(error, "attempt");
      // The server does not respond, so its part is unknown.
      return [];
    }
  }
}

function busiestOf(rates: ReadonlyMap<number, Rates>): Busiest {
  const recordsOf = ({ appendedRecords, readRecords }: Rates) => appendedRecords + readRecords;
  const sorted = [...rates].sort(([, left], [, right]) => recordsOf(right) - recordsOf(left));
  return { rates: new Map(sorted.slice(0, TOPICS_MAX)), isCut: sorted.length > TOPICS_MAX };
}
