import { endOf, PART_BYTES } from "../../archive/format/heads.ts";
import type { PartitionArchive } from "../../archive/format/partition-archive.ts";
import type { PartitionSource } from "../../archive/format/partition-source.ts";
import { beginRenewal, findFault, type Renewal, Upload } from "../../archive/upload.ts";
import type { Damage } from "../../archive/verifying/verify.ts";
import { elementAt, hasReason } from "../../base/errors.ts";
import type { CapturedPartition } from "../../storage/record-block.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { ArchiveSession } from "./archive-session.ts";
import { capturePartition, readBlock } from "./backups.ts";
import type { NextTurn, UploadTurns } from "./upload-turns.ts";

/** Attempts while other writers change the archive at the same time. After that the next round continues. */
const ATTEMPTS_MAX = 3;

/** What one round uploads to repair a topic, while its new records wait. */
const REPAIR_BYTES_MAX = 4 * PART_BYTES;

/** The archive has the records below this offset. While all records are uploaded again, only the new ones count. */
export function archivedEndOf({ head, postponed }: PartitionArchive): number {
  // Damaged parts are waiting for their repair, which needs the records.
  if (postponed.size > 0) return 0;
  const endOffset = head?.state?.nextOffset ?? 0;
  return head?.renewal === undefined ? endOffset : Math.min(endOffset, endOf(head.renewal) ?? 0);
}

/** The uploads of one topic, for one term in which this node leads it. */
export class LedArchive {
  readonly open: LocalReplica;
  /** This node's archive has the records below this offset; undefined: not known yet. */
  endOffset: number | undefined;
  /** Since when something may wait for the archive. */
  savedMs: number;
  /** When the archive was last seen to have everything. An idle topic was saved much earlier. */
  completeMs = Number.NEGATIVE_INFINITY;
  /** When the last upload ended; undefined if none has since the archive was in doubt. */
  uploadedMs: number | undefined;
  /** The next round uploads even if the topic has not changed. */
  isDue = false;
  /** All records, read again in the background. The next upload replaces the archived ones with them. */
  renewal: Renewal | "reading" | undefined;
  tidiedMs: number;
  /** Nothing was uploaded since a clean-up that left nothing to expire. */
  isTidy = false;
  /** An upload has met damage. The verifier finds out what is left of it. */
  isSuspect = false;
  /** What the next comparison with the topic repairs. */
  #damage: readonly Damage[] = [];
  readonly #session: ArchiveSession;
  readonly #turns: UploadTurns;
  readonly #onEnd: () => void;
  readonly #term: number;
  #archive: PartitionArchive | undefined;
  /** The next upload opens the archive again, and compares it with the topic. */
  #isStale = false;
  /** Counts the calls of {@link distrust}. An upload that began before one proves nothing. */
  #doubts = 0;
  /** Entry of the last change that is in the archive; -1: not known yet. */
  #savedIndex = -1;
  /** A growth changes the head of a partition without an entry in its log. */
  #savedGenerationCount: number | undefined;
  #saving: Promise<boolean> | undefined;
  /** When the upload in progress began, or last completed a part. */
  #activeMs = 0;
  /** The offset from whose append time {@link savedMs} was taken. */
  #datedOffset = -1;

  /** @param onEnd is called when {@link endOffset} has been set */
  constructor(
    session: ArchiveSession,
    turns: UploadTurns,
    replica: LocalReplica,
    onEnd: () => void,
  ) {
    this.#session = session;
    this.#turns = turns;
    this.#onEnd = onEnd;
    this.open = replica;
    this.#term = replica.raft.hardState.term;
    this.tidiedMs = session.node.clock.monotonicMs();
    this.savedMs = session.failingMs ?? this.tidiedMs;
  }

  /** False once this node has lost the leadership, even if it has it again: another leader may have written meanwhile. */
  get isLed(): boolean {
    const { isStopped, raft } = this.open.checkpointer;
    return !isStopped && raft.isLeaderReady && raft.hardState.term === this.#term;
  }

  /** True if the topic may have changed since its last upload. */
  get isChanged(): boolean {
    const { entry, machine } = this.open;
    return (
      machine.changedIndex > this.#savedIndex ||
      entry.generations?.length !== this.#savedGenerationCount
    );
  }

  /** True if this leader has completed an upload, and the topic has changed since. */
  get isKnownChanged(): boolean {
    return this.#savedIndex >= 0 && this.isChanged;
  }

