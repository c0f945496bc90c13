import type { ActorContext } from "../actor-context.ts";
import { describe, type Entry, type Moment, type TopicHistory } from "../history.ts";

type Applied = Pick<Moment, "erasedTo" | "erasesKeys">;

/** What a read that begins now must respect of a topic's erasure, whichever replica serves it. */
export class ErasureFloor {
  readonly #world: ActorContext;
  readonly #topic: TopicHistory;
  readonly #sinceUs: number;
  readonly #isLinearizable: boolean;
  readonly #replicas: readonly unknown[];
  readonly #applied: readonly Applied[];

  constructor(world: ActorContext, topic: TopicHistory, isLinearizable = false) {
    this.#world = world;
    this.#topic = topic;
    this.#sinceUs = world.nowUs;
    this.#isLinearizable = isLinearizable;
    const replicas = this.#currentReplicas();
    this.#replicas = replicas;
    const states = replicas.flatMap((one) => one?.machine.state ?? []);
    this.#applied = isLinearizable
      ? [topic.now]
      : states.map(({ keyErasure, settings }) => ({
          erasedTo: keyErasure.endOffset,
          erasesKeys: settings.eraseDeletedKeys === 1,
        }));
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

  /** Whether the setting has been on during the whole read. */
  get erasesKeys(): boolean {
    const during = this.#topic.moments.filter(({ timeUs }) => timeUs >= this.#sinceUs);
    const all = [...this.#applied, this.#topic.before(this.#sinceUs), ...during];
    return this.#isKnown && all.every(({ erasesKeys }) => erasesKeys);
  }

  /** Describes a record of the result that had been erased before the read. */
  findReturned(read: readonly Entry[]): string | undefined {
    const erasedTo = this.#isKnown ? Math.min(...this.#applied.map((one) => one.erasedTo)) : 0;
    const returned = read.find((one) => this.#topic.mustBeErased(one, erasedTo));
    return returned && `returns the erased ${describe(returned)}`;
  }
}
