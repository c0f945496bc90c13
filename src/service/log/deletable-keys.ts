/*
 * A list of the keys that a tombstone would delete has three parts:
 *
 * 1. The keys whose latest record is not a tombstone, or is one that has left their history or waits for its deadline.
 * 2. The other keys that have an HTTP stream, which then has no data. They are found by the records of the streams' states.
 * 3. The keys of which only copies of delayed records or of dead letters remain, because retention or compaction has removed the originals.
 */

import { concat, EMPTY_BYTES } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import { ERASE_AUTO } from "../../base/setting-definitions.ts";
import { type FoundCopy, findAnyCopy } from "../../topics/delays/copies.ts";
import { hasKey } from "../../topics/keys/keyed-run.ts";
import { isRequestedTombstone, markOf } from "../../topics/records/erasing-mark.ts";
import { findKey, type RecordKey } from "../../topics/records/key-hash.ts";
import type { KeySelector, RecordRun } from "../../topics/records/reads.ts";
import { encodeRecords, isTombstone } from "../../topics/records/record.ts";
import { namesStates, STATE_PREFIX_BYTES } from "../../topics/records/stream-records.ts";
import type { Partition } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";
import { PAGE_SIZE_MAX } from "../limits.ts";
import { type ListPart, PAGE_BYTES_MAX, readKeyPage } from "./key-page.ts";
import { LatestSearch } from "./latest-search.ts";
import { measureStored } from "./slices.ts";

interface Found {
  readonly offset: number;
  readonly appendTimeUs: number;
  readonly body: Uint8Array;
  readonly key: Uint8Array;
}

/** Where a list continues. */
interface Position {
  readonly part: number;
  /** The offset as of which the keys are listed. */
  readonly readOffset: number;
  /** The earlier pages of this part have covered the records from this offset on. */
  readonly before: number;
}

/**
 * Reads one page. The caller must have reserved its memory.
 * @returns "compacted" if the list must begin again, because compaction has passed its offset
 */
export async function readDeletableKeys(
  topic: Partition,
  selector: KeySelector,
  position: Position,
  context: RequestContext,
): Promise<{ keys: Uint8Array[]; next: Position | undefined } | "compacted"> {
  const { part, readOffset, before } = position;
  const parts = deletableParts(topic, selector, position, context);
  const { runs, resumeOffset } = await readKeyPage(topic, context, {
    ...elementAt(parts, part),
    readOffset,
    before,
    omitsValues: true,
    keysMax: context.meter?.portionOf("records", PAGE_SIZE_MAX) ?? PAGE_SIZE_MAX,
    measure: measureStored,
  });
  if (Math.min(topic.compaction?.endOffset ?? 0, topic.status().nextOffset) > readOffset)
    return "compacted";
  const keys = runs.flatMap(({ run }) => recordsOf(run).map(({ key }) => key));
  if (resumeOffset > 0) return { keys, next: { ...position, before: resumeOffset } };
  const isLast = part + 1 === parts.length;
  return { keys, next: isLast ? undefined : { part: part + 1, readOffset, before: readOffset } };
}

