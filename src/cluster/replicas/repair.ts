import { hasReason, ProglogError } from "../../base/errors.ts";
import { MIB, toOffset } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import { hasRecord } from "../../storage/frame.ts";
import { type StoredFrames, soundUpTo } from "../../storage/frame-run.ts";
import { gapsIn } from "../../storage/gaps.ts";
import type { Log } from "../../storage/log.ts";
import { expandRuns } from "../../storage/peer-frames.ts";
import { foreignTestOf } from "../../topics/cleanup/divider.ts";
import { offsetsIn } from "../../topics/cleanup/pass.ts";
import { keysErasedIn } from "../../topics/erasure/sent-progress.ts";
import { tombstonesIn } from "../../topics/erasure/tombstone-rule.ts";
import type { RecordRepair } from "../../topics/reading/reader.ts";
import { repeatedFrom } from "../../topics/state/erasure-point.ts";
import { prunedCountOf, splitOffsetOf } from "../../topics/state/splits.ts";
import type { NodeContext } from "../context.ts";
import {
  notAvailable,
  type OffsetRange,
  type RepairedPartition,
  RepairSources,
} from "./repair-sources.ts";

/** Frames that are held at once to be written over damaged ones; what is wider is left to the operator. */
const RANGE_BYTES_MAX = 64 * MIB;

const AGAIN_MS = 10_000;

/** The first pause between attempts to fetch quarantined records. It is short, because the server has just started. */
const FIRST_AGAIN_MS = 500;

/** Frames that are looked at one by one, each way, to find where the damage ends. */
const PROBES_MAX = 256;

/** Records by which a range is widened that does not fit between its neighbours; then four times as many. */
const FIRST_MARGIN = 16;

/**
 * Writes what other replicas have over damaged records of this one: all have the same bytes at the same offsets, but
 * for records that one of them has compacted and the other has not yet.
 * A leader transfers its leadership first, as far as that is possible.
 */
export class ReplicaRepair implements RecordRepair {
  readonly #context: NodeContext;
  readonly #topic: string;
  readonly #log: Log;
  readonly #abort = new AbortController();
  readonly #partitionOf: () => RepairedPartition;
  readonly #sources: RepairSources;
  /** It doubles with each failed attempt, up to {@link AGAIN_MS}. */
  #quarantinePauseMs = FIRST_AGAIN_MS;
  /** One at a time: the next one finds what the one before has done. */
  #running: Promise<unknown> = Promise.resolve();
  readonly #waiting = new Map<number, Promise<boolean>>();
  #hopeless: (OffsetRange & { readonly untilMs: number }) | undefined;

