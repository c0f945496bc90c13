import { hasReason, type ProglogError } from "../../base/errors.ts";
import { toOffset } from "../../base/units.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import { storeCorrupt } from "../../storage/errors.ts";
import {
  checkFrame,
  type DecodedRecord,
  decodeRecord,
  isOverwritten,
  isPlaceholder,
} from "../../storage/frame.ts";
import { Log } from "../../storage/log.ts";
import type { LogExtent, SegmentExtent, SegmentInfo } from "../../storage/log-types.ts";
import { HEADER_BYTES } from "../../storage/scan.ts";
import { isCopy, isDelayed } from "../delays/copies.ts";
import { DelayTable } from "../delays/table.ts";
import { isMarkedTombstone } from "../records/erasing-mark.ts";
import { ttlMsOf } from "../records/ttl.ts";

/** What a topic's files say without a checkpoint. */
interface Rebuilt {
  /** Whole entries up to `lastIndex`, from the front, each frame checked. */
  readonly extent: LogExtent;
  readonly startOffset: number;
  readonly nextOffset: number;
  /**
   * Last entry of which nothing is missing: `lastIndex` when a sound record of a later one
   * follows, else that of the last record. When the very first record is of a later entry,
   * the one before that: what came earlier was trimmed. Undefined when that cannot be told.
   */
  readonly appliedIndex: number | undefined;
  readonly lastAppendTimeUs: number | undefined;
  /** Offsets whose append time is before that of the record in front. */
  readonly timeResets: readonly number[];
  readonly delays: DelayTable;
  /** See `ErasingState.deletionsEnd`. */
  readonly deletionsEnd: number;
  /** That of the first record whose key expires. */
  readonly firstTtlOffset: number | undefined;
  /** The end of the removed records that only copies follow; 0 if there are none. They may have been copies too. */
  readonly erasedEnd: number;
  /** The end of the last sparse or overwritten segment with removed records, which compaction may have written; 0 if there is none. */
  readonly compactedEnd: number;
  /** Why the frames end there, when they end in damage, or do not say what they are of. */
  readonly damage: ProglogError | undefined;
}

/**
 * Reads a topic's log from the front, as it must be when its checkpoint is lost: the
 * Raft index in each frame says which entries were applied. Changes nothing.
 *
 * @param lastIndex records of later entries are left out: they are in the journal
 */
export async function rebuildExtent(
  fs: FileSystem,
  dir: string,
  lastIndex: number,
): Promise<Rebuilt> {
  const log = await Log.openReadOnly({ fs, dir, check: checkFrame });
  try {
    const rebuilt = await readEntries(log, lastIndex);
    const segments: SegmentExtent[] = [];
    // The frames that a sparse segment returns are not those that it stores.
    for (const part of rebuilt.extent.segments)
      segments.push(
        part.generation === undefined ? part : await log.measure(toOffset(part.base), part.records),
      );
    return { ...rebuilt, extent: { segments } };
  } finally {
    await log.close();
  }
}

