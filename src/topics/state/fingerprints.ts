/*
 * Summaries of what a replica has decided, by which replicas are compared while they run (ADR 66).
 *
 * Two replicas can be compared only at the same entry, and under load they are never asked at the same one. Each therefore
 * keeps the fingerprint of the last entry whose index ends in no, one, two, ... zero bits. Replicas that are n entries
 * apart then share one that is about n entries old, and older ones at doubling distances.
 */

import { type Decoded, INTEGER, struct } from "../../base/codec.ts";
import type { CommandOutcome, PartitionState } from "./partition-state.ts";

/** A replica after the entry at `index`. */
export const FINGERPRINT = struct({
  index: INTEGER,
  nextOffset: INTEGER,
  /** 0 without a record. */
  lastAppendTimeUs: INTEGER,
  /**
   * The sum, modulo 2^32, of the hashes of all outcomes since the replica was opened or installed a snapshot. Only its
   * change between two entries is the same on all replicas.
   */
  outcomeSum: INTEGER,
});

export type Fingerprint = Decoded<typeof FINGERPRINT>;

/** A replica of three is shared once by its own comparison, and once with each peer. */
const SHARED_MAX = 4;

export class Fingerprints {
  readonly #state: PartitionState;
  #outcomeSum = 0;
  /** The one before the first outcome of the sum. */
  #first: Fingerprint | undefined;
  /** By the number of trailing zero bits of the index. */
  #byZeroBits: Fingerprint[] = [];
  /** The last ones of {@link share}. A peer that has opened at one of them has no older one. */
  #shared: Fingerprint[] = [];

  constructor(state: PartitionState) {
    this.#state = state;
  }

  /** Call it before the entry at `index` changes the state. */
  beforeEntry(index: number): void {
    this.#first ??= this.#at(index - 1);
  }

  afterEntry(index: number, outcomes: readonly CommandOutcome[]): void {
    let hash = index | 0;
    for (const outcome of outcomes) hash = mixOutcome(hash, outcome);
    this.#outcomeSum = (this.#outcomeSum + hash) >>> 0;
    this.#byZeroBits[32 - Math.clz32(~index & (index - 1))] = this.#at(index);
  }

  /** A snapshot has replaced the state. */
  reset(): void {
    this.#first = undefined;
    this.#byZeroBits = [];
    this.#shared = [];
  }

  /** Returns the fingerprints for a comparison, by rising index, and keeps the present one for the next. */
  share(appliedIndex: number): Fingerprint[] {
    if (this.#shared.at(-1)?.index !== appliedIndex)
      this.#shared = [...this.#shared.slice(1 - SHARED_MAX), this.#at(appliedIndex)];
    const byIndex = new Map<number, Fingerprint>();
    for (const one of [this.#first, ...this.#byZeroBits, ...this.#shared])
      if (one !== undefined) byIndex.set(one.index, one);
    return [...byIndex.values()].sort((left, right) => left.index - right.index);
  }

  #at(index: number): Fingerprint {
    const { nextOffset, lastAppendTimeUs = 0 } = this.#state;
    return { index, nextOffset, lastAppendTimeUs, outcomeSum: this.#outcomeSum };
  }
}

export interface FingerprintComparison {
  readonly isSame: boolean;
  /** The first entry at which the replicas were found to differ, or else the last one that was compared. */
  readonly index: number;
  /** The first entry that was compared. A difference in earlier outcomes shows only if it has changed the last record. */
  readonly firstIndex: number;
  /** The last entry at which they agree; undefined if there is none. */
  readonly agreedIndex: number | undefined;
  /** The next offset at that entry. */
  readonly agreedOffset: number | undefined;
  /** The higher next offset at {@link index}, if the replicas have different last records there. */
  readonly differentEnd?: number | undefined;
}

/** @returns undefined if the replicas have no fingerprint of the same entry, which proves nothing */
export function compareFingerprints(
  own: readonly Fingerprint[],
  other: readonly Fingerprint[],
): FingerprintComparison | undefined {
  let agreed: { readonly fingerprint: Fingerprint; readonly distance: number } | undefined;
  let firstIndex: number | undefined;
  for (const fingerprint of own) {
    const { index, nextOffset, lastAppendTimeUs, outcomeSum } = fingerprint;
    const theirs = other.find((one) => one.index === index);
    if (theirs === undefined) continue;
    const distance = (theirs.outcomeSum - outcomeSum) >>> 0;
    firstIndex ??= index;
    const hasSameEnd =
      theirs.nextOffset === nextOffset && theirs.lastAppendTimeUs === lastAppendTimeUs;
    if (!hasSameEnd || distance !== (agreed?.distance ?? distance)) {
      const { index: agreedIndex, nextOffset: agreedOffset } = agreed?.fingerprint ?? {};
      const differentEnd = hasSameEnd ? undefined : Math.max(nextOffset, theirs.nextOffset);
      return { isSame: false, index, firstIndex, agreedIndex, agreedOffset, differentEnd };
    }
    agreed = { fingerprint, distance };
  }
  if (agreed === undefined || firstIndex === undefined) return undefined;
  const { index, nextOffset: agreedOffset } = agreed.fingerprint;
  return { isSame: true, index, firstIndex, agreedIndex: index, agreedOffset };
}

/**
 * Servers of different versions compare these hashes, so what they cover never changes. They omit the reason of a refusal,
 * which a later version may correct, and all that depends on the first offset, which a replay may find raised.
 */
function mixOutcome(hash: number, outcome: CommandOutcome): number {
  switch (outcome.kind) {
    case "refused":
      return mix(hash, -1);
    case "appended":
      return mix(mix(hash, outcome.firstOffset), outcome.duplicate ? 0 : outcome.recordCount);
    case "due":
      return mix(hash, outcome.copies.length);
    case "opened":
      return mix(hash, outcome.epoch);
    case "delivered":
      return (outcome.delivered ?? []).reduce(
        (mixed, { deliveryId, offsets }) => offsets.reduce(mix, mix(mixed, deliveryId)),
        hash,
      );
    case "settled":
      return mix(hash, outcome.settled.lostCount);
    case "released":
      return mix(hash, outcome.count);
    case "job-changed":
      return mix(hash, Number(outcome.isChanged));
    case "kafka-offset":
      return mix(hash, Number(outcome.verdict === "done"));
    default:
      return mix(hash, 0);
  }
}

function mix(hash: number, value: number): number {
  const product = Math.imul(hash ^ value, 0x9e3779b1);
  return (product ^ (product >>> 15)) + 1;
}
