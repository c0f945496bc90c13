/*
 * The only code that removes records from the segments of a replica, or compresses them (ADR 107).
 *
 * A pass lets each rule that is due prepare, and then walks the segments from the oldest on. It asks every rule which offsets of
 * a segment must go, and changes the files once. The progress of the rules is saved at the end, so an interrupted pass is repeated.
 */

import { hasReason } from "../../base/errors.ts";
import { MIB, toOffset } from "../../base/units.ts";
import { NOT_COMPACTED, type SegmentInfo } from "../../storage/log-types.ts";
import type { EffectiveSettings } from "../definitions/settings.ts";
import type { ForeignFilter } from "../reading/foreign-filter.ts";
import type { StoredPartition } from "../reading/reader.ts";
import { ExactRanges, unionOf } from "../transactions/ranges.ts";
import { type CleanerHost, isTrimmed, Pass, repairing } from "./pass.ts";
import { segmentBytesOf } from "./retention.ts";
import type { Rule, Sweep, Visit } from "./rule.ts";

/** So many segments become one even if nothing is removed from them. */
const JOINED_MIN = 8;

/** Segments that erasures have left small are joined up to this size. */
const JOINED_BYTES_MAX = MIB;

/** A smaller open segment is always overwritten in place, so that frequent erasures do not close a segment each. */
const CLOSED_BYTES_MIN = 8 * MIB;

/** What a rewrite after a split reads at once. Every relative reads the segment, and on a busy server each read waits for its turn. */
const SHARED_PIECE_BYTES = MIB;

/** A segment with a smaller uncompressed part is not worth rewriting. */
const UNCOMPRESSED_PART_MIN = 1 / 16;

/** The dead part from which a segment is rewritten. Near `retentionBytes` it is smaller, because dead bytes displace records. */
const DEAD_PART_MAX = 1 / 2;
const DISPLACING_PART_MAX = 1 / 8;

/** The replica whose files are cleaned. */
interface Owner {
  /** False while the files may not change, since they are ahead of the state. */
  readonly mayReplace: () => boolean;
  /** Whether the feature level allows records to be overwritten in place. */
  mayOverwrite(): boolean;
  /** Other partitions may share the files that still have foreign records. */
  readonly foreign: ForeignFilter;
  settings(): EffectiveSettings;
  /** The files lack the records at these offsets now. */
  onRemoved(offsets: ExactRanges): void;
}

export class Cleaner {
  /** Rises whenever records have been removed, which invalidates copies of them in memory. */
  removalCount = 0;
  readonly #topic: StoredPartition;
  readonly #rules: readonly Rule[];
  readonly #owner: Owner;
  /** The disk space that compaction or a split has last asked for in vain. */
  #lackedBytes: number | undefined;

  /** @param rules each sees what the earlier ones remove */
  constructor(topic: StoredPartition, rules: readonly Rule[], owner: Owner) {
    this.#topic = topic;
    this.#rules = rules;
    this.#owner = owner;
  }

