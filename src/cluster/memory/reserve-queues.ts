import type { Clock } from "../../base/environment.ts";

/** A transaction keeps its place for this long after a refusal. Most clients retry at least once a second. */
const RETRY_MS = 2_000;
/** After an admitted request, it keeps its turn for this long. Then it has probably sent everything. */
const TURN_MS = 500;
/** If a reserve admits nothing for this long, its transactions are assumed to wait for each other. */
export const DEADLOCK_MS = 15_000;
/** A queue is forgotten after this time without a request. */
const IDLE_MS = 10_000;

interface Queue {
  /** When each transaction loses its place, by its number. */
  readonly expiriesMs: Map<number, number>;
  /** The transaction that was admitted last. It keeps its turn, because a divided reserve may be enough for none. */
  holder?: number;
  admittedMs: number;
  askedMs: number;
}

/**
 * Gives the last part of a budget to one transaction at a time, the oldest first, so that it can end and make room (ADR 95).
 * Only a transaction that is still sending is ever told to abort. An idle one may be prepared, as in a checkpoint of Flink.
 */
export class ReserveQueues {
  readonly #clock: Clock;
  readonly #isOpen: (number: number) => boolean;
  readonly #queues = new Map<string, Queue>();

  constructor(clock: Clock, isOpen: (number: number) => boolean) {
    this.#isOpen = isOpen;
    this.#clock = clock;
  }

  /**
   * @param number that of a Kafka transaction; an older one has a lower number
   * @param take takes room from the reserve with that name, if there is any
   */
  ask(name: string, number: number, take: () => boolean): "admitted" | "wait" | "abort" {
    const nowMs = this.#clock.monotonicMs();
    const queue = this.#queueOf(name, nowMs);
    const { expiriesMs, holder = -1 } = queue;
    if (nowMs - queue.admittedMs >= TURN_MS && !this.#isOpen(holder)) expiriesMs.delete(holder);
    let [isOldest, isYoungest] = [true, true];
    for (const [other, expiryMs] of expiriesMs) {
      if (expiryMs <= nowMs) expiriesMs.delete(other);
      else if (other < number) isOldest = false;
      else if (other > number) isYoungest = false;
    }
    const hasTurn = expiriesMs.has(holder) ? number === holder : isOldest;
    if (hasTurn && take()) {
      // A client may retry each of its refused batches at another time.
      expiriesMs.set(number, Math.max(nowMs + TURN_MS, expiriesMs.get(number) ?? 0));
      queue.holder = number;
      queue.admittedMs = nowMs;
      return "admitted";
    }
    const mustAbort = isYoungest && nowMs - queue.admittedMs >= DEADLOCK_MS;
    // The victim keeps its place for a moment, because its abort may make another one unnecessary.
    expiriesMs.set(number, nowMs + (mustAbort ? TURN_MS : RETRY_MS));
    return mustAbort ? "abort" : "wait";
  }

  #queueOf(name: string, nowMs: number): Queue {
    for (const [other, { askedMs }] of this.#queues)
      if (nowMs - askedMs >= IDLE_MS) this.#queues.delete(other);
    const queue = this.#queues.get(name) ?? {
      expiriesMs: new Map(),
      admittedMs: nowMs,
      askedMs: 0,
    };
    queue.askedMs = nowMs;
    this.#queues.set(name, queue);
    return queue;
  }
}
