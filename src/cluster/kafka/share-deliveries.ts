import type { Clock } from "../../base/environment.ts";
import { pause } from "../../base/pause.ts";
import type { GroupTable } from "../../topics/groups/table.ts";

/** The server gives each member of a share group a name that begins with this. */
export const SHARE_MEMBER_PREFIX = "kafka-";

/** How long a planned move waits for the acknowledgements of share consumers. */
const SETTLE_MS_MAX = 2_000;
const POLL_MS = 20;

/**
 * Pauses the deliveries to share consumers before a leader moves or stops on purpose. Kafka's clients discard their
 * acknowledgements when the leader changes, so each key that they hold then would wait for the end of its lease (ADR 72).
 */
export class ShareDeliveries {
  readonly #clock: Clock;
  readonly #groupsOf: (partitionId: number) => GroupTable | undefined;
  /** The moves and the deliveries in progress. A partition can have several of each. */
  readonly #moves = new Set<{ readonly partitionId: number }>();
  readonly #deliveries = new Set<{ readonly partitionId: number }>();
  #isStopping = false;

  constructor(clock: Clock, groupsOf: (partitionId: number) => GroupTable | undefined) {
    this.#clock = clock;
    this.#groupsOf = groupsOf;
  }

  isPaused(partitionId: number): boolean {
    return this.#isStopping || includes(this.#moves, partitionId);
  }

  /** @returns undefined, without calling `deliver`, while the partition is paused */
  async unlessPaused<T>(partitionId: number, deliver: () => Promise<T>): Promise<T | undefined> {
    if (this.isPaused(partitionId)) return undefined;
    const delivery = { partitionId };
    this.#deliveries.add(delivery);
    try {
      return await deliver();
    } finally {
      this.#deliveries.delete(delivery);
    }
  }

  /** Calls `transfer` when the partition's records are acknowledged, and delivers none until it has ended. */
  async pauseFor(partitionId: number, transfer: () => Promise<void>): Promise<void> {
    const move = { partitionId };
    this.#moves.add(move);
    try {
      if (this.#isHeld(partitionId)) await this.#settle([partitionId]);
      await transfer();
    } finally {
      this.#moves.delete(move);
    }
  }

  /** Ends all deliveries. @returns the wait for the acknowledgements in these partitions; undefined if none are due */
  stop(partitionIds: readonly number[]): Promise<void> | undefined {
    this.#isStopping = true;
    const held = partitionIds.filter((id) => this.#isHeld(id));
    return held.length === 0 ? undefined : this.#settle(held);
  }

  async #settle(partitionIds: readonly number[]): Promise<void> {
    const endMs = this.#clock.monotonicMs() + SETTLE_MS_MAX;
    while (this.#clock.monotonicMs() < endMs && partitionIds.some((id) => this.#isHeld(id)))
      await pause(this.#clock, POLL_MS);
  }

  #isHeld(partitionId: number): boolean {
    for (const { state } of this.#groupsOf(partitionId)?.all() ?? []) {
      for (const [name, { inFlight }] of state.members)
        if (inFlight > 0 && name.startsWith(SHARE_MEMBER_PREFIX)) return true;
    }
    return includes(this.#deliveries, partitionId);
  }
}

function includes(tasks: ReadonlySet<{ readonly partitionId: number }>, id: number): boolean {
  for (const { partitionId } of tasks) if (partitionId === id) return true;
  return false;
}
