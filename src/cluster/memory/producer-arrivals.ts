import type { Clock } from "../../base/environment.ts";
import { crc32 } from "../../platform/crc32.ts";
import { applicationOf } from "../../topics/definitions/application-names.ts";
import { RETRY_MS } from "../../topics/producers/kafka-producers.ts";

/** An application leaves an eighth of the room for producers to others, and a caller a sixteenth. */
const APPLICATION_WEIGHT = 7;
const CALLER_WEIGHT = 15;
/** A period ends early when it has this many counters. */
const COUNTERS_MAX = 8_192;

/** The producer of a batch, and who runs it. */
export interface SendingProducer {
  /** The ID under which the partition stores it. */
  readonly id: string;
  readonly caller: string;
  readonly clientId: string;
}

/** Counts the producers that each application and each caller has recently added to a place: a topic or a partition. */
export class ProducerArrivals {
  readonly #clock: Clock;
  #current = new Map<number, number>();
  #previous = new Map<number, number>();
  #periodStartMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** For how many producers of others the sender must leave room, in a place that can hold `capacity`. */
  reserveOf(placeId: number, sender: SendingProducer, capacity: number): number {
    const reserves = countersOf(placeId, sender).map(({ key, weight }) => {
      const count = (this.#current.get(key) ?? 0) + (this.#previous.get(key) ?? 0);
      return Math.min(count / weight, capacity / (weight + 1));
    });
    return Math.floor(Math.max(...reserves));
  }

  add(placeId: number, sender: SendingProducer): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#periodStartMs >= RETRY_MS || this.#current.size >= COUNTERS_MAX) {
      this.#previous = this.#current;
      this.#current = new Map();
      this.#periodStartMs = nowMs;
    }
    for (const { key } of countersOf(placeId, sender))
      this.#current.set(key, (this.#current.get(key) ?? 0) + 1);
  }
}

function countersOf(placeId: number, { caller, clientId }: SendingProducer) {
  const key = crc32(Buffer.from(`${placeId} ${caller}`));
  return [
    { key, weight: CALLER_WEIGHT },
    { key: crc32(Buffer.from(` ${applicationOf(clientId)}`), key), weight: APPLICATION_WEIGHT },
  ];
}