  /** Since when the upload in progress has not completed a part; undefined: there is none. */
  get activeMs(): number | undefined {
    return this.#saving && this.#activeMs;
  }

  /** As the last upload has left it. */
  get archive(): PartitionArchive | undefined {
    return this.#archive;
  }

  /** Has the next upload compare the archive with the topic, because objects may have been deleted. */
  reopen(): void {
    this.#isStale = true;
  }

  /** The archive lacks something. Nothing counts as archived until the next round has compared and uploaded the topic. */
  distrust(): void {
    this.#doubts += 1;
    this.uploadedMs = undefined;
    this.#isStale = true;
    if (!this.isChanged) this.savedMs = this.#session.node.clock.monotonicMs();
    this.#savedIndex = -1;
    if (typeof this.renewal === "object") this.renewal = undefined;
    this.#setEnd(0);
  }

  /** Starts an upload, or joins the one in progress. @returns false if it has failed */
  save(): Promise<boolean> {
    if (this.#saving !== undefined) return this.#saving;
    this.#activeMs = this.#session.node.clock.monotonicMs();
    const upload = () =>
      this.#turns
        .run((nextTurn) => this.#upload(nextTurn))
        .catch((error) => {
          // Only the comparison with the topic gets past a damaged head of another writer.
          if (hasReason(error, "ARCHIVE_DAMAGED")) this.reopen();
          throw error;
        });
    this.#saving = this.#session.attempt("upload", this.open, upload).finally(() => {
      this.#saving = undefined;
    });
    return this.#saving;
  }

  /** Uploads everything that the topic has now. @returns false if it could not */
  async flush(): Promise<boolean> {
    const { changedIndex } = this.open.machine;
    const generationCount = this.open.entry.generations?.length ?? 0;
    const isSaved = () =>
      this.#savedIndex >= changedIndex && (this.#savedGenerationCount ?? 0) >= generationCount;
    // An upload in progress may have captured the topic earlier.
    if (!isSaved()) await this.#saving;
    if (!isSaved()) await this.save();
    return isSaved() && !this.#archive?.head?.state?.transactions?.heldCount;
  }

