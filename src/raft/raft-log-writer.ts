import { hasReason, type ProglogError } from "../base/errors.ts";
import type { HardState, ReplicaJournal } from "../journal/types.ts";
import type { CoreReady, CoreSnapshot } from "./core.ts";
import { ENTRY_COMMAND, type LogEntry } from "./entries.ts";

/** The write of one Ready, from the call of the journal until the core is told. */
export interface LogWrite<B> {
  /** The core's number for it; 0: the core does not wait for it. */
  readonly job: number;
  readonly entries: readonly LogEntry<B>[];
  readonly snapshot: CoreSnapshot | undefined;
  readonly hardState: HardState;
  readonly mustSync: boolean;
  /** It is not refused while the disk is full. */
  isUrgent: boolean;
  /** "held": the disk has no room for it, or for an earlier one. "done": nothing is left to be written. */
  state: "writing" | "held" | "done";
}

/**
 * Passes a replica's writes to the journal in order, and reports in the same order which ones are done. If the
 * journal refuses one because the disk is full, that one is held, with all later ones: the core cannot take them
 * back.
 */
export class RaftLogWriter<B> {
  readonly #journal: Pick<ReplicaJournal, "appendRaft">;
  readonly #replicaId: number;
  readonly #isAlwaysSynced: boolean;
  readonly #onAnswer: (write: LogWrite<B>, error: ProglogError | undefined) => void;
  /** Writes of which the core has not been told yet. */
  #writes: LogWrite<B>[] = [];
  #isClosed = false;
  /** Writes wait for room on the disk. */
  isHeld = false;
  /** The last one that was passed to the journal. */
  hardState: HardState = { term: 0, vote: 0, commit: 0 };

  /**
   * @param isAlwaysSynced entries are synced even if the journal does not sync by itself
   * @param onAnswer called when a write is durable, or with an error. After DISK_FULL the write is held, and called
   *   again when it is retried
   */
  constructor(
    journal: Pick<ReplicaJournal, "appendRaft">,
    replicaId: number,
    isAlwaysSynced: boolean,
    onAnswer: (write: LogWrite<B>, error: ProglogError | undefined) => void,
  ) {
    this.#journal = journal;
    this.#replicaId = replicaId;
    this.#isAlwaysSynced = isAlwaysSynced;
    this.#onAnswer = onAnswer;
  }

  get isIdle(): boolean {
    return this.#writes.length === 0;
  }

  /** The first held write is urgent, so a {@link retry} can succeed while the disk is full. */
  get mayUseReserve(): boolean {
    return this.#writes.find(({ state }) => state === "held")?.isUrgent === true;
  }

  /** A snapshot that the core has accepted is not installed yet. */
  get hasSnapshot(): boolean {
    return this.#writes.some(({ snapshot }) => snapshot !== undefined);
  }

  /**
   * Begins one write, in this order: the snapshot's mark, the entries, term and vote.
   * @param entries those of the Ready, with their payloads
   * @param hardState after the Ready
   * @param makesRoom some entry is to be written also while the disk is full
   */
  add(
    ready: Pick<CoreReady, "appendJob" | "snapshot">,
    entries: readonly LogEntry<B>[],
    hardState: HardState,
    makesRoom: boolean,
  ): void {
    const { snapshot, appendJob: job } = ready;
    const { term, vote } = this.hardState;
    const isNewVote = hardState.term !== term || hardState.vote !== vote;
    const isWrite = entries.length > 0 || snapshot !== undefined || isNewVote;
    // A commit index alone need not be durable: the next write includes it.
    if (!isWrite && job === 0) return;
    // The membership must be known after a power cut, since its members are asked what was lost. The write of an
    // entry without a command records that a change is committed; see `Replica.secureConf`.
    const isChange = entries.some(({ kind }) => kind !== ENTRY_COMMAND);
    const write: LogWrite<B> = {
      job,
      entries,
      snapshot,
      hardState,
      mustSync: isNewVote || snapshot !== undefined || isChange || this.#isAlwaysSynced,
      isUrgent: makesRoom || entries.every(({ kind }) => kind !== ENTRY_COMMAND),
      state: isWrite ? "writing" : "done",
    };
    this.#writes.push(write);
    if (!isWrite) return;
    this.hardState = hardState;
    if (this.isHeld) write.state = "held";
    else this.#hand(write);
  }

  /** Takes the oldest one, if it is done. @returns its job */
  takeDone(): number | undefined {
    return this.#writes[0]?.state === "done" ? this.#writes.shift()?.job : undefined;
  }

  /** Passes held writes to the journal again. Not in the turn of a refusal: others may still be refused. */
  retry(): void {
    this.isHeld = false;
    for (const write of this.#writes) if (write.state === "held") this.#hand(write);
  }

  /** Later answers of the journal are ignored. */
  close(): void {
    this.#isClosed = true;
    this.#writes = [];
  }

  #hand(write: LogWrite<B>): void {
    write.state = "writing";
    const { snapshot, hardState, mustSync, isUrgent } = write;
    const entries = write.entries.map(({ index, term, kind, payload, crc }) => {
      return { index, term, kind, payload: payload === undefined ? [] : [payload], crc };
    });
    const replicaId = this.#replicaId;
    const request = { replicaId, entries, hardState, mustSync, isUrgent, snapshot };
    this.#journal.appendRaft(request, (error) => this.#answered(write, error));
  }

  #answered(write: LogWrite<B>, error: ProglogError | undefined): void {
    if (this.#isClosed) return;
    if (hasReason(error, "DISK_FULL")) {
      write.state = "held";
      this.isHeld = true;
    }
    this.#onAnswer(write, error);
  }
}
