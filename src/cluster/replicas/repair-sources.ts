import { hasReason, ProglogError } from "../../base/errors.ts";
import { LEVELS } from "../../base/features.ts";
import { withDeadline } from "../../base/wait.ts";
import type { Replica } from "../../raft/replica.ts";
import { hasRecord } from "../../storage/frame.ts";
import type { StoredFrames } from "../../storage/frame-run.ts";
import type { LogQuarantine } from "../../storage/log-quarantine.ts";
import { endOfFrames, expandBatches, expandRuns, hasRuns } from "../../storage/peer-frames.ts";
import { decodeProgress } from "../../topics/erasure/sent-progress.ts";
import type { PartitionState } from "../../topics/state/partition-state.ts";
import { prunedCountOf } from "../../topics/state/splits.ts";
import type { NodeContext } from "../context.ts";
import { callReplicas } from "../peers/replica-calls.ts";

export interface OffsetRange {
  readonly firstOffset: number;
  readonly endOffset: number;
}

/** The replica that is repaired. */
export interface RepairedPartition {
  readonly partitionId: number;
  readonly replicaId: number;
  readonly raft: Pick<
    Replica<unknown, unknown>,
    | "conf"
    | "isRecovering"
    | "leaderReplicaId"
    | "readIndex"
    | "role"
    | "sentSnapshots"
    | "transferLeadership"
  >;
  readonly machine: { readonly state: PartitionState; readonly mayReplaceFiles: boolean };
}

/** A peer that is silent for this long is given up. */
const PEER_SILENCE_MS = 5_000;

/** A replica that makes no progress for this long under a leader is waiting for a copy, so no journal supplies the records. */
const STALLED_MS = 15_000;

/** A peer's response that it has no record from the requested offset up to `endOffset`. */
interface Absence {
  readonly endOffset: number;
  /** The peer's frames, if its readers skip these offsets. */
  readonly removed?: StoredFrames["frames"];
}

/** Sees each piece as a peer has sent it. */
type OnPiece = (piece: StoredFrames) => void;

interface SourcesOptions {
  readonly topic: string;
  readonly partitionOf: () => RepairedPartition;
  readonly quarantine: LogQuarantine;
  readonly signal: AbortSignal;
}

/** Gets the frames for a repair from the other replicas, and decides when none of them has a record (ADR 66). */
export class RepairSources {
  readonly #context: NodeContext;
  readonly #topic: string;
  readonly #partitionOf: () => RepairedPartition;
  readonly #quarantine: LogQuarantine;
  readonly #signal: AbortSignal;
  /** The replicas that ended before a requested offset, and since when they have ended there. */
  readonly #behind = new Map<number, { readonly nextOffset: number; readonly sinceMs: number }>();

  constructor(context: NodeContext, { topic, partitionOf, quarantine, signal }: SourcesOptions) {
    this.#topic = topic;
    this.#context = context;
    this.#partitionOf = partitionOf;
    this.#quarantine = quarantine;
    this.#signal = signal;
  }

