import type { Clock, Logger } from "../../base/environment.ts";
import { shortened } from "../../base/errors.ts";

export const MISSING_TOPICS_MAX = 32;

/** Longer than the five minutes after which Kafka's clients refresh their metadata, even when they are idle. */
export const MISSING_TOPIC_KEPT_MS = 600_000;

/** A topic is logged again after this time. */
const REPEAT_MS = 60_000;
const LOG_WINDOW_MS = 10_000;
const LOG_LINES_MAX = 10;
const CLIENT_ID_CHARACTERS_MAX = 100;

const FIX = "Create the topic, or start the servers with --kafka-auto-create-partitions 1";

/** The sender of a request for a missing topic. */
export interface TopicRequester {
  /** Requests with the same owner share their part of the list. */
  readonly owner: string;
  /** The name that the client gives itself. */
  readonly clientId: string;
  readonly address: string | undefined;
}

interface Entry {
  readonly owner: string;
  requestedMs: number;
  loggedMs: number;
}

/**
 * The topics that Kafka's clients have asked this server to create on first use, which it does not do by default. Such a
 * client retries for minutes or for ever, often without an error, so the operator has to be told.
 *
 * A full list drops an entry of the owner that has the most, so one caller cannot displace the entries of another.
 */
export class MissingTopics {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #exists: (topic: string) => boolean;
  /** In the order of their first requests. */
  readonly #entries = new Map<string, Entry>();
  #logWindow = { endMs: Number.NEGATIVE_INFINITY, lineCount: 0 };

  constructor(clock: Clock, logger: Logger, exists: (topic: string) => boolean) {
    this.#clock = clock;
    this.#logger = logger;
    this.#exists = exists;
  }

  /** @param topics valid names, which the requester may know. Only as many count as the list can hold */
  add(topics: readonly string[], requester: TopicRequester): void {
    const nowMs = this.#clock.monotonicMs();
    this.prune();
    for (const topic of topics.slice(0, MISSING_TOPICS_MAX)) {
      const entry = this.#entries.get(topic) ?? this.#insert(topic, requester.owner);
      entry.requestedMs = nowMs;
      if (nowMs - entry.loggedMs < REPEAT_MS || !this.#takeLogLine(nowMs)) continue;
      entry.loggedMs = nowMs;
      this.#logger.warn("A Kafka client is waiting for a topic that does not exist", {
        topic,
        from: requester.address,
        clientId: shortened(requester.clientId, CLIENT_ID_CHARACTERS_MAX),
        fix: FIX,
      });
    }
  }

  /** Returns the names, in the order of their first requests. */
  list(): readonly string[] {
    this.prune();
    return [...this.#entries.keys()];
  }

  /** Drops the topics that exist by now, or that no client has requested for a while. */
  prune(): void {
    const oldestMs = this.#clock.monotonicMs() - MISSING_TOPIC_KEPT_MS;
    for (const [topic, { requestedMs }] of this.#entries) {
      if (requestedMs <= oldestMs || this.#exists(topic)) this.#entries.delete(topic);
    }
  }

  #insert(topic: string, owner: string): Entry {
    if (this.#entries.size >= MISSING_TOPICS_MAX) this.#evictFor(owner);
    const entry = { owner, requestedMs: 0, loggedMs: Number.NEGATIVE_INFINITY };
    this.#entries.set(topic, entry);
    return entry;
  }

  #evictFor(newOwner: string): void {
    const byOwner = Map.groupBy(this.#entries, ([, { owner }]) => owner);
    const own = byOwner.get(newOwner) ?? [];
    const most = [...byOwner.values()].reduce((one, other) =>
      other.length > one.length ? other : one,
    );
    // The new entry counts too, and a tie is at the cost of its owner.
    const candidates = own.length > 0 && own.length + 1 >= most.length ? own : most;
    const [topic] = candidates.reduce((one, other) =>
      other[1].requestedMs < one[1].requestedMs ? other : one,
    );
    this.#entries.delete(topic);
  }

  #takeLogLine(nowMs: number): boolean {
    if (nowMs >= this.#logWindow.endMs)
      this.#logWindow = { endMs: nowMs + LOG_WINDOW_MS, lineCount: 0 };
    this.#logWindow.lineCount += 1;
    return this.#logWindow.lineCount <= LOG_LINES_MAX;
  }
}
