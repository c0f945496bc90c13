/*
 * The only code that removes records from the segments of a replica, or compresses them (ADR 107).
 *
 * A pass lets each rule that is due prepare, and then walks the segments from the oldest on. It asks every rule which offsets of
 * a segment must go, and changes the files once. The progress of the rules is saved at the end, so an interrupted pass is repeated.
 */

import { hasReason } from "../../base/errors.ts";
import { MIB, toOffset } from "../../base/units.ts";
import { NOT_COMPACTED, type SegmentInfo } from "../../storage/log-types.ts";
import type { StoredPartition } from "../reading/reader.ts";
import { ExactRanges, unionOf } from "../transactions/ranges.ts";
import { type CleanerHost, isTrimmed, Pass, repairing } from "./pass.ts";
import type { Rule, Sweep, Visit } from "./rule.ts";

/** So many segments become one even if nothing is removed from them. */
const JOINED_MIN = 8;

/** An open segment that is closed for a rewrite is joined to its predecessor up to this size. */
const JOINED_BYTES_MAX = MIB;

/** A segment with a smaller uncompressed part is not worth rewriting. */
const UNCOMPRESSED_PART_MIN = 1 / 16;

export class Cleaner {
  /** Rises whenever records have been removed, which invalidates copies of them in memory. */
  removalCount = 0;
  readonly #topic: StoredPartition;
  readonly #rules: readonly Rule[];
  readonly #mayReplace: () => boolean;
  readonly #onRemoved: (offsets: ExactRanges) => void;
  /** The disk space that the last rewrite has asked for in vain. */
  #lackedBytes: number | undefined;

  /**
   * @param rules each sees what the earlier ones remove
   * @param mayReplace false while the files may not change, since they are ahead of the state
   */
  constructor(
    topic: StoredPartition,
    rules: readonly Rule[],
    mayReplace: () => boolean,
    onRemoved: (offsets: ExactRanges) => void,
  ) {
    this.#onRemoved = onRemoved;
    this.#topic = topic;
    this.#rules = rules;
    this.#mayReplace = mayReplace;
  }

  get isDue(): boolean {
    return this.#mayReplace() && this.#rules.some((rule) => rule.isDue);
  }

  /** Readers must not find in memory what is gone from the files, or erased. */
  dropFromMemory(endOffset: number): void {
    this.#topic.recent.dropBefore(endOffset);
    this.removalCount += 1;
  }

  /**
   * Makes one pass. More may be due afterwards.
   *
   * @returns false if no rule took part
   * @throws STORE_CORRUPT at a damaged record that cannot be repaired; DISK_FULL; DRAINING when the log was closed; why
   *   `host` rejects
   */
  async pass(host: CleanerHost, isQuick = false): Promise<boolean> {
    const { log } = this.#topic;
    if (!this.isDue) return false;
    // The log of a restored topic that begins later has a gap in front, until it is saved.
    if (hasGap(log.segments())) await host.save();
    const pass = new Pass(this.#topic, host, isQuick);
    log.repairedFrom = Number.POSITIVE_INFINITY;
    try {
      const sweeps = await this.#begin(pass);
      if (sweeps.length === 0) return false;
      const end = Math.max(...sweeps.map((sweep) => sweep.end));
      for (const segments of groupsOf(log.segments(), end, pass))
        await this.#visit(visitOf(segments), sweeps, pass);
      this.dropFromMemory(end);
      for (const sweep of sweeps) sweep.finish?.();
      await host.save();
      for (const sweep of sweeps) sweep.saved?.();
      return true;
    } finally {
      for (const close of pass.onEnd) await close();
    }
  }

  async #begin(pass: Pass): Promise<Sweep[]> {
    const sweeps: Sweep[] = [];
    const shortage = await this.#shortage(pass.host);
    const due = this.#rules.filter((rule) => rule.isDue && (rule.canBeQuick || !pass.isQuick));
    for (const rule of due) {
      const sweep = shortage && rule.canWait ? undefined : await rule.begin(pass);
      if (sweep !== undefined) sweeps.push(sweep);
    }
    if (shortage && sweeps.length === 0 && !pass.isQuick) throw shortage;
    return sweeps;
  }

  /** The error of the last rewrite if it would fail again, which saves reading the topic for it. */
  async #shortage(host: CleanerHost): Promise<unknown> {
    try {
      if (this.#lackedBytes !== undefined) await host.requireRoom(this.#lackedBytes);
      this.#lackedBytes = undefined;
      return undefined;
    } catch (error) {
      if (!hasReason(error, "DISK_FULL")) throw error;
      return error;
    }
  }

