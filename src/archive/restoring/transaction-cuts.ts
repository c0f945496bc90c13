/*
 * Without a consistent cut (`cuts/`), a restore can have a transaction in one partition and lack it in another.
 * An archive does not list transactions. It has the times at which they used each partition, which can prove that none
 * was split: that is so if every partition is complete up to a time after the end of the last restored transaction.
 */
import { printTime } from "../../base/units.ts";
import type { ArchivedState } from "../format/heads.ts";

/** Allows for the difference between the clocks of leaders. */
const QUIET_MARGIN_US = 1_000_000;

/** Where the restore of one partition cuts the history of transactions. */
export interface TransactionCut {
  /** The time by which all transactions with restored records, offsets or settlements had ended; 0 if there are none. */
  readonly usedUs: number;
  /** The partition has its part of every transaction that had ended by this time. */
  readonly completeUs: number;
}

/** The cut of a partition that the archive lacks. */
export const NOTHING_RESTORED: TransactionCut = { usedUs: 0, completeUs: 0 };

/** That of a partition that has exactly the transactions of a consistent cut. */
export const AT_CUT: TransactionCut = { usedUs: 0, completeUs: Number.POSITIVE_INFINITY };

/** The cut of a restore that has exactly one backup. */
export function cutAt({ timeUs, transactions }: ArchivedState): TransactionCut {
  const { lastUseUs = 0, openSinceUs = timeUs } = transactions ?? {};
  return { usedUs: lastUseUs, completeUs: Math.min(timeUs, openSinceUs) };
}

/**
 * The cut of a restore that has the records up to `untilUs` and `endOffset`. Its consumer groups and Kafka's offsets are
 * those of `before`, or of `after` if there is no earlier backup.
 */
export function cutBetween(
  before: ArchivedState | undefined,
  after: ArchivedState,
  untilUs: number,
  endOffset: number,
): TransactionCut {
  const { lastUseUs = 0, openSinceUs, hasConsumers = false } = after.transactions ?? {};
  // A record may have been committed after the requested time, together with later records of other partitions.
  const usedUs = openSinceUs === undefined ? Math.min(lastUseUs, untilUs) : untilUs;
  const completeUs = Math.min(untilUs, openSinceUs ?? untilUs);
  if (before === undefined)
    return {
      usedUs: Math.max(endOffset > 0 ? usedUs : 0, hasConsumers ? lastUseUs : 0),
      completeUs,
    };
  const saved = cutAt(before);
  const wasOpen = before.transactions?.openSinceUs !== undefined;
  const mayLack = wasOpen || (hasConsumers && lastUseUs !== saved.usedUs);
  return {
    usedUs: Math.max(saved.usedUs, endOffset > before.nextOffset ? usedUs : 0),
    completeUs: mayLack ? saved.completeUs : completeUs,
  };
}

/** A transaction may be in one of `having`, and be missing in one of `lacking`. */
export interface PossibleSplit {
  readonly having: readonly string[];
  readonly lacking: readonly string[];
}

/** @returns undefined if no transaction is split between these topics and partitions */
export function findSplit(
  restored: readonly { readonly name: string; readonly cut: TransactionCut }[],
): PossibleSplit | undefined {
  const overlaps = (usedUs: number, completeUs: number) =>
    usedUs > 0 && usedUs + QUIET_MARGIN_US > completeUs;
  const latestUs = restored.reduce((max, { cut }) => Math.max(max, cut.usedUs), 0);
  const lacking = restored.filter(({ cut }) => overlaps(latestUs, cut.completeUs));
  if (lacking.length === 0) return undefined;
  const earliestUs = lacking.reduce(
    (min, { cut }) => Math.min(min, cut.completeUs),
    Number.POSITIVE_INFINITY,
  );
  const having = restored.filter(({ cut }) => overlaps(cut.usedUs, earliestUs));
  return { having: having.map(({ name }) => name), lacking: lacking.map(({ name }) => name) };
}

/** The acknowledged records that a backup lacks, as a noun phrase; undefined if none was appended by `untilUs`. */
export function describeHeld(
  { nextOffset, transactions }: Pick<ArchivedState, "nextOffset" | "transactions">,
  untilUs = Number.POSITIVE_INFINITY,
): string | undefined {
  const { heldCount, heldSinceUs } = transactions ?? {};
  if (heldSinceUs === undefined || heldSinceUs > untilUs) return undefined;
  return `${heldCount} acknowledged ${heldCount === 1 ? "record" : "records"}, appended from ${printTime(heldSinceUs)} on, behind a transaction that was open at offset ${nextOffset}`;
}
