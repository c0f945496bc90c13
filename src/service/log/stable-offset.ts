/*
 * The waits for open transactions. A record that was acknowledged, or whose transaction was committed, cannot be read while
 * an earlier transaction is open. A request that depends on such a record waits briefly for the stable offset to pass it.
 *
 * The open records of a native transaction count as committed here, because another partition may show it already. All of its
 * records are appended before any becomes visible, so a caller that has seen one part always finds the others.
 */
import { ProglogError } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";
import { KIB } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import type { Partition } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";

/** It is shorter than the silence after which clients give a server up. */
export const STABLE_WAIT_MS = 1_000;

/** A conflict that only the end of a transaction can resolve is reported after this time, so that retries do not spin. */
const CONFLICT_WAIT_MS = 100;

/** After this many reads of a key's open and aborted records, its older ones count as committed. */
const KEY_READS_MAX = 16;
const KEY_READ_LIMITS = { recordsMax: 256, bytesMax: 16 * KIB };

interface Wanted {
  /** An empty key selects all records, as does an absent list. */
  readonly keys?: readonly Uint8Array[] | undefined;
  /** Only records below this offset are wanted. */
  readonly before?: number | undefined;
  /** Precedes the topic in the message of a failure. Default: "read". */
  readonly purpose?: string;
}

/** Waits until the wanted records that are committed by now can be read. @throws TRANSACTION_PENDING */
export function requireCommitted(
  topic: Partition,
  wanted: Wanted,
  context: RequestContext,
): Promise<void> | undefined {
  if (!isBlocked(topic)) return undefined;
  return committedEnd(topic, wanted, context).then((end) =>
    requireStable(topic, end, context, wanted.purpose),
  );
}

/**
 * As {@link requireCommitted} up to the first open transaction of a Kafka producer, and as {@link preferCommitted} from there on.
 * @throws TRANSACTION_PENDING
 */
export async function requireNative(
  topic: Partition,
  wanted: Wanted,
  context: RequestContext,
): Promise<void> {
  if (!isBlocked(topic)) return;
  const { keys } = wanted;
  const before = Math.min(wanted.before ?? Number.POSITIVE_INFINITY, topic.status().logEndOffset);
  await requireCommitted(
    topic,
    { keys, before: Math.min(before, topic.outcomes.firstKafkaOffset) },
    context,
  );
  await preferCommitted(topic, { keys, before }, context);
}

/** As {@link requireCommitted}, but it never fails, and does not wait for a transaction that has been open for long. */
export async function preferCommitted(
  topic: Partition,
  wanted: Wanted,
  context: RequestContext,
): Promise<void> {
  if (!isBlocked(topic)) return;
  const ageMs = Math.max(0, context.server.clock.wallUs() - topic.outcomes.firstOpenUs) / 1_000;
  if (ageMs >= STABLE_WAIT_MS) return;
  const end = await committedEnd(topic, wanted, context);
  await waitForStable(topic, end, Math.ceil(STABLE_WAIT_MS - ageMs), context);
}

/**
 * Waits until all wanted records have their outcome. A read that goes back from `before` would otherwise skip those that are
 * committed later, or that another replica has returned already.
 * @throws TRANSACTION_PENDING
 */
export function requireDecided(
  topic: Partition,
  { keys, before }: Wanted & { readonly before: number },
  context: RequestContext,
): Promise<void> | undefined {
  if (before <= topic.status().nextOffset) return undefined;
  return endOfKeys(topic, keys, before, () => true, context).then((end) =>
    requireStable(topic, end, context),
  );
}

/** Delays the failure of a condition over keys, if a writer that read its keys again now would get the same failure. */
export async function delayConflict(
  topic: Partition,
  thrown: unknown,
  context: RequestContext,
): Promise<never> {
  const isConflict =
    thrown instanceof ProglogError &&
    (thrown.reason === "KEY_CHANGED" || thrown.reason === "CONDITION_EXPIRED");
  if (isConflict && isBlocked(topic)) {
    const offset = Number(thrown.metadata["offset"] ?? thrown.metadata["unchangedSince"]);
    if (offset < topic.status().logEndOffset)
      await waitForStable(topic, offset + 1, CONFLICT_WAIT_MS, context);
  }
  throw thrown;
}

/** @param what the operation that has failed, such as `read topic "orders"` */
export function heldByTransaction(what: string, topic: string, stableOffset: number): ProglogError {
  return new ProglogError(
    "TRANSACTION_PENDING",
    `Cannot ${what} yet: an open transaction holds up the records from offset ${stableOffset} on; try again`,
    { metadata: { topic, stableOffset, outcome: "none" } },
  );
}

function isBlocked(topic: Partition): boolean {
  return topic.outcomes.firstOpenOffset < Number.POSITIVE_INFINITY;
}

/** The offset after the last wanted record that may be committed, or the stable offset if that is higher. */
export function committedEnd(
  topic: Partition,
  { keys, before }: Wanted,
  context: RequestContext,
): Promise<number> {
  const { nextOffset, logEndOffset } = topic.status();
  const limit = Math.min(before ?? logEndOffset, logEndOffset);
  const hasCommitted = (first: number, end = first + 1) =>
    topic.outcomes.mayHaveCommitted(first, end);
  const end = firstNotBefore(nextOffset, limit, (at) => hasCommitted(at, limit));
  return endOfKeys(topic, keys, end, (offset) => hasCommitted(offset), context);
}

/** An offset from which on, up to `before`, the keys have no record that `matters` and is above the stable offset. */
async function endOfKeys(
  topic: Partition,
  keys: Wanted["keys"],
  before: number,
  matters: (offset: number) => boolean,
  context: RequestContext,
): Promise<number> {
  if (keys === undefined || keys.some(({ length }) => length === 0)) return before;
  let endOffset = topic.status().nextOffset;
  for (const key of keys) {
    const records = topic.uncommitted.ofKey(key);
    let at = before;
    for (let reads = 0; at > endOffset && reads < KEY_READS_MAX; reads += 1) {
      if (context.reason !== undefined) throw context.reason;
      const run = await context.reserving(() =>
        records.readBack(at, { ...KEY_READ_LIMITS, endOffset, waiter: context }),
      );
      const found = run.offsets.subarray(0, run.count).find(matters);
      if (found !== undefined) endOffset = found + 1;
      at = run.resumeOffset;
    }
    endOffset = Math.max(endOffset, at);
  }
  return endOffset;
}

async function requireStable(
  topic: Partition,
  end: number,
  context: RequestContext,
  purpose = "read",
): Promise<void> {
  await waitForStable(topic, end, STABLE_WAIT_MS, context);
  const { nextOffset } = topic.status();
  if (nextOffset >= end) return;
  const { name } = topic.info;
  throw context.reason ?? heldByTransaction(`${purpose} topic "${name}"`, name, nextOffset);
}

/** Resolves when the stable offset reaches `end`, the time is over, the request is aborted, or the topic is closed. */
async function waitForStable(
  topic: Partition,
  end: number,
  waitMs: number,
  context: RequestContext,
): Promise<void> {
  if (end <= topic.status().nextOffset) return;
  await waitFor(context.server.clock, waitMs, context, (wake) =>
    topic.whenAppended(end - 1, { wake, fail: wake }),
  );
}