  async #visit(empty: Visit, sweeps: readonly Sweep[], pass: Pass): Promise<void> {
    let visit = empty;
    const found = new Map<Sweep, ExactRanges>();
    for (const sweep of sweeps.filter(({ end }) => empty.first < end)) {
      const offsets = await sweep.find(visit);
      found.set(sweep, offsets);
      visit = { ...visit, removed: unionOf(visit.removed, offsets) };
    }
    if (visit.compacts || visit.removed.rangeCount > 0) await this.#change(visit, pass);
    this.#onRemoved(visit.removed);
    for (const [sweep, offsets] of found) await sweep.removed?.(offsets);
  }

  /** The oldest segment to compress that has records at or after `offset`. */
  nextToCompress(offset: number): SegmentInfo | undefined {
    const { log, state } = this.#topic;
    if (state.settings.compression !== 1 || state.isRestoring || !this.#mayReplace())
      return undefined;
    const from = Math.max(offset, state.startOffset);
    return log.segments().find(({ batches, isOpen, nextOffset, storeBytes }) => {
      const uncompressedBytes = batches?.uncompressedBytes ?? storeBytes;
      return !isOpen && nextOffset > from && uncompressedBytes > UNCOMPRESSED_PART_MIN * storeBytes;
    });
  }

  /** Every rewrite compresses if the topic does. This one removes nothing. @throws as {@link pass} */
  compress(segment: SegmentInfo, host: CleanerHost): Promise<void> {
    return this.#change(visitOf([segment]), new Pass(this.#topic, host));
  }

  /** If retention deletes a segment meanwhile, it continues with the others. A pass that started over could lose that race every time. */
  async #change(visit: Visit, pass: Pass): Promise<void> {
    const { log } = this.#topic;
    for (let first = visit.first; first < visit.end; first = log.firstOffset) {
      try {
        return await this.#rewrite({ ...visit, first }, pass.host);
      } catch (error) {
        if (!isTrimmed(error, first, log)) throw error;
      }
    }
  }

  async #rewrite(visit: Visit, host: CleanerHost): Promise<void> {
    const { log, state } = this.#topic;
    const { removed } = visit;
    const write = async () => {
      const { first, end } = this.#close(visit, host);
      const rewriting = {
        isRemoved: (offset: number) => removed.has(offset),
        compresses: state.settings.compression === 1,
        pace: (bytes: number) => host.pace(bytes),
        mayReplace: this.#mayReplace,
      };
      const freedBytes = await repairing(this.#topic, () => log.rewrite(first, end, rewriting));
      const done = log.compacted ?? NOT_COMPACTED;
      if (visit.compacts)
        log.compacted = {
          ...done,
          removedRecords: done.removedRecords + removed.countBetween(first, end),
          freedBytes: done.freedBytes + freedBytes,
        };
      await host.save();
    };
    const bytes = visit.segments.reduce((sum, one) => sum + one.storeBytes + one.indexBytes, 0);
    await host.withRoom(bytes, write).catch((error) => {
      if (hasReason(error, "DISK_FULL")) this.#lackedBytes = bytes;
      throw error;
    });
  }

  /** Closes the open segment if the visit includes it. @returns the offsets of the whole segments to rewrite */
  #close({ first, end }: Visit, host: CleanerHost) {
    const { log } = this.#topic;
    const wasOpen = (log.segments().at(-1)?.base ?? end) < end;
    if (wasOpen) log.roll();
    const segments = log.segments();
    const last = segments.findLast(({ base }) => base < end);
    const previous = segments.find(({ nextOffset }) => nextOffset === first);
    // Otherwise frequent erasures would leave ever more small segments.
    const joins =
      wasOpen &&
      previous?.generation !== undefined &&
      previous.storeBytes + (last?.storeBytes ?? 0) <=
        Math.min(JOINED_BYTES_MAX, host.segmentBytesMax);
    return {
      first: joins ? previous.base : toOffset(first),
      end: last?.nextOffset ?? toOffset(end),
    };
  }
}

function visitOf(segments: readonly SegmentInfo[]): Visit {
  const [first = 0, end = 0] = [segments[0]?.base, segments.at(-1)?.nextOffset];
  const compacts = segments.length >= JOINED_MIN;
  return { segments, first, end, removed: new ExactRanges(), compacts };
}

/** The segments that begin below `end`. Those that may be joined form groups that are not larger than one segment may be. */
function groupsOf(segments: readonly SegmentInfo[], end: number, pass: Pass): SegmentInfo[][] {
  const groups: SegmentInfo[][] = [];
  let groupBytes = 0;
  for (const segment of segments.filter(({ base }) => base < end)) {
    // The memory for the offsets to remove depends on the decoded size.
    const bytes = segment.batches?.decodedBytes ?? segment.storeBytes;
    const mayJoin = !segment.isOpen && segment.base < pass.joinedEnd;
    const group = mayJoin && groupBytes + bytes <= pass.host.segmentBytesMax && groups.at(-1);
    groupBytes = group ? groupBytes + bytes : bytes;
    if (group) group.push(segment);
    else groups.push([segment]);
  }
  return groups;
}

/** True when the oldest segment was left empty: there are no records up to the next one. */
function hasGap([oldest]: readonly SegmentInfo[]): boolean {
  return oldest !== undefined && !oldest.isOpen && oldest.nextOffset === oldest.base;
}