async function readEntries(log: Log, lastIndex: number): Promise<Rebuilt> {
  const sum = new Sum(log.segments());
  const delays = new DelayTable();
  /** The delayed records of the entry that is being read. If it is not whole, it is applied again. */
  const unfinished = new Map<number, Uint8Array>();
  let next: DecodedRecord | undefined;
  /** The last record whose entry a repair has only guessed. */
  let guessed: DecodedRecord | undefined;
  let damage: ProglogError | undefined;
  let firstTtlOffset: number | undefined;
  let [keptEnd, removedEnd, deletionsEnd] = [0, 0, 0];
  try {
    for await (const { offset, data } of log.scan(log.firstOffset)) {
      const record = decodeRecord(data, offset);
      if (isPlaceholder(data)) guessed = record;
      if (record.raftIndex > lastIndex) {
        next = record;
        break;
      }
      sum.add(record, data);
      if (record.kind === "record" && !isCopy(record.body)) keptEnd = offset + 1;
      else if (record.kind === "removed") removedEnd = offset + 1;
      if (isMarkedTombstone(record.body)) deletionsEnd = offset + 1;
      if (firstTtlOffset === undefined && ttlMsOf(record.body)) firstTtlOffset = offset;
      if (isDelayed(record.body)) unfinished.set(offset, record.body.slice());
      if (!record.lastOfEntry) continue;
      for (const [at, bytes] of unfinished) delays.note(bytes, 0, bytes.length, at);
      unfinished.clear();
    }
  } catch (error) {
    if (!hasReason(error, "STORE_CORRUPT")) throw error;
    damage = error;
  }
  const { last, lastWhole } = sum;
  let appliedIndex: number | undefined;
  if (guessed !== undefined && (guessed === last || guessed === next)) {
    const { offset } = guessed;
    const message = `The record at offset ${offset} was quarantined, so its Raft entry is unknown`;
    damage = storeCorrupt(message, { offset });
  } else if (next === undefined) appliedIndex = lastWhole?.raftIndex;
  else if (last === undefined) appliedIndex = next.raftIndex - 1;
  else if (last === lastWhole) appliedIndex = lastIndex;
  return {
    ...sum.result(),
    appliedIndex,
    startOffset: log.firstOffset,
    lastAppendTimeUs: (lastWhole ?? next)?.appendTimeUs,
    timeResets: sum.timeResets,
    delays,
    deletionsEnd,
    firstTtlOffset,
    erasedEnd: removedEnd > keptEnd ? removedEnd : 0,
    damage,
  };
}

/** Adds up frames to segments, and remembers how much of it was whole entries. */
class Sum {
  /** The record that was added last. */
  last: DecodedRecord | undefined;
  /** The last one of the last whole entry. */
  lastWhole: DecodedRecord | undefined;
  readonly timeResets: number[] = [];
  /** By base. */
  readonly #segments: ReadonlyMap<number, SegmentInfo>;
  readonly #closed: SegmentExtent[] = [];
  #base: number;
  #records = 0;
  #bytes = 0;
  #compactedEnd = 0;
  /** The segments up to the last whole entry: so many closed ones, and one more. */
  #whole: { readonly closed: number; readonly last: SegmentExtent };

  constructor(segments: readonly SegmentInfo[]) {
    this.#segments = new Map(segments.map((segment) => [segment.base, segment]));
    this.#base = segments[0]?.base ?? 0;
    this.#whole = { closed: 0, last: this.#open() };
  }

  add(record: DecodedRecord, data: Uint8Array): void {
    if (this.#records > 0 && this.#segments.has(record.offset)) {
      this.#closed.push(this.#open());
      this.#base = record.offset;
      this.#records = 0;
      this.#bytes = 0;
    }
    this.#records += 1;
    this.#bytes += HEADER_BYTES + data.length;
    if (record.appendTimeUs < (this.last?.appendTimeUs ?? 0)) this.timeResets.push(record.offset);
    this.last = record;
    if (record.kind === "removed" && (this.#generation !== undefined || isOverwritten(data)))
      this.#compactedEnd = this.#segments.get(this.#base)?.nextOffset ?? 0;
    if (!record.lastOfEntry) return;
    this.lastWhole = record;
    this.#whole = { closed: this.#closed.length, last: this.#open() };
  }

  result(): Pick<Rebuilt, "extent" | "nextOffset" | "compactedEnd"> {
    const { closed, last } = this.#whole;
    const nextOffset = last.base + last.records;
    const segments = [...this.#closed.slice(0, closed), last];
    // A sparse segment may not end with its last frame, so a new one follows.
    if (last.generation !== undefined)
      segments.push({ base: nextOffset, records: 0, storeBytes: 0 });
    return {
      extent: { segments },
      nextOffset,
      compactedEnd: Math.min(this.#compactedEnd, nextOffset),
    };
  }

  get #generation(): number | undefined {
    return this.#segments.get(this.#base)?.generation;
  }

  #open(): SegmentExtent {
    const generation = this.#generation;
    const extent = { base: this.#base, records: this.#records, storeBytes: this.#bytes };
    return generation === undefined || this.#records === 0 ? extent : { ...extent, generation };
  }
}