  /** @param partitionOf the replica, which does not exist before this object */
  constructor(context: NodeContext, topic: string, log: Log, partitionOf: () => RepairedPartition) {
    this.#partitionOf = partitionOf;
    this.#context = context;
    this.#topic = topic;
    this.#log = log;
    this.#sources = new RepairSources(context, {
      topic,
      partitionOf,
      quarantine: log.quarantine,
      signal: this.#abort.signal,
    });
  }

  /** Repairs all quarantined records, whether or not they are read. It tries until none is left, and never rejects. */
  async repairQuarantined(): Promise<void> {
    const { signal } = this.#abort;
    while (!signal.aborted && this.#quarantinedOffsets.length > 0) {
      await waitFor(this.#context.clock, this.#quarantinePauseMs, signal);
      for (const offset of this.#quarantinedOffsets) await this.repair(offset);
    }
  }

  /** The first offset of each quarantined range that is not trimmed. */
  get #quarantinedOffsets(): number[] {
    const { startOffset } = this.#partitionOf().machine.state;
    return this.#log.quarantine.ranges
      .filter(({ end }) => end > startOffset)
      .map(({ first }) => Math.max(first, startOffset));
  }

  async quarantineGaps(piece: StoredFrames): Promise<boolean> {
    const { gapEnd, startOffset } = this.#partitionOf().machine.state;
    const wasIdle = this.#quarantinedOffsets.length === 0;
    let isFound = false;
    for (const gap of await gapsIn(piece, Math.max(gapEnd, startOffset))) {
      const range = { firstOffset: gap.first, endOffset: gap.end };
      if (!(await this.#sources.hasRecordIn(range))) continue;
      await this.#log.quarantine.add(gap);
      isFound = true;
    }
    if (isFound && wasIdle) void this.repairQuarantined();
    return isFound;
  }

  repair(offset: number): Promise<boolean> {
    const known = this.#waiting.get(offset);
    if (known !== undefined) return known;
    const work = this.#running.then(() => this.#repair(offset));
    this.#running = work;
    this.#waiting.set(offset, work);
    void work.then(() => this.#waiting.delete(offset));
    return work;
  }

  close(): void {
    this.#abort.abort();
  }

  async #repair(offset: number): Promise<boolean> {
    const { damage, logger, clock } = this.#context;
    const topic = this.#topic;
    const partition = this.#partitionOf();
    if (this.#abort.signal.aborted || this.#isHopeless(offset)) return false;
    let range: OffsetRange = { firstOffset: offset, endOffset: offset + 1 };
    let pauseMs = AGAIN_MS;
    try {
      if (await this.#isSound(offset)) return true;
      damage.found += 1;
      range = await this.#damaged(offset);
      const fields = { topic, ...range };
      const { firstOffset, endOffset } = this.#segmentOf(offset);
      if (
        this.#log.quarantine.ranges.some(({ first }) => first >= firstOffset && first < endOffset)
      ) {
        range = { firstOffset, endOffset };
        pauseMs = Math.min(2 * this.#quarantinePauseMs, AGAIN_MS);
        this.#quarantinePauseMs = pauseMs;
        await this.#endQuarantine(range);
        this.#quarantinePauseMs = FIRST_AGAIN_MS;
        damage.repaired += 1;
        logger.info(
          "Compared quarantined records with the other replicas, and restored those that they have",
          fields,
        );
        return true;
      }
      if (this.#sources.reachable.length === 0) {
        logger.error("Found corrupt records, and no other replica has a copy", fields);
        this.#hopeless = { ...range, untilMs: clock.monotonicMs() + AGAIN_MS };
        return false;
      }
      logger.warn("Found corrupt records; fetching them from another replica", fields);
      if (partition.raft.role === "leader") {
        // Without a quorum no other replica can take it, and others read all the same.
        await partition.raft.transferLeadership().catch((error) => {
          this.#context.errors.reportBug(error, partition.partitionId);
          const why = `${error}`;
          logger.debug("Failed to transfer leadership away from a corrupt replica", { topic, why });
        });
      }
      await this.#overwrite(range);
      damage.repaired += 1;
      logger.info("Repaired corrupt records", fields);
      return true;
    } catch (error) {
      if (this.#abort.signal.aborted) return false;
      this.#context.errors.reportBug(error, "attempt");
      this.#hopeless = { ...range, untilMs: clock.monotonicMs() + pauseMs };
      logger.error("Failed to repair corrupt records", { topic, ...range }, error);
      return false;
    }
  }

  /** Rewrites a segment. It asks the peers first, so that nothing is written again and again while one of them is down. */
  async #endQuarantine(segment: OffsetRange): Promise<void> {
    for (const firstOffset of this.#quarantinedOffsets) {
      if (firstOffset >= segment.firstOffset && firstOffset < segment.endOffset)
        await this.#copyAll({ firstOffset, endOffset: firstOffset + 1 });
    }
    await this.#rewrite(segment.firstOffset);
  }

  #isHopeless(offset: number): boolean {
    const known = this.#hopeless;
    if (known === undefined || known.untilMs <= this.#context.clock.monotonicMs()) return false;
    return offset >= known.firstOffset && offset < known.endOffset;
  }

  async #overwrite(range: OffsetRange): Promise<void> {
    await this.#log.written();
    const segment = this.#segmentOf(range.firstOffset);
    if (segment.needsRewrite) return await this.#rewrite(range.firstOffset);
    for (let margin = 0; ; margin = margin === 0 ? FIRST_MARGIN : margin * 4) {
      const wide = {
        firstOffset: Math.max(segment.firstOffset, range.firstOffset - margin),
        endOffset: Math.min(segment.endOffset, range.endOffset + margin),
      };
      const isAll =
        wide.firstOffset === segment.firstOffset && wide.endOffset === segment.endOffset;
      const copied = await this.#copyAll(wide);
      // Frames below this offset may be shorter in one of the two replicas.
      const { gapEnd, keyErasure, lineage, transactions } = this.#partitionOf().machine.state;
      // The peer's frames could also take the place of records that were overwritten here.
      const erasedEnd = Math.max(transactions.abortedErasedEnd, keyErasure.recordsEnd);
      // Other partitions may share the files from before a split.
      if (wide.firstOffset < Math.max(erasedEnd, splitOffsetOf(lineage)))
        return await this.#rewrite(range.firstOffset);
      const mayRewrite = gapEnd > 0 || !copied.frames.every(hasRecord);
      if (await isRepaired(this.#log.repair(copied), isAll && !mayRewrite)) return;
      if (mayRewrite) return await this.#rewrite(range.firstOffset);
    }
  }

  async #rewrite(offset: number): Promise<void> {
    const { machine, raft, replicaId } = this.#partitionOf();
    const { state } = machine;
    const { abortedErasedEnd, forgottenEnd } = state.transactions;
    // The peer may still have aborted records that are erased here, so their ranges must not change meanwhile.
    const isSameErasure = () =>
      state.transactions.abortedErasedEnd === abortedErasedEnd &&
      state.transactions.forgottenEnd === forgottenEnd;
    const [log, point] = [this.#log, state.keyErasure];
    let peersErasedOffset = point.endOffset;
    const onPiece = ({ progress }: StoredFrames) => {
      peersErasedOffset = Math.min(peersErasedOffset, keysErasedIn(progress, point));
    };
    // The peer may still have tombstones or foreign records that have left here. The cleaner would not look for them again.
    const omitted = new Set<number>();
    const { lineage } = state;
    const sources = this.#sources;
    await log.repairSegment(toOffset(offset), {
      // A snapshot that is being sent may begin before a later trim.
      neededFrom: raft.sentSnapshots.isIdle ? machine.state.startOffset : 0,
      isRemoved: (at) => state.transactions.isErased(at) || omitted.has(at),
      get hasErasedKeys() {
        const sentOffset = Math.min(peersErasedOffset, repeatedFrom(point, state.keyErasure));
        const ownOffset = Math.max(1, log.compacted?.keysErasedOffset ?? 0);
        return state.keyErasure.endOffset > 0 && sentOffset < ownOffset;
      },
      mayReplace: () =>
        machine.mayReplaceFiles &&
        isSameErasure() &&
        prunedCountOf(state.lineage) === prunedCountOf(lineage),
      async *copy(firstOffset, endOffset) {
        for await (const piece of sources.copy({ firstOffset, endOffset }, onPiece)) {
          const { removed } = state.tombstoneRemoval;
          const ownOffset = log.compacted?.keysErasedOffset ?? 0;
          const before = Math.min(removed.before, ownOffset, peersErasedOffset);
          for (const at of tombstonesIn(piece, { ...removed, from: 0, before })) omitted.add(at);
          if (lineage?.isPruned)
            for (const at of offsetsIn(piece, foreignTestOf(lineage))) omitted.add(at);
          yield piece;
        }
      },
    });
    // Until a checkpoint has the new files, a crash undoes the repair, and no snapshot can be installed.
    this.#context.listener.checkpointWanted(replicaId);
  }

  /** Each source continues where the records of the previous one were damaged. @throws as `RepairSources.copy` */
  async #copyAll({ firstOffset, endOffset }: OffsetRange): Promise<StoredFrames> {
    const frames: Uint8Array[] = [];
    let bytes = 0;
    while (firstOffset + frames.length < endOffset) {
      const rest = { firstOffset: firstOffset + frames.length, endOffset };
      for await (const piece of expandRuns(this.#sources.copy(rest))) {
        for (const frame of piece.frames) bytes += frame.length;
        if (bytes > RANGE_BYTES_MAX) throw tooWide(firstOffset, endOffset);
        frames.push(...piece.frames);
      }
    }
    return { firstOffset, frames };
  }

  /** The damaged records around `offset` that are found one by one; the range may be too small. */
  async #damaged(offset: number): Promise<OffsetRange> {
    const { firstOffset: first, endOffset: end } = this.#segmentOf(offset);
    const frameAt = (at: number) => this.#log.frameAt(toOffset(at));
    let { first: firstOffset, end: endOffset } = await frameAt(offset);
    for (let probes = 0; firstOffset > first && probes < PROBES_MAX; probes += 1) {
      if (await this.#isSound(firstOffset - 1)) break;
      firstOffset = (await frameAt(firstOffset - 1)).first;
    }
    for (let probes = 1; endOffset < end && probes < PROBES_MAX; probes += 1) {
      if (await this.#isSound(endOffset)) break;
      endOffset = (await frameAt(endOffset)).end;
    }
    return { firstOffset, endOffset };
  }

  async #isSound(offset: number): Promise<boolean> {
    const first = toOffset(offset);
    try {
      const { bytes } = await this.#log.readFrames(first, { bytesMax: 1, recordsMax: 1 });
      return soundUpTo({ bytes, first, count: 1 }) === offset + 1;
    } catch (error) {
      if (hasReason(error, "STORE_CORRUPT")) return false;
      throw error;
    }
  }

  #segmentOf(offset: number): OffsetRange & { readonly needsRewrite: boolean } {
    const found = this.#log
      .segments()
      .find(({ base, nextOffset }) => offset >= base && offset < nextOffset);
    if (found === undefined) throw notAvailable(offset);
    return {
      firstOffset: found.base,
      endOffset: found.nextOffset,
      needsRewrite: found.generation !== undefined || found.deadBytes !== undefined,
    };
  }
}

/** False when a wider range is wanted; if there is none, that is an error. */
async function isRepaired(repair: Promise<void>, isWidest: boolean): Promise<boolean> {
  try {
    await repair;
    return true;
  } catch (error) {
    if (isWidest || !hasReason(error, "STORE_CORRUPT")) throw error;
    return false;
  }
}

function tooWide(firstOffset: number, endOffset: number): ProglogError {
  return new ProglogError(
    "STORE_CORRUPT",
    `Cannot repair offsets ${firstOffset} to ${endOffset - 1} in place: the range is larger than ${RANGE_BYTES_MAX} bytes`,
    { metadata: { offset: firstOffset } },
  );
}