/** @param part the one that the list has reached, possibly on a replica that has removed more */
export function deletableParts(
  topic: Partition,
  selector: KeySelector,
  { readOffset, part }: { readonly readOffset: number; readonly part: number },
  context: RequestContext,
): ListPart[] {
  const erasesOnlyMarked = topic.info.effectiveSettings.eraseDeletedKeys === ERASE_AUTO;
  const { deferrableFrom } = topic;
  const isDeletable = ({ body, offset }: Found) =>
    !isTombstone(body) ||
    (erasesOnlyMarked && markOf(body) !== true) ||
    (offset >= deferrableFrom && !isRequestedTombstone(body));
  const withTombstones = erasesOnlyMarked || deferrableFrom < readOffset;

  const ofRecords = (run: RecordRun) =>
    onlyKeys(
      run,
      recordsOf(run).filter((one) => isDeletable(one) && !namesStates(one.key)),
    );

  const ofStreams = async (run: RecordRun) => {
    const states = recordsOf(run)
      .map((state) => ({ ...state, key: state.key.subarray(STATE_PREFIX_BYTES.length) }))
      // The producers of a stream have records of their own, with the prefix twice.
      .filter(({ key }) => key.length > 0 && !namesStates(key));
    const isEmpty = (state: Found, latest?: Found) =>
      latest === undefined || (latest.offset < state.offset && !isDeletable(latest));
    return onlyKeys(run, await filterByLatest(topic, states, readOffset, context, isEmpty));
  };

  const ofCopies = async (run: RecordRun) => {
    // The caller's tombstones for earlier pages count, so that a key with many copies is deleted once.
    const { nextOffset } = topic.status();
    const isAlone = (_: Found, latest?: Found) =>
      latest === undefined || (latest.offset >= readOffset && isDeletable(latest));
    const copies = copiesIn(run, selector);
    return onlyKeys(run, await filterByLatest(topic, copies, nextOffset, context, isAlone));
  };

  const parts: ListPart[] = [
    { selector: { ...selector, withTombstones }, refine: ofRecords },
    {
      selector: { ...selector, key: concat([STATE_PREFIX_BYTES, selector.key]) },
      refine: ofStreams,
    },
  ];
  if (topic.status().firstOffset > 0 || topic.compaction !== undefined || part >= parts.length)
    parts.push({
      selector: { key: EMPTY_BYTES, isPrefix: true, isOfCopies: true },
      refine: ofCopies,
    });
  return parts;
}

/** Keeps the records for which `keep` holds, given the latest record of their key below `before`. */
async function filterByLatest(
  topic: Partition,
  records: readonly Found[],
  before: number,
  context: RequestContext,
  keep: (record: Found, latest: Found | undefined) => boolean,
): Promise<Found[]> {
  const limits = { recordsMax: 1, bytesMax: PAGE_BYTES_MAX, measure: measureStored };
  const search = new LatestSearch(topic, before, limits, context, true);
  const kept: Found[] = [];
  for (let at = 0; at < records.length;) {
    for (const { runs } of await search.read(records.slice(at).map(({ key }) => key))) {
      const record = elementAt(records, at);
      if (keep(record, runs.flatMap((one) => recordsOf(one.run))[0])) kept.push(record);
      at += 1;
    }
  }
  return kept;
}

/** The first copy of each selected key, with that key. */
function copiesIn(run: RecordRun, { key: wanted, isPrefix = false }: KeySelector): Found[] {
  const copy: FoundCopy = { originalOffset: 0, start: 0 };
  const byKey = new Map<string, Found>();
  for (const found of recordsOf(run)) {
    const { body } = found;
    if (!findAnyCopy(body, 0, body.length, copy)) continue;
    if (!hasKey(body, copy.start, body.length, wanted, isPrefix)) continue;
    const key = keyOf(body.subarray(copy.start));
    if (!byKey.has(key.join())) byKey.set(key.join(), { ...found, key });
  }
  return [...byKey.values()];
}

function keyOf(body: Uint8Array): Uint8Array {
  const key: RecordKey = { start: 0, end: 0, isDeletion: false };
  return findKey(body, 0, body.length, key) ? body.subarray(key.start, key.end) : EMPTY_BYTES;
}

function recordsOf({ appendTimesUs, bytes, count, ends, offsets, starts }: RecordRun): Found[] {
  return Array.from({ length: count }, (_, at) => {
    const body = bytes.subarray(starts[at], ends[at]);
    const [offset, appendTimeUs] = [elementAt(offsets, at), elementAt(appendTimesUs, at)];
    return { offset, appendTimeUs, body, key: keyOf(body) };
  });
}

function onlyKeys({ resumeOffset }: RecordRun, records: readonly Found[]): RecordRun {
  return {
    ...encodeRecords(records.map(({ key }) => ({ key }))),
    offsets: Float64Array.from(records, ({ offset }) => offset),
    appendTimesUs: Float64Array.from(records, ({ appendTimeUs }) => appendTimeUs),
    resumeOffset,
  };
}