  /** Compares the archive with the topic now, repairs what it can, and writes a new head. */
  async repair(damage: readonly Damage[]): Promise<void> {
    await this.#saving;
    this.#damage = damage;
    this.#isStale = true;
    this.isDue = true;
    while (this.#isStale && this.isLed && (await this.save()))
      this.#session.signal.throwIfAborted();
  }

  /** Reads all records again, without writing a head. */
  readAll(): Promise<Renewal | undefined> {
    return this.#turns.run(async (nextTurn) => {
      const retentionMs = await this.#session.establishRetention();
      const archive = await this.#session.openArchive(this.open.entry.id);
      const captured = await this.#source.capture();
      const upload = this.#uploadOf(archive, captured, retentionMs, nextTurn);
      const records = await upload.readAll();
      this.#session.uploadedBytes += upload.uploadedBytes;
      return records;
    });
  }

  /** Takes {@link savedMs} from the append time of the first record that the archive lacks, if there is one. */
  async dateFrom(archivedOffset: number): Promise<void> {
    const { clock } = this.#session.node;
    const { state, reader } = this.open.machine;
    const { startOffset, stableOffset: endOffset } = state;
    const oldest = Math.max(archivedOffset, startOffset);
    if (oldest >= endOffset || oldest === this.#datedOffset) return;
    const limits = { recordsMax: 1, bytesMax: 1, endOffset };
    const { appendTimesUs, count } = await reader.readRun(oldest, limits);
    const ageMs = count === 0 ? 0 : (clock.wallUs() - elementAt(appendTimesUs, 0)) / 1_000;
    this.savedMs = clock.monotonicMs() - Math.max(0, ageMs);
    this.completeMs = Number.NEGATIVE_INFINITY;
    this.#datedOffset = oldest;
  }

  get #source(): PartitionSource {
    const { node, caller } = this.#session;
    return {
      capture: async () => {
        await this.open.raft.readIndex(caller);
        return await capturePartition(node, this.open);
      },
      read: (first, end) => readBlock(this.open.handle, this.open.machine, first, end),
    };
  }

  async #upload(nextTurn: NextTurn): Promise<void> {
    const { node, caller } = this.#session;
    const { raft, machine } = this.open;
    // It may have waited long for its turn.
    if (!this.isLed || caller.reason !== undefined) return;
    const doubts = this.#doubts;
    const retentionMs = await this.#session.establishRetention();
    const archive = await this.#openArchive(nextTurn);
    if (doubts === this.#doubts) this.#setEnd(archivedEndOf(archive));
    if (typeof this.renewal === "object") {
      const records = this.renewal;
      this.renewal = undefined;
      await beginRenewal(archive, records);
    }
    for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt += 1) {
      // After the head was read: what another leader has saved is not older than this.
      await raft.readIndex(caller);
      // Both in one turn of the event loop: what comes later is for the next round.
      const { changedIndex } = machine;
      const savedMs = node.clock.monotonicMs();
      const captured = await capturePartition(node, this.open);
      const upload = this.#uploadOf(archive, captured, retentionMs, nextTurn);
      const isDone = await upload.run().finally(() => {
        this.#session.uploadedBytes += upload.uploadedBytes;
      });
      this.#logDamage(archive);
      if (doubts !== this.#doubts) return;
      this.uploadedMs = node.clock.monotonicMs();
      this.#setEnd(archivedEndOf(archive));
      if (!isDone) continue;
      this.#savedIndex = changedIndex;
      this.#savedGenerationCount = captured.generations?.length;
      // The archive's lag counts from the oldest record that an open transaction holds back.
      const heldUs = captured.timeUs - (captured.transactions?.heldSinceUs ?? captured.timeUs);
      this.savedMs = savedMs - heldUs / 1_000;
      this.isTidy = false;
      this.isDue = typeof this.renewal === "object" || archive.postponed.size > 0;
      return;
    }
  }

  async #openArchive(nextTurn: NextTurn): Promise<PartitionArchive> {
    if (this.#isStale) this.#archive = undefined;
    this.#isStale = false;
    if (this.#archive !== undefined) return this.#archive;
    const { entry } = this.open;
    const archive = await this.#session.openArchive(entry.id);
    if (this.#savedIndex < 0) await this.dateFrom(archivedEndOf(archive));
    // The comparison reads the last part.
    await nextTurn((archive.head?.renewal ?? archive.head)?.parts.at(-1)?.bytes ?? 0);
    const beforePart = async (bytes: number) => {
      await nextTurn(bytes);
      this.#activeMs = this.#session.node.clock.monotonicMs();
    };
    const [damage, limits] = [this.#damage, { bytesMax: REPAIR_BYTES_MAX, beforePart }];
    archive.damage = await findFault(archive, this.#source, damage, limits);
    this.#session.uploadedBytes += archive.repairedBytes;
    if (this.#damage === damage)
      this.#damage = damage.filter(({ key }) => archive.postponed.has(key));
    this.#isStale ||= archive.postponed.size > 0;
    this.#logDamage(archive);
    this.#archive = archive;
    return archive;
  }

  #logDamage(archive: PartitionArchive): void {
    if (archive.damage === undefined) return;
    this.#session.node.logger.error(
      "The archive is damaged or does not match the topic; uploading the affected records again",
      { topic: this.open.entry.name, why: archive.damage },
    );
    archive.damage = undefined;
    this.isSuspect = true;
  }

  /** An upload that takes a turn for each of its parts. */
  #uploadOf(
    archive: PartitionArchive,
    captured: CapturedPartition,
    retentionMs: number,
    nextTurn: NextTurn,
  ): Upload {
    const { node, signal } = this.#session;
    const { machine } = this.open;
    const source = this.#source;
    const bytesFrom = (offset: number) =>
      machine.bytesFrom(Math.max(offset, machine.state.startOffset));
    let hasTurn = false;
    const read: PartitionSource["read"] = async (first, end) => {
      if (!hasTurn) await nextTurn(bytesFrom(first) - bytesFrom(end));
      hasTurn = true;
      signal.throwIfAborted();
      return await source.read(first, end);
    };
    return new Upload(
      archive,
      captured,
      { ...source, read, beforeMerge: nextTurn },
      retentionMs,
      () => {
        hasTurn = false;
        this.#activeMs = node.clock.monotonicMs();
      },
    );
  }

  #setEnd(endOffset: number): void {
    this.endOffset = endOffset;
    this.#onEnd();
  }
}
