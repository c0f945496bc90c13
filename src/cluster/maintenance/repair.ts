import { hasReason, ProglogError } from "../../base/errors.ts";
import { MIB, toOffset } from "../../base/units.ts";
import type { Replica } from "../../raft/replica.ts";
import { hasRecord } from "../../storage/frame.ts";
import type { StoredFrames } from "../../storage/frame-run.ts";
import { soundUpTo } from "../../storage/frame-run.ts";
import type { Log } from "../../storage/log.ts";
import { expandFrames } from "../../storage/peer-frames.ts";
import type { RecordRepair } from "../../topics/reader.ts";
import type { TopicState } from "../../topics/topic-state.ts";
import type { NodeContext } from "../context.ts";
import type { CopyRequest } from "../peers/peers.ts";

export interface OffsetRange {
  readonly firstOffset: number;
  readonly endOffset: number;
}

/** Frames that are held at once to be written over damaged ones; what is wider is left to the operator. */
const RANGE_BYTES_MAX = 64 * MIB;

/** A peer that is silent for so long is given up. */
const PEER_SILENCE_MS = 5_000;

const AGAIN_MS = 10_000;

/** Frames that are looked at one by one, each way, to find where the damage ends. */
const PROBES_MAX = 256;

/** Records by which a range is widened that does not fit between its neighbours; then four times as many. */
const FIRST_MARGIN = 16;

/** A replica that may have what is damaged here. */
interface Source extends Omit<CopyRequest, keyof OffsetRange> {
  readonly nodeId: string;
}

