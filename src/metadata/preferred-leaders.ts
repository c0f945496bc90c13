import { partitionOf } from "../topics/records/partitioning.ts";
import type { CatalogueState } from "./catalogue-state.ts";
import type { CatalogueEntry } from "./catalogue-topics.ts";
import { scatter, smallest } from "./placement-model.ts";
import { SPREAD_MAX } from "./spreading.ts";

/** A partition, and the servers that may lead it. */
interface Choice {
  readonly partitionId: number;
  readonly able: readonly string[];
}

/** Node IDs by partition ID. */
type Leaders = ReadonlyMap<number, string>;

/**
 * The server that should lead each partition. It follows from the catalogue alone, so all servers come to the same
 * result, whatever each knows of leaders and of servers that are down. Otherwise they would transfer leaderships to and
 * fro for ever.
 *
 * The active servers lead equally many partitions of each partitioned topic, and equally many of the other topics, as
 * far as their votes allow. A server without the cluster's archive leads only where no voter has it.
 */
export class PreferredLeaders {
  readonly #state: CatalogueState;
  /** By the name of a partitioned topic. All are of {@link #revision}. */
  readonly #partitioned = new Map<string, Leaders>();
  #revision = -1;
  #others: Leaders = new Map();
  #othersRevision = -1;

  constructor(state: CatalogueState) {
    this.#state = state;
  }

  /** Undefined when no active server votes in the partition. */
  of(partitionId: number): string | undefined {
    const state = this.#state;
    const entry = state.byId(partitionId);
    if (entry === undefined) return undefined;
    const topic = partitionOf(entry)?.topic.name;
    if (topic !== undefined) return this.#ofPartitioned(topic).get(partitionId);
    if (this.#othersRevision !== state.revision) {
      this.#othersRevision = state.revision;
      const entries = state.entries().filter((other) => partitionOf(other) === undefined);
      entries.sort((left, right) => left.id - right.id);
      this.#others = spreadTopics(entries.map((other) => this.#choiceOf(other)));
    }
    return this.#others.get(partitionId);
  }

  /**
   * The server that probably leads a partition. Unlike {@link of}, it never looks at other
   * topics, so it may be out of date for a topic with one partition.
   */
  guess(entry: CatalogueEntry): string | undefined {
    const topic = partitionOf(entry)?.topic.name;
    const leaders = topic === undefined ? this.#others : this.#ofPartitioned(topic);
    return leaders.get(entry.id);
  }

  #ofPartitioned(topic: string): Leaders {
    const state = this.#state;
    if (this.#revision !== state.revision) this.#partitioned.clear();
    this.#revision = state.revision;
    let leaders = this.#partitioned.get(topic);
    if (leaders === undefined) {
      leaders = spreadPartitions(state.partitionsOf(topic).map((entry) => this.#choiceOf(entry)));
      this.#partitioned.set(topic, leaders);
    }
    return leaders;
  }

  #choiceOf({ id, replicas }: CatalogueEntry): Choice {
    const able = replicas
      .filter(({ role, nodeId }) => role === "voter" && this.#isActive(nodeId))
      .map(({ nodeId }) => nodeId);
    // Only a leader uploads to the archive.
    const archiving = able.filter((nodeId) => this.#state.archive.isUsedBy(nodeId));
    return { partitionId: id, able: archiving.length > 0 ? archiving : able };
  }

  #isActive(nodeId: string): boolean {
    return this.#state.member(nodeId)?.state === "active";
  }
}

/**
 * The leaders of the topics with one partition. Servers of all versions must compute the same.
 * @param choices in ID order: a new topic comes last, and changes little
 */
function spreadTopics(choices: readonly Choice[]): Leaders {
  const leaders = new Map<number, string>();
  const counts = new Map<string, number>();
  const countOf = (nodeId: string): number => counts.get(nodeId) ?? 0;
  const give = (partitionId: number, nodeId: string): void => {
    const before = leaders.get(partitionId);
    if (before !== undefined) counts.set(before, countOf(before) - 1);
    counts.set(nodeId, countOf(nodeId) + 1);
    leaders.set(partitionId, nodeId);
  };
  for (const { partitionId, able } of choices) {
    const first = smallest(able, (nodeId) => [countOf(nodeId)]);
    if (first !== undefined) give(partitionId, first);
  }
  for (let isMoved = true; isMoved;) {
    isMoved = false;
    for (const { partitionId, able } of choices) {
      const leader = leaders.get(partitionId);
      const target = smallest(able, (nodeId) => [countOf(nodeId)]);
      if (leader === undefined || target === undefined) continue;
      if (countOf(leader) - countOf(target) <= SPREAD_MAX) continue;
      give(partitionId, target);
      isMoved = true;
    }
  }
  return leaders;
}

/** The partitions that each node leads. */
type Led = ReadonlyMap<string, Set<Choice>>;

/**
 * The leaders of one partitioned topic. Each partition begins with a voter that is chosen by a hash, so that a moved
 * replica changes few other leaders. Then the busiest servers pass leaderships on, until none can.
 */
function spreadPartitions(choices: readonly Choice[]): Leaders {
  const seed = choices[0]?.partitionId ?? 0;
  const nodeIds = [...new Set(choices.flatMap(({ able }) => able))];
  nodeIds.sort((left, right) => scatter(seed, left) - scatter(seed, right));
  const led: Led = new Map(nodeIds.map((nodeId) => [nodeId, new Set()]));
  for (const choice of choices) {
    const first = smallest(choice.able, (nodeId) => [scatter(choice.partitionId, nodeId)]);
    if (first !== undefined) led.get(first)?.add(choice);
  }
  const countOf = (nodeId = ""): number => led.get(nodeId)?.size ?? 0;
  for (let isMoved = true; isMoved;) {
    nodeIds.sort((left, right) => countOf(right) - countOf(left));
    const countMin = countOf(nodeIds.at(-1));
    isMoved = nodeIds.some(
      (nodeId) => countOf(nodeId) - countMin > SPREAD_MAX && passOn(led, nodeId),
    );
  }
  const leaders = new Map<number, string>();
  for (const [nodeId, own] of led)
    for (const { partitionId } of own) leaders.set(partitionId, nodeId);
  return leaders;
}

/**
 * Moves one leadership from `source` to a server that leads at least two fewer. If they share no partition, each
 * server on the shortest path between them gets one and passes on another (an augmenting path).
 *
 * @returns false when there is no such path
 */
function passOn(led: Led, source: string): boolean {
  const countMax = (led.get(source)?.size ?? 0) - SPREAD_MAX - 1;
  const steps = new Map<string, { readonly from: string; readonly choice: Choice } | undefined>();
  steps.set(source, undefined);
  for (const from of steps.keys()) {
    for (const choice of led.get(from) ?? []) {
      for (const target of choice.able) {
        if (steps.has(target)) continue;
        steps.set(target, { from, choice });
        if ((led.get(target)?.size ?? 0) > countMax) continue;
        let to = target;
        for (let step = steps.get(to); step !== undefined; step = steps.get(to)) {
          led.get(step.from)?.delete(step.choice);
          led.get(to)?.add(step.choice);
          to = step.from;
        }
        return true;
      }
    }
  }
  return false;
}
