import type { ActorContext } from "../actor-context.ts";
import { describe, type Entry, type TopicHistory } from "../history.ts";
import type { ActiveFaults } from "./faults.ts";

/** How long each kind of client may wait, from the start of its operation or from the latest change of the faults. */
export const BOUNDS_MS = {
  append: 10_000,
  tail: 10_000,
  read: 10_000,
  worker: 10_000,
  transaction: 15_000,
  "stream append": 15_000,
  "stream tail": 15_000,
  "admin call": 15_000,
  "Kafka producer": 15_000,
  "Kafka consumer": 15_000,
  "Kafka group": 25_000,
  "Kafka transaction": 25_000,
} as const;

type Kind = keyof typeof BOUNDS_MS;

/** Called with the duration of each completed operation, measured as for its bound. */
export type OnWait = (kind: string, waitMs: number) => void;

const RETRY_MS = 200;
const TRACED_WAIT_MS = 3_000;

/** Checks that every operation of every client completes within its bound. */
export class Progress {
  readonly #world: ActorContext;
  readonly #faults: ActiveFaults;
  readonly #onWait: OnWait | undefined;
  #pendingCount = 0;

  constructor(world: ActorContext, faults: ActiveFaults, onWait?: OnWait) {
    this.#world = world;
    this.#faults = faults;
    this.#onWait = onWait;
  }

  /** Repeats an operation until it succeeds. @param attempt returns why it has failed */
  async complete(
    kind: Kind,
    what: string,
    attempt: () => Promise<string | undefined>,
  ): Promise<void> {
    let why: string | undefined = "no response";
    const end = this.#begin(kind, () => `${what}: ${why}`);
    for (why = await attempt(); why !== undefined; why = await attempt())
      await this.#world.sleep(RETRY_MS);
    end();
  }

  /** The same for a call that throws if it fails. */
  async call<T>(kind: Kind, what: string, call: () => Promise<T>): Promise<T> {
    let result: T | undefined;
    await this.complete(kind, what, async () => {
      const { value, failure } = await this.#world.attempt(call);
      result = value;
      return failure?.message;
    });
    return result as T;
  }

  /** Requires that a reader receives each record that is committed to these topics from now on. */
  expectRecords(
    kind: Kind,
    reader: string,
    names: readonly string[],
    hasReceived: (topic: TopicHistory, entry: Entry) => boolean,
  ): void {
    const { witness } = this.#world;
    const { onAppended } = witness;
    const awaitRecord = async (topic: TopicHistory, entry: Entry) => {
      const end = this.#begin(kind, () => `${reader} lacks ${describe(entry)} of ${topic}`);
      do await this.#world.sleep(RETRY_MS);
      while (!hasReceived(topic, entry));
      end();
    };
    witness.onAppended = (topic, entry) => {
      onAppended(topic, entry);
      if (names.includes(topic.whole.name)) this.#world.spawn(awaitRecord(topic, entry));
    };
  }

  /** Resolves when no operation is pending. */
  async drain(): Promise<void> {
    while (this.#pendingCount > 0) await this.#world.sleep(RETRY_MS);
  }

  /** @returns what ends the operation */
  #begin(kind: Kind, explain: () => string): () => void {
    const [world, faults, boundMs] = [this.#world, this.#faults, BOUNDS_MS[kind]];
    const beganUs = world.nowUs;
    const waitedMs = () => Math.min((world.nowUs - beganUs) / 1_000, faults.ageMs);
    const check = () => {
      const leftMs = boundMs - waitedMs();
      if (leftMs >= 1) cancel = world.cluster.clock.schedule(leftMs, check);
      else world.report(`No progress for ${boundMs} ms (${kind}; ${faults}): ${explain()}`);
    };
    let cancel = world.cluster.clock.schedule(boundMs, check);
    this.#pendingCount += 1;
    return () => {
      cancel();
      this.#pendingCount -= 1;
      this.#onWait?.(kind, waitedMs());
      if (waitedMs() > TRACED_WAIT_MS) world.trace(`waited ${waitedMs()} ms (${kind})`);
      if (faults.kinds.length > 0) world.count(`minority: progress of ${kind}`);
    };
  }
}