/** The replica as this sees it. */
interface RepairedPartition {
  readonly partitionId: number;
  readonly replicaId: number;
  readonly raft: Pick<
    Replica<unknown, unknown>,
    "role" | "conf" | "transferLeadership" | "sentSnapshots"
  >;
  readonly machine: {
    readonly state: Pick<TopicState, "gapEnd" | "startOffset" | "transactions">;
    readonly mayReplaceFiles: boolean;
  };
}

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
    try {
      if (await this.#isSound(offset)) return true;
      damage.found += 1;
      range = await this.#damaged(offset);
      const fields = { topic, ...range };
      const sources = this.#sources(partition);
      if (sources.length === 0) {
        logger.error("Found corrupt records, and no other replica has a copy", fields);
        this.#hopeless = { ...range, untilMs: clock.monotonicMs() + AGAIN_MS };
        return false;
      }
      logger.warn("Found corrupt records; fetching them from another replica", fields);
      if (partition.raft.role === "leader") {
        // Without a quorum no other replica can take it, and others read all the same.
        await partition.raft.transferLeadership().catch((error) => {
          const why = `${error}`;
          logger.debug("Failed to transfer leadership away from a corrupt replica", { topic, why });
        });
      }
      await this.#overwrite(range, sources, partition);
      damage.repaired += 1;
      logger.info("Repaired corrupt records", fields);
      return true;
    } catch (error) {
      if (this.#abort.signal.aborted) return false;
      this.#hopeless = { ...range, untilMs: clock.monotonicMs() + AGAIN_MS };
      logger.error("Failed to repair corrupt records", { topic, ...range }, error);
      return false;
    }
  }

  #isHopeless(offset: number): boolean {
    const known = this.#hopeless;
    if (known === undefined || known.untilMs <= this.#context.clock.monotonicMs()) return false;
    return offset >= known.firstOffset && offset < known.endOffset;
  }

  /** Those of the other replicas first that are known to be there. */
  #sources({ raft, partitionId, replicaId }: RepairedPartition): Source[] {
    const { raft: node, directory } = this.#context;
    const { voters, learners } = raft.conf;
    const others = [...voters, ...learners].filter((id) => id !== replicaId);
    const isUp = ({ nodeId }: Source) => directory.isUp(nodeId);
    const sources = others.flatMap((toReplica) => {
      const nodeId = node.nodeOf(partitionId, toReplica);
      return nodeId === undefined
        ? []
        : [{ nodeId, partitionId, fromReplica: replicaId, toReplica }];
    });
    const usable = sources.filter((source) => isUp(source) !== false);
    return usable.sort((left, right) => Number(isUp(right)) - Number(isUp(left)));
  }

  async #overwrite(
    range: OffsetRange,
    sources: readonly Source[],
    partition: RepairedPartition,
  ): Promise<void> {
    await this.#log.written();
    const segment = this.#segmentOf(range.firstOffset);
    if (segment.isSparse) return await this.#rewrite(range.firstOffset, sources, partition);
    for (let margin = 0; ; margin = margin === 0 ? FIRST_MARGIN : margin * 4) {
      const wide = {
        firstOffset: Math.max(segment.firstOffset, range.firstOffset - margin),
        endOffset: Math.min(segment.endOffset, range.endOffset + margin),
      };
      const isAll =
        wide.firstOffset === segment.firstOffset && wide.endOffset === segment.endOffset;
      const copied = await this.#copyAll(wide, sources);
      // Frames below this offset may be shorter in one of the two replicas.
      const { gapEnd, transactions } = partition.machine.state;
      if (wide.firstOffset < transactions.erasedEnd)
        return await this.#rewrite(range.firstOffset, sources, partition);
      const mayRewrite = gapEnd > 0 && usableCount(copied, gapEnd) === copied.frames.length;
      if (await isRepaired(this.#log.repair(copied), isAll && !mayRewrite)) return;
      if (mayRewrite) return await this.#rewrite(range.firstOffset, sources, partition);
    }
  }

  #rewrite(
    offset: number,
    sources: readonly Source[],
    { machine, raft }: RepairedPartition,
  ): Promise<void> {
    const { state } = machine;
    const { erasedEnd, forgottenEnd } = state.transactions;
    // The peer may still have aborted records that are erased here, so their ranges must not change meanwhile.
    const isSameErasure = () =>
      state.transactions.erasedEnd === erasedEnd &&
      state.transactions.forgottenEnd === forgottenEnd;
    return this.#log.repairSegment(toOffset(offset), {
      // A snapshot that is being sent may begin before a later trim.
      neededFrom: raft.sentSnapshots.isIdle ? machine.state.startOffset : 0,
      isRemoved: (at) => state.transactions.isErased(at),
      mayReplace: () => machine.mayReplaceFiles && isSameErasure(),
      copy: (firstOffset, endOffset) =>
        this.#copySome({ firstOffset, endOffset }, sources, machine.state.gapEnd),
    });
  }

  /** Each source continues where the records of the previous one were damaged. @throws as {@link #copySome} */
  async #copyAll(
    { firstOffset, endOffset }: OffsetRange,
    sources: readonly Source[],
  ): Promise<StoredFrames> {
    const frames: Uint8Array[] = [];
    let bytes = 0;
    while (firstOffset + frames.length < endOffset) {
      for await (const piece of this.#copySome(
        { firstOffset: firstOffset + frames.length, endOffset },
        sources,
      )) {
        for (const frame of piece.frames) bytes += frame.length;
        if (bytes > RANGE_BYTES_MAX) throw tooWide(firstOffset, endOffset);
        frames.push(...piece.frames);
      }
    }
    return { firstOffset, frames };
  }

  /**
   * The frames that the first source with the beginning of the range has of it.
   * @param gapEnd a source that has removed a record from this offset on counts as not having it
   * @throws what the last source says when none has the first record
   */
  async *#copySome(
    range: OffsetRange,
    sources: readonly Source[],
    gapEnd = Number.POSITIVE_INFINITY,
  ): AsyncGenerator<StoredFrames, void, void> {
    const options = { timeoutMs: PEER_SILENCE_MS, signal: this.#abort.signal };
    let next = range.firstOffset;
    let failure: unknown = tooShort(next);
    for (const { nodeId, ...request } of sources) {
      try {
        for await (const piece of expandFrames(
          this.#context.peers.copyRange(nodeId, { ...request, ...range }, options),
        )) {
          if (piece.firstOffset !== next) break;
          const frames = piece.frames.slice(
            0,
            Math.min(usableCount(piece, gapEnd), range.endOffset - next),
          );
          if (frames.length === 0) break;
          yield { firstOffset: next, frames };
          next += frames.length;
        }
      } catch (error) {
        this.#abort.signal.throwIfAborted();
        failure = error;
      }
      if (next > range.firstOffset) return;
    }
    throw failure;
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

  #segmentOf(offset: number): OffsetRange & { readonly isSparse: boolean } {
    const found = this.#log
      .segments()
      .find(({ base, nextOffset }) => offset >= base && offset < nextOffset);
    if (found === undefined) throw tooShort(offset);
    return {
      firstOffset: found.base,
      endOffset: found.nextOffset,
      isSparse: found.generation !== undefined,
    };
  }
}

/** The frames before the first record that a peer has removed from `gapEnd` on. Conditions over keys may still need it. */
function usableCount({ firstOffset, frames }: StoredFrames, gapEnd: number): number {
  const missing = frames.findIndex((data, at) => firstOffset + at >= gapEnd && !hasRecord(data));
  return missing < 0 ? frames.length : missing;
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

function tooShort(offset: number): ProglogError {
  return new ProglogError(
    "OFFSET_OUT_OF_RANGE",
    `Cannot repair the records starting at offset ${offset}: some of them are not available`,
    { metadata: { offset } },
  );
}

function tooWide(firstOffset: number, endOffset: number): ProglogError {
  return new ProglogError(
    "STORE_CORRUPT",
    `Cannot repair offsets ${firstOffset} to ${endOffset - 1} in place: the range is larger than ${RANGE_BYTES_MAX} bytes`,
    { metadata: { offset: firstOffset } },
  );
}
