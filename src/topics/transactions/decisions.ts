import type { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { type Decoded, FLAG, INTEGER, listOf, optional, struct, TEXT } from "../../base/codec.ts";
import { assert } from "../../base/errors.ts";
import type { Refusal } from "../definitions/errors.ts";
import { exceeded } from "./errors.ts";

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
/** It has a number once the transaction is committed. */
const RETRY = struct({ id: TEXT, number: optional(INTEGER), timeUs: INTEGER });
const RETRIES = listOf(RETRY);
const TABLE = struct({ forgottenUs: INTEGER, pending: listOf(DECISION), commits: listOf(COMMIT) });

/** The stored IDs of transactions are in Base64, so none begins with this. */
const DELEGATION_PREFIX = ">";

/** A delegation is stored as a commit with this ID, whose number is the delegate's partition ID. Of feature level 17. */
export function delegationIdOf(id: string): string {
  return `${DELEGATION_PREFIX}${id}`;
}

/**
 * The transactions that one partition has decided as their coordinator: a part of `PartitionState`.
 *
 * Invariant: a decision stays here until all participants have applied it. A transaction that is open in a participant,
 * and neither running nor listed here, is therefore aborted.
 */
export class DecisionTable {
  readonly #pending = new Map<number, Decision>();
  /** By ID, oldest first. */
  readonly #commits = new Map<string, Decoded<typeof COMMIT>>();
  /** By ID, oldest first. They expire only by time. */
  readonly #retries = new Map<string, Decoded<typeof RETRY>>();
  #forgottenUs = 0;

  get isUnused(): boolean {
    return this.memoryBytes === 0 && this.#forgottenUs === 0;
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

  /** Infinity if no ID is kept. */
  get oldestRetryUs(): number {
    const [oldest] = this.#retries.values();
    return oldest?.timeUs ?? Number.POSITIVE_INFINITY;
  }

  get memoryBytes(): number {
    return (
      this.#pending.size * DECISION_BYTES +
      (this.#commits.size + this.#retries.size) * COMMIT_ID_BYTES
    );
  }

  /** The number of the native transaction that was committed with this ID. */
  numberOf(id: string): number | undefined {
    return this.#commits.get(id)?.number ?? this.#retries.get(id)?.number;
  }

  /** A transaction is either committed here once, or delegated any number of times to the same partition. */
  mayCommit(id: string, number: number): boolean {
    const known = this.numberOf(id);
    if (!id.startsWith(DELEGATION_PREFIX))
      return known === undefined && this.numberOf(delegationIdOf(id)) === undefined;
    const isCommitted = this.numberOf(id.slice(DELEGATION_PREFIX.length)) !== undefined;
    return !isCommitted && (known ?? number) === number;
  }

  add(decision: Decision): void {
    if (decision.partitionIds.length > 0) this.#pending.set(decision.number, decision);
  }

  complete(number: number): void {
    this.#pending.delete(number);
  }

  remember(commit: Decoded<typeof COMMIT>, replacesOldest: boolean): void {
    const isNew = !this.#commits.delete(commit.id);
    if (isNew && this.#commits.size >= (replacesOldest ? COMMIT_IDS_MIN : COMMIT_IDS_MAX))
      this.#forgetOldest();
    this.#commits.set(commit.id, commit);
    if (this.#retries.delete(commit.id)) this.#retries.set(commit.id, commit);
  }

  /**
   * Exempts the ID of a retried transaction from eviction. Another attempt may still be on its way, and nothing in it
   * shows how long it was delayed.
   * @param replacesOldest memory is short, so these IDs get up to half of what the partition uses
   */
  keep(retry: Decoded<typeof RETRY>, replacesOldest: boolean): Refusal | undefined {
    const number = retry.number ?? this.numberOf(retry.id);
    if (!this.#retries.delete(retry.id)) {
      const countMax = replacesOldest
        ? Math.max(COMMIT_IDS_MIN, this.#commits.size)
        : COMMIT_IDS_MAX;
      if (this.#retries.size >= countMax) return exceeded("retried transactions", countMax);
      if (replacesOldest && this.#commits.size > COMMIT_IDS_MIN) this.#forgetOldest();
    }
    this.#retries.set(retry.id, { ...retry, number });
    return undefined;
  }

  expire(beforeUs: number, clockUs: number): void {
    const keptUs = Math.min(beforeUs, clockUs - COMMIT_ID_LIFETIME_MS * 1_000);
    for (const { id, timeUs } of this.#retries.values())
      if (timeUs < keptUs) this.#retries.delete(id);
    for (const commit of this.#commits.values()) if (commit.timeUs < beforeUs) this.#forget(commit);
  }

  /** Bytes: see {@link TABLE}. {@link RETRIES} follows, unless it is empty. */
  encode(writer: ByteWriter): void {
    const [pending, commits] = [[...this.#pending.values()], [...this.#commits.values()]];
    TABLE.write(writer, { forgottenUs: this.#forgottenUs, pending, commits });
    if (this.#retries.size > 0) RETRIES.write(writer, [...this.#retries.values()]);
  }

  static decode(reader: ByteReader): DecisionTable {
    const { forgottenUs, pending, commits } = TABLE.read(reader);
    const table = new DecisionTable();
    table.#forgottenUs = forgottenUs;
    for (const decision of pending) table.add(decision);
    for (const commit of commits) table.#commits.set(commit.id, commit);
    if (reader.remaining > 0)
      for (const retry of RETRIES.read(reader)) table.#retries.set(retry.id, retry);
    return table;
  }

  #forgetOldest(): void {
    const [oldest] = this.#commits.values();
    assert(oldest !== undefined, "A table without commits has reached its limit");
    this.#forget(oldest);
  }

  #forget({ id, timeUs }: Decoded<typeof COMMIT>): void {
    this.#commits.delete(id);
    this.#forgottenUs = Math.max(this.#forgottenUs, timeUs);
  }
}
