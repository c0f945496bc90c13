import { ConnectError } from "@connectrpc/connect";
import { LogError } from "proglog";
import { pause } from "../../../../src/base/pause.ts";
import { Serial } from "../../../../src/base/serial.ts";
import { failureOf } from "../../../../src/cli/client/failure.ts";
import type { CallFailure } from "../../../../src/client-core/servers.ts";
import type { TopicSettings } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { integerFrom } from "../../../../src/testing/random.ts";
import type { Cluster } from "./cluster.ts";
import type { Pipeline } from "./cuts/drill.ts";
import type { TopicHistory } from "./history.ts";
import { Ledger } from "./ledger.ts";
import { KEYS } from "./topics.ts";
import { Transactions } from "./transactions/checker.ts";
import { Witness } from "./witness.ts";

/** One kind of user of the product, with the checks of what it is told. */
export interface Actor {
  /** Runs before any actor's `run`, without faults. */
  prepare?(): Promise<void>;
  /** Works under faults, and resolves soon after `ActorContext.isEnding` has become true. */
  run(): Promise<void>;
  /** Checks a topic through the API: after it was restored or imported, and at the end of the run. */
  inspect?(topic: TopicHistory): Promise<void>;
  /** Writes to a topic that was restored or imported under a new name, with clients that have written to its source. */
  useCopy?(name: string, sourceName: string): Promise<void>;
  /** Runs after all faults are repaired, and checks that the feature works again. */
  finish?(): Promise<void>;
  /** Runs when the archives have been cleaned up for almost their whole retention since the last fault. */
  beforeExpiry?(): Promise<void>;
}

export interface Feature {
  /** What its actor passes to `ActorContext.count`. The seeds of the release tier must reach all of it. */
  readonly counts: readonly string[];
  create(world: ActorContext): Actor;
}

type KeySettings = Pick<TopicSettings, "eraseDeletedKeys" | "prefixDelimiter" | "keyIndex">;

/** The result of a call that may fail under faults. */
export type Attempt<T> =
  | { readonly value: T; readonly failure?: undefined }
  | { readonly value?: undefined; readonly failure: CallFailure };

/** No fault of the model may cause these. */
const BUGS: readonly unknown[] = ["INTERNAL", "STORE_CORRUPT", "ARCHIVE_DAMAGED"];

const RETRY_MS = 300;

/** When all faults are repaired, everything works again within this time. It covers the lease of a consumer group. */
const RECOVERY_MS = 60_000;

interface Observers {
  readonly report: (text: string) => void;
  readonly trace: (line: string) => void;
}

/** What the actors of one run share. */
export class ActorContext {
  readonly cluster: Cluster;
  readonly witness: Witness;
  readonly ledger: Ledger;
  readonly transactions = new Transactions(this);
  /** Reports a violation of a property. */
  readonly report: (text: string) => void;
  readonly trace: (line: string) => void;
  readonly counts = new Map<string, number>();
  readonly actors: Actor[] = [];
  /** Operators delete, create, restore and import topics one after the other. */
  readonly operators = new Serial();
  /** What the archives are known to contain. */
  readonly saved: Saved[] = [];
  /** The exactly-once pipelines, which must be able to continue after a restore. */
  readonly pipelines: Pipeline[] = [];
  /** The token of applications: it may produce to and consume from the standing topics and their copies. */
  applicationToken = "";
  applicationName = "";
  /** The keys of most records. */
  keys: readonly string[] = KEYS;
  /** Draws the settings for prefixes and erasure of a new topic. Undefined in the runs without them. */
  drawKeySettings: (() => KeySettings) | undefined;
  isEnding = false;
  /** The run has ended, and its clients are closed. */
  isOver = false;
  /** While true, actors skip their steps, so that waiting costs little. */
  isQuiet = false;
  /** The factor of the pauses of Kafka's clients. Among all other features they work less, to keep a run short. */
  kafkaSlowness = 4;
  /** When the last fault of a server was repaired. Infinite while one is active. */
  healthySinceUs = 0;
  /** No server fails before this has ended, such as the repair of a corrupt record, which needs a peer. */
  beforeServerFault: Promise<unknown> | undefined;
  /** Real I/O that is in progress. The clock stands until it is done. */
  realWork: Promise<unknown> | undefined;
  readonly #random: () => number;

  constructor(cluster: Cluster, random: () => number, { report, trace }: Observers) {
    this.cluster = cluster;
    this.#random = random;
    this.report = report;
    this.trace = trace;
    this.witness = new Witness(cluster, report);
    this.ledger = new Ledger(cluster.clock, this.witness, report);
  }