  get #others(): number[] {
    const { raft, replicaId } = this.#partitionOf();
    const { voters, votersOutgoing, learners } = raft.conf;
    const all = new Set([...voters, ...votersOutgoing, ...learners]);
    return [...all].filter((id) => id !== replicaId);
  }

  /** The other replicas that are not known to be down, or to differ from this one. Those that are known to be up come first. */
  get reachable(): Source[] {
    const { raft, directory, listener } = this.#context;
    const { partitionId } = this.#partitionOf();
    const isUp = ({ nodeId }: Source) => directory.isUp(nodeId);
    return this.#others
      .filter((replicaId) => !listener.differsFrom(partitionId, replicaId))
      .flatMap((replicaId) => {
        const nodeId = raft.nodeOf(partitionId, replicaId);
        return nodeId === undefined ? [] : [{ nodeId, replicaId }];
      })
      .filter((source) => isUp(source) !== false)
      .sort((left, right) => Number(isUp(right) === true) - Number(isUp(left) === true));
  }

  /**
   * Yields the frames of the beginning of `wanted`, at least one, with batches expanded. A record that the topic has not
   * removed is returned as removed only if every other replica has responded that it lacks the record.
   *
   * @throws the error of a replica that may have the first record
   */
  async *copy(wanted: OffsetRange, onPiece?: OnPiece): AsyncGenerator<StoredFrames, void, void> {
    const { gapEnd } = this.#partitionOf().machine.state;
    // Where the topic has removed records, a run can have billions of offsets, so it must stay one frame.
    const keepsRuns = wanted.firstOffset < gapEnd;
    const range = keepsRuns ? { ...wanted, endOffset: Math.min(wanted.endOffset, gapEnd) } : wanted;
    const absences = new Map<number, Absence | undefined>();
    let next = range.firstOffset;
    let failure: unknown = notAvailable(next);
    for (const source of this.reachable) {
      try {
        const pieces = this.#read(source, range, onPiece);
        for await (const piece of keepsRuns ? pieces : expandRuns(pieces)) {
          if (piece.firstOffset !== next) break;
          await this.#catchUpWithErasure(source, piece);
          if (hasRuns(piece)) {
            yield piece;
            next = endOfFrames(piece);
            continue;
          }
          const sent = piece.frames.slice(0, range.endOffset - next);
          const frames = leading(sent, (data, at) => next + at < gapEnd || hasRecord(data));
          if (frames.length === 0) {
            absences.set(source.replicaId, absenceInFrames(next, sent));
            break;
          }
          yield { firstOffset: next, frames };
          next += frames.length;
        }
      } catch (error) {
        this.#context.errors.reportBug(error, "attempt");
        this.#signal.throwIfAborted();
        const absence = this.#absenceInError(source, range, error);
        absences.set(source.replicaId, absence);
        if (absence === undefined) failure = error;
      }
      if (next > range.firstOffset) return;
    }
    const responses = this.#others.map((replicaId) => absences.get(replicaId));
    // Until the journal is applied, the list of replicas may be incomplete.
    if (this.#partitionOf().raft.isRecovering) throw failure;
    if (!responses.every((absence) => absence !== undefined)) throw failure;
    if (responses.some(({ removed }) => removed !== undefined)) await this.#catchUp(next);
    const lost = await this.#lostFrames(range, responses);
    const fields = { topic: this.#topic, firstOffset: next, endOffset: next + lost.frames.length };
    this.#context.logger.warn("No other replica has these quarantined records", fields);
    yield lost;
  }

  /** Whether a replica that responds has any record of `range`. */
  async hasRecordIn(range: OffsetRange): Promise<boolean> {
    for (const source of this.reachable) {
      try {
        for await (const { frames } of this.#read(source, range))
          if (frames.some(hasRecord)) return true;
      } catch (error) {
        this.#context.errors.reportBug(error, "attempt");
        this.#signal.throwIfAborted();
      }
    }
    return false;
  }

  /** A peer refuses a range that it has only in part, so that part is then requested. */
  async *#read(
    source: Source,
    range: OffsetRange,
    onPiece?: OnPiece,
  ): AsyncGenerator<StoredFrames, void, void> {
    const { partitionId, replicaId: fromReplica } = this.#partitionOf();
    const request = { partitionId, fromReplica, toReplica: source.replicaId, ...range };
    const options = { timeoutMs: PEER_SILENCE_MS, signal: this.#signal };
    try {
      for await (const piece of this.#context.peers.copyRange(source.nodeId, request, options)) {
        await this.#catchUpWithSplit(piece);
        onPiece?.(piece);
        yield* expandBatches([piece]);
      }
    } catch (error) {
      const endOffset = nextOffsetIn(error);
      if (!(endOffset > range.firstOffset && endOffset < range.endOffset)) throw error;
      yield* this.#read(source, { ...range, endOffset }, onPiece);
    }
  }

  /**
   * A peer may lack a record because it has applied a later compaction. Conditions in the entries before that still need the
   * record here, so those entries are applied first.
   */
  #catchUp(offset: number): Promise<void> {
    const deadline = { timeoutMs: PEER_SILENCE_MS, late: () => notAvailable(offset) };
    const { raft } = this.#partitionOf();
    return withDeadline(this.#context.clock, deadline, (caller) => raft.readIndex(caller));
  }

  /** A peer may have removed the foreign records of a split that is not applied here. This replica's children would inherit the gaps. */
  async #catchUpWithSplit({ firstOffset, progress }: StoredFrames): Promise<void> {
    const { state } = this.#partitionOf().machine;
    const sentCount = decodeProgress(progress)?.prunedCount ?? 0;
    const isBehind = () => prunedCountOf(state.lineage) < sentCount;
    if (isBehind()) await this.#catchUp(firstOffset);
    if (isBehind()) throw notAvailable(firstOffset);
  }

  /** Deleted keys are erased within the conflict window too. A gap there may be due to an entry that is not applied here. */
  async #catchUpWithErasure({ nodeId, replicaId }: Source, piece: StoredFrames): Promise<void> {
    const { machine, partitionId } = this.#partitionOf();
    const { keyErasure, conflictWindowStart } = machine.state;
    const end = Math.min(endOfFrames(piece), keyErasure.recordsEnd);
    if (end <= conflictWindowStart || piece.frames.every(hasRecord)) return;
    const peer = { nodeId, signal: this.#signal };
    const theirs = await callReplicas(this.#context.peers, peer, "keyErasure", partitionId);
    let isBehind = theirs === undefined || theirs > machine.state.nextOffset;
    if (!isBehind && this.#context.hasLevel(LEVELS.removedTombstones)) {
      const replica = { partitionId, replicaId };
      const report = await callReplicas(this.#context.peers, peer, "tombstones", replica);
      isBehind = (report?.removedMark ?? Infinity) > machine.state.tombstoneRemoval.removed.mark;
    }
    if (isBehind) await this.#catchUp(piece.firstOffset);
  }

  #absenceInError({ replicaId }: Source, range: OffsetRange, error: unknown): Absence | undefined {
    if (hasReason(error, "STORE_CORRUPT")) {
      // Corruption that nobody has quarantined may be a temporary failure of the disk.
      const endOffset = Number(error.metadata["quarantinedEnd"]);
      return endOffset > range.firstOffset ? { endOffset } : undefined;
    }
    const nextOffset = nextOffsetIn(error);
    const hasLeader = this.#partitionOf().raft.leaderReplicaId !== undefined;
    if (!(hasLeader && nextOffset <= range.firstOffset)) {
      this.#behind.delete(replicaId);
      return undefined;
    }
    const nowMs = this.#context.clock.monotonicMs();
    const known = this.#behind.get(replicaId);
    const sinceMs = known?.nextOffset === nextOffset ? known.sinceMs : nowMs;
    this.#behind.set(replicaId, { nextOffset, sinceMs });
    return nowMs - sinceMs >= STALLED_MS ? { endOffset: range.endOffset } : undefined;
  }

  /** Only records that an operator has quarantined are given up. */
  async #lostFrames(range: OffsetRange, absences: readonly Absence[]): Promise<StoredFrames> {
    const { firstOffset: first } = range;
    const end = Math.min(range.endOffset, ...absences.map(({ endOffset }) => endOffset));
    const own = this.#quarantine.rangeAt(first);
    if (own !== undefined)
      return await this.#quarantine.placeholders({ first, end: Math.min(end, own.end) });
    const removed = absences.find((absence) => absence.removed !== undefined)?.removed;
    if (removed === undefined) throw notAvailable(first);
    return { firstOffset: first, frames: removed.slice(0, end - first) };
  }
}

interface Source {
  readonly nodeId: string;
  readonly replicaId: number;
}

function absenceInFrames(firstOffset: number, frames: StoredFrames["frames"]): Absence | undefined {
  const removed = leading(frames, (data) => !hasRecord(data));
  return removed.length === 0 ? undefined : { endOffset: firstOffset + removed.length, removed };
}

/** The end of the peer's replica if it has refused a range; otherwise NaN. */
function nextOffsetIn(error: unknown): number {
  return Number(hasReason(error, "OFFSET_OUT_OF_RANGE") ? error.metadata["nextOffset"] : undefined);
}

function leading<T>(items: readonly T[], matches: (item: T, at: number) => boolean): readonly T[] {
  const end = items.findIndex((item, at) => !matches(item, at));
  return end < 0 ? items : items.slice(0, end);
}

export function notAvailable(offset: number): ProglogError {
  return new ProglogError(
    "OFFSET_OUT_OF_RANGE",
    `Cannot repair the records starting at offset ${offset}: some of them are not available`,
    { metadata: { offset } },
  );
}
