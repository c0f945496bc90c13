import type { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { type Decoded, FLAG, INTEGER, listOf, struct, TEXT } from "../../base/codec.ts";

/** A partition remembers the IDs of this many native transactions, for this long, in order to recognize retries. */
export const COMMIT_IDS_MAX = 32_768;
export const COMMIT_ID_LIFETIME_MS = 10 * 60_000;
/** It remembers this many even if memory is short. */
const COMMIT_IDS_MIN = 64;

export const COMMIT_ID_BYTES = 208;
const DECISION_BYTES = 1_024;

export const DECISION = struct({
  number: INTEGER,
  isCommitted: FLAG,
  partitionIds: listOf(INTEGER),
});

/** The outcome of a transaction, and its participants. */
export type Decision = Decoded<typeof DECISION>;

const COMMIT = struct({ id: TEXT, number: INTEGER, timeUs: INTEGER });
const TABLE = struct({ forgottenUs: INTEGER, pending: listOf(DECISION), commits: listOf(COMMIT) });

/**
 * The transactions that one partition has decided as their coordinator: a part of `TopicState`.
 *
 * Invariant: a decision stays here until all participants have applied it. A transaction that is open in a participant,
 * and neither running nor listed here, is therefore aborted.
 */
export class DecisionTable {
  readonly #pending = new Map<number, Decision>();
  /** By ID, oldest first. */
  readonly #commits = new Map<string, Decoded<typeof COMMIT>>();
  #forgottenUs = 0;

  get isUnused(): boolean {
    return this.#pending.size === 0 && this.#commits.size === 0 && this.#forgottenUs === 0;
  }

  /** The decisions that a participant may still lack, by number. */
  get pending(): ReadonlyMap<number, Decision> {
    return this.#pending;
  }

  /** The time of the latest commit whose ID is no longer remembered. */
  get forgottenUs(): number {
    return this.#forgottenUs;
  }

  /** Infinity if no ID is remembered. */
  get oldestIdUs(): number {
    const [oldest] = this.#commits.values();
    return oldest?.timeUs ?? Number.POSITIVE_INFINITY;
  }

  get memoryBytes(): number {
    return this.#pending.size * DECISION_BYTES + this.#commits.size * COMMIT_ID_BYTES;
  }

  /** The number of the native transaction that was committed with this ID. */
  numberOf(id: string): number | undefined {
    return this.#commits.get(id)?.number;
  }

  add(decision: Decision): void {
    if (decision.partitionIds.length > 0) this.#pending.set(decision.number, decision);
  }

  complete(number: number): void {
    this.#pending.delete(number);
  }

  remember(commit: Decoded<typeof COMMIT>, replacesOldest: boolean): void {
    if (this.#commits.size >= (replacesOldest ? COMMIT_IDS_MIN : COMMIT_IDS_MAX)) {
      const [oldest] = this.#commits.values();
      if (oldest !== undefined) this.#forget(oldest);
    }
    this.#commits.set(commit.id, commit);
  }

  expire(beforeUs: number): void {
    for (const commit of this.#commits.values()) if (commit.timeUs < beforeUs) this.#forget(commit);
  }

  /** Bytes: see {@link TABLE}. */
  encode(writer: ByteWriter): void {
    const [pending, commits] = [[...this.#pending.values()], [...this.#commits.values()]];
    TABLE.write(writer, { forgottenUs: this.#forgottenUs, pending, commits });
  }

  static decode(reader: ByteReader): DecisionTable {
    const { forgottenUs, pending, commits } = TABLE.read(reader);
    const table = new DecisionTable();
    table.#forgottenUs = forgottenUs;
    for (const decision of pending) table.add(decision);
    for (const commit of commits) table.#commits.set(commit.id, commit);
    return table;
  }

  #forget({ id, timeUs }: Decoded<typeof COMMIT>): void {
    this.#commits.delete(id);
    this.#forgottenUs = Math.max(this.#forgottenUs, timeUs);
  }
}