  get nowUs(): number {
    return this.cluster.clock.wallUs();
  }

  /** Counts something that has happened and was checked. */
  count(what: string, times = 1): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + times);
  }

  chance(probability: number): boolean {
    return this.#random() < probability;
  }

  /** An integer from `min` to `max`, both included. */
  integer(min: number, max: number): number {
    return integerFrom(this.#random, min, max);
  }

  pick<T>(items: readonly T[]): T {
    const item = items[this.integer(0, items.length - 1)];
    if (item === undefined) throw new Error("There is nothing to pick from");
    return item;
  }

  sleep(minMs: number, maxMs = minMs): Promise<void> {
    return pause(this.cluster.clock, this.integer(minMs, maxMs));
  }

  /** Lets work continue in the background. Its failure is a violation. */
  spawn(work: Promise<unknown>): void {
    work.catch((error) => this.report((error instanceof Error && error.stack) || `${error}`));
  }

  /** Repeats `step` until the run ends, with a random pause before each. */
  async repeat(minMs: number, maxMs: number, step: () => Promise<void>): Promise<void> {
    for (await this.sleep(minMs, maxMs); !this.isEnding; await this.sleep(minMs, maxMs))
      if (!this.isQuiet) await step();
  }

  /** Makes a call of a client. @throws what is not an error of a call */
  async attempt<T>(call: () => Promise<T>): Promise<Attempt<T>> {
    try {
      return { value: await call() };
    } catch (thrown) {
      // An actor would repeat the call of a closed client for ever.
      if (this.isOver) await new Promise(() => {});
      if (!(thrown instanceof LogError || thrown instanceof ConnectError)) throw thrown;
      const failure = thrown instanceof LogError ? thrown : failureOf(thrown);
      this.trace(`a call fails: ${failure.reason} ${failure.message}`);
      if (BUGS.includes(failure.reason)) this.report(`${failure.reason}: ${failure.message}`);
      return { failure };
    }
  }

  /**
   * Repeats `step` until it returns undefined.
   * @param step returns why it has not succeeded
   * @param isHealed no fault is active, although the run goes on
   * @throws when it still fails long after the faults have ended
   */
  async insist(
    what: string,
    step: () => Promise<string | undefined>,
    isHealed = false,
  ): Promise<void> {
    let leftMs = RECOVERY_MS;
    for (let why = await step(); why !== undefined; why = await step()) {
      if (this.isEnding || isHealed) leftMs -= RETRY_MS;
      if (leftMs < 0) throw new Error(`Cannot ${what} although all faults are repaired: ${why}`);
      await this.sleep(RETRY_MS);
    }
  }

  /** Runs the checks of all actors on a topic. */
  async inspect(topic: TopicHistory): Promise<void> {
    for (const actor of this.actors) await actor.inspect?.(topic);
  }

  /** Lets the running clients write to a copy, and then checks it again with all readers. */
  async useCopy(name: string, sourceName: string): Promise<void> {
    await Promise.all(this.actors.map((actor) => actor.useCopy?.(name, sourceName)));
    await this.inspect(this.pick(this.witness.usableNamed(name)));
  }

  /**
   * Makes a call that reads a topic, or some of its partitions.
   * @returns undefined also when the topic was trimmed, deleted or replaced meanwhile: the response cannot be judged
   */
  async whileStable<T>(
    topics: readonly TopicHistory[],
    read: () => Promise<T>,
  ): Promise<T | undefined> {
    const sinceUs = this.nowUs;
    const firstOffsets = topics.map(({ now }) => now.firstOffset);
    const result = await read();
    const isStable = ({ whole, moments, now, isDeleted, isRestoring }: TopicHistory, at: number) =>
      this.witness.named(whole.name, sinceUs).every((other) => other.whole === whole) &&
      !isDeleted &&
      !isRestoring &&
      now.firstOffset === firstOffsets[at] &&
      moments[0] !== undefined &&
      moments[0].timeUs <= sinceUs;
    return topics.every(isStable) ? result : undefined;
  }
}

/** An archive has a topic as it was at some time from `fromUs` to `byUs`. */
export interface Saved {
  readonly dir: string;
  readonly topic: TopicHistory;
  readonly fromUs: number;
  readonly byUs: number;
  /** The backup was one of all topics. */
  readonly isOfAll: boolean;
  /** `byUs` is exactly the time at which a backup of the whole topic ended, and no open transaction has cut it short. */
  readonly isBackupTime?: boolean;
}