  get isDue(): boolean {
    return this.#owner.mayReplace() && this.#rules.some((rule) => rule.isDue);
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
    if (!this.isDue || (isQuick && !this.#owner.mayOverwrite())) return false;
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
    // Reading the topic is pointless if the rewrite would fail again.
    const shortage = this.#lackedBytes && (await shortageOf(pass.host, this.#lackedBytes));
    if (!shortage) this.#lackedBytes = undefined;
    const due = this.#rules.filter((rule) => rule.isDue && (rule.canBeQuick || !pass.isQuick));
    for (const rule of due) {
      const sweep = shortage && rule.canWait ? undefined : await rule.begin(pass);
      if (sweep !== undefined) sweeps.push(sweep);
    }
    if (sweeps.some(({ isIncidental }) => !isIncidental)) return sweeps;
    if (shortage && !pass.isQuick) throw shortage;
    return [];
  }

  async #visit(empty: Visit, sweeps: readonly Sweep[], pass: Pass): Promise<void> {
    let visit = empty;
    const found = new Map<Sweep, ExactRanges>();
    for (const sweep of sweeps.filter(({ end }) => empty.first < end)) {
      const offsets = await sweep.find(visit);
      found.set(sweep, offsets);
      visit = { ...visit, removed: unionOf(visit.removed, offsets) };
    }
    if (visit.compacts || visit.isForeign || visit.removed.rangeCount > 0)
      await this.#change(visit, pass);
    this.#owner.onRemoved(visit.removed);
    for (const [sweep, offsets] of found) await sweep.removed?.(offsets);
  }

  /** The oldest closed segment with records at or after `offset` that is to be compressed or joined, or has much dead space. */
  nextToShrink(offset: number): SegmentInfo | undefined {
    const { log, state } = this.#topic;
    if (state.isRestoring || !this.#owner.mayReplace()) return undefined;
    const from = Math.max(offset, state.startOffset);
    const { retentionBytes } = this.#owner.settings();
    const isNearLimit = retentionBytes > 0 && log.diskBytes > retentionBytes / 2;
    const deadPartMax = isNearLimit ? DISPLACING_PART_MAX : DEAD_PART_MAX;
    return log
      .segments()
      .find(({ base, batches, deadBytes = 0, isOpen, nextOffset, storeBytes }, at, all) => {
        if (isOpen || nextOffset <= from || this.#owner.foreign.covers(base)) return false;
        if (deadBytes > deadPartMax * storeBytes || this.#remainsFrom(all, at)) return true;
        const uncompressedBytes = batches?.uncompressedBytes ?? storeBytes;
        return (
          state.settings.compression === 1 && uncompressedBytes > UNCOMPRESSED_PART_MIN * storeBytes
        );
      });
  }

  /** Every rewrite drops what is dead, and compresses if the topic does. This one removes nothing. @throws as {@link pass} */
  shrink(segment: SegmentInfo, host: CleanerHost): Promise<void> {
    const all = this.#topic.log.segments();
    const at = all.findIndex(({ base }) => base === segment.base);
    const visit = visitOf(this.#remainsFrom(all, at) ?? [segment]);
    return this.#change({ ...visit, compacts: false }, new Pass(this.#topic, host));
  }

  /**
   * The segments from `at` on, if erasures have left so little of them that they are to be joined. Otherwise a topic whose keys
   * expire would gain files for ever. Retention by age and compaction have their own ways to prevent that.
   */
  #remainsFrom(all: readonly SegmentInfo[], at: number): SegmentInfo[] | undefined {
    const settings = this.#owner.settings();
    if (settings.retentionAgeMs > 0 || settings.compaction !== 0) return undefined;
    if (this.#topic.state.keyErasure.endOffset === 0) return undefined;
    const bytesMax = Math.min(JOINED_BYTES_MAX, segmentBytesOf(settings) / JOINED_MIN);
    const isSmall = (one: SegmentInfo) =>
      !one.isOpen && one.generation !== undefined && decodedBytesOf(one) <= bytesMax;
    const run = all.slice(at, at + JOINED_MIN);
    return run.length === JOINED_MIN && run.every(isSmall) ? run : undefined;
  }

  /** If retention deletes a segment meanwhile, it continues with the others. A pass that started over could lose that race every time. */
  async #change(visit: Visit, pass: Pass): Promise<void> {
    const { log } = this.#topic;
    for (let first = visit.first; first < visit.end; first = log.firstOffset) {
      try {
        const segments = visit.segments.filter(({ base }) => base >= first);
        return await this.#remove({ ...visit, segments, first }, pass);
      } catch (error) {
        if (!isTrimmed(error, first, log)) throw error;
      }
    }
  }

  /** Overwrites the records in place if that costs less, or if the disk has no room for a rewrite. */
  async #remove(visit: Visit, pass: Pass): Promise<void> {
    const topic = this.#topic;
    const { host } = pass;
    const { compacts, first, end, isForeign, removed, segments } = visit;
    const removal = { removed, pace: host.pace, mayReplace: this.#owner.mayReplace };
    const planOf = ({ base, nextOffset }: SegmentInfo, planned = removal) =>
      repairing(topic, () => topic.log.planRemoval(base, nextOffset, planned));
    const [only] = segments.length === 1 ? segments : [];
    let roomBytes = segments.reduce((sum, one) => sum + one.storeBytes + one.indexBytes, 0);
    const mayOverwrite = () => this.#owner.mayOverwrite() && !this.#owner.foreign.covers(first);
    if (only !== undefined && !compacts && removed.rangeCount > 0 && mayOverwrite()) {
      const plan = await planOf(only);
      roomBytes = plan.rewriteRoomBytes;
      const staysOpen = only.isOpen && only.storeBytes < CLOSED_BYTES_MIN;
      if (plan.prefersOverwriting || staysOpen || (await shortageOf(host, roomBytes))) {
        // No old files remain, so a start must not apply entries again whose conditions need these records.
        pass.stateSaved ??= host.save();
        await pass.stateSaved;
        const inPlace = { ...removal, mayReplace: () => removal.mayReplace() && mayOverwrite() };
        if (await repairing(topic, () => topic.log.overwrite(first, end, inPlace))) return;
      }
    } else if (await shortageOf(host, roomBytes)) {
      const all = isForeign
        ? unionOf(removed, await pass.select([[first, end]], isForeign))
        : removed;
      roomBytes = 0;
      for (const segment of segments)
        roomBytes += (await planOf(segment, { ...removal, removed: all })).rewriteRoomBytes;
    }
    await this.#rewrite(visit, roomBytes, host);
  }

  /** @param roomBytes about the size of the new files */
  async #rewrite(visit: Visit, roomBytes: number, host: CleanerHost): Promise<void> {
    const { log, state } = this.#topic;
    const { isForeign, removed } = visit;
    const write = async () => {
      const { first, end } = this.#close(visit, roomBytes, host);
      const rewriting = {
        isRemoved: (offset: number) => removed.has(offset),
        isForeign,
        pieceBytes: isForeign && SHARED_PIECE_BYTES,
        compresses: state.settings.compression === 1,
        pace: host.pace,
        mayReplace: this.#owner.mayReplace,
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
    await host.withRoom(roomBytes, write).catch((error) => {
      if (hasReason(error, "DISK_FULL") && (visit.compacts || visit.isForeign))
        this.#lackedBytes = roomBytes;
      throw error;
    });
  }

  /** Closes the open segment if the visit includes it. @returns the offsets of the whole segments to rewrite */
  #close({ first, end }: Visit, roomBytes: number, host: CleanerHost) {
    const { log, state } = this.#topic;
    const wasOpen = (log.segments().at(-1)?.base ?? end) < end;
    if (wasOpen) log.roll();
    const segments = log.segments();
    const last = segments.findLast(({ base }) => base < end);
    const previous = segments.find(({ nextOffset }) => nextOffset === first);
    // Otherwise frequent erasures would leave ever more small segments.
    const joins =
      wasOpen &&
      first > state.startOffset &&
      previous?.generation !== undefined &&
      previous.storeBytes + roomBytes <= Math.min(JOINED_BYTES_MAX, host.segmentBytesMax);
    return {
      first: joins ? previous.base : toOffset(first),
      end: last?.nextOffset ?? toOffset(end),
    };
  }
}

/** The reason why the disk cannot spare so many bytes; undefined if it can. */
async function shortageOf(host: CleanerHost, bytes: number): Promise<unknown> {
  try {
    return await host.requireRoom(bytes);
  } catch (error) {
    if (!hasReason(error, "DISK_FULL")) throw error;
    return error;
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
    const bytes = decodedBytesOf(segment);
    const mayJoin = !segment.isOpen && segment.base < pass.joinedEnd;
    const group = mayJoin && groupBytes + bytes <= pass.host.segmentBytesMax && groups.at(-1);
    groupBytes = group ? groupBytes + bytes : bytes;
    if (group) group.push(segment);
    else groups.push([segment]);
  }
  return groups;
}

function decodedBytesOf({ batches, storeBytes }: SegmentInfo): number {
  return batches?.decodedBytes ?? storeBytes;
}

/** True when the oldest segment was left empty: there are no records up to the next one. */
function hasGap([oldest]: readonly SegmentInfo[]): boolean {
  return oldest !== undefined && !oldest.isOpen && oldest.nextOffset === oldest.base;
}
