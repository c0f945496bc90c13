import type { ActorContext } from "../actor-context.ts";
import { describe, type Entry, isErasing, type TopicHistory } from "../history.ts";
import { erasureOf } from "./applied-erasure.ts";

type Applied = ReturnType<typeof erasureOf>;

/** What a read that begins now must respect of a topic's erasure, whichever replica serves it. */
export class ErasureFloor {
  readonly #world: ActorContext;
  readonly #topic: TopicHistory;
  readonly #sinceUs: number;
  readonly #isLinearizable: boolean;
  readonly #replicas: readonly unknown[];
  readonly #applied: readonly Applied[];
  readonly #tombstones: readonly Entry[];

  constructor(world: ActorContext, topic: TopicHistory, isLinearizable = false) {
    this.#world = world;
    this.#topic = topic;
    this.#sinceUs = world.nowUs;
    this.#isLinearizable = isLinearizable;
    this.#tombstones = topic.entries.all.filter(({ isDeletion }) => isDeletion);
    const replicas = this.#currentReplicas();
    this.#replicas = replicas;
    const states = replicas.flatMap((one) => one?.machine.state ?? []);
    this.#applied = isLinearizable ? [topic.now] : states.map(erasureOf);
  }

  #currentReplicas() {
    const { cluster } = this.#world;
    return cluster.machines.map((one) => cluster.nodeOf(one)?.work.replicas.get(this.#topic.id));
  }

  /** A replica that was opened during the read may be further behind. */
  get #isKnown(): boolean {
    const isSame = (one: unknown, at: number) => one === undefined || one === this.#replicas[at];
    return (
      this.#applied.length > 0 && (this.#isLinearizable || this.#currentReplicas().every(isSame))
    );
  }

  /** Whether a setting has applied during the whole read. */
  #always(setting: "erasesKeys" | "erasesAll"): boolean {
    const during = this.#topic.moments.filter(({ timeUs }) => timeUs >= this.#sinceUs);
    const all = [...this.#applied, this.#topic.before(this.#sinceUs), ...during];
    return this.#isKnown && all.every((one) => one[setting]);
  }

  /** The last tombstone of a key that was committed before the read, and that hides the earlier records of its key. */
  lastHiding(key: string): Entry | undefined {
    if (!this.#always("erasesKeys")) return undefined;
    const unmarkedTo = this.#always("erasesAll") ? Number.POSITIVE_INFINITY : 0;
    const from = Math.max(this.#topic.now.firstOffset, this.#topic.plainlyCompactedTo);
    return this.#tombstones.findLast(
      (one) => one.key === key && one.offset >= from && isErasing(one, unmarkedTo),
    );
  }

  /** Describes a record of a read by key or prefix whose key had been deleted before the read. */
  findDeleted(read: readonly Entry[]): string | undefined {
    for (const entry of read) {
      const tombstone = this.lastHiding(entry.key);
      if (tombstone !== undefined && entry.offset < tombstone.offset)
        return `it has ${describe(entry)}, which is before the ${describe(tombstone)}`;
    }
    return undefined;
  }

  /** Describes a record of the result that had been erased before the read. */
  findReturned(read: readonly Entry[]): string | undefined {
    const least = (name: "erasedTo" | "markedTo" | "unmarkedTo") =>
      this.#isKnown ? Math.min(...this.#applied.map((one) => one[name])) : 0;
    const postponed = this.#applied.flatMap((one) => one.postponed);
    const erased = {
      erasedTo: least("erasedTo"),
      markedTo: least("markedTo"),
      unmarkedTo: least("unmarkedTo"),
      postponed,
    };
    const returned = read.find((one) => this.#topic.mustBeErased(one, erased));
    return returned && `returns the erased ${describe(returned)}`;
  }
}
