import type { Abortable } from "../base/abortable.ts";
import type { Span } from "../base/environment.ts";
import type { ProglogError } from "../base/errors.ts";
import type { ErasedOffsets } from "../storage/erased-file.ts";
import type { StoredFrames } from "../storage/frame-run.ts";
import type { LogExtent } from "../storage/log-types.ts";
import type { ConfState, CoreMessage } from "./core.ts";
import type { AllocatePayload, PayloadSource } from "./payloads.ts";

/** A message from one replica of a partition to another, with the data that is sent beside it. */
export interface RaftEnvelope {
  readonly partitionId: number;
  readonly fromReplica: number;
  readonly toReplica: number;
  readonly message: CoreMessage;
  /**
   * For append messages: the payloads of the entries, in order, one each (empty for entries that have none). For
   * snapshots: the state in pieces, if it is too large for the message.
   */
  readonly payloads?: readonly Uint8Array[] | undefined;
  /**
   * One for each payload. A payload with a pooled buffer is valid only until `send` or `receive` returns, unless the
   * callee retains or detaches that buffer. Other payloads, and the message, stay valid.
   */
  readonly sources?: readonly PayloadSource[] | undefined;
  /**
   * Only for heartbeats: the leader quiesces after this one, since no replica is behind and there is no work. A
   * receiver that has applied everything quiesces too, and expects no more heartbeats.
   */
  readonly isQuiesce?: boolean;
  /** In an append message, the spans to which its entries belong, in the format of W3C Trace Context. */
  readonly traceparents?: readonly string[] | undefined;
}

/**
 * Sends messages to other nodes. They may be lost, repeated and reordered. Implemented by `rpc/peer/` with streams
 * over the one port, and in tests by a simulated network.
 */
export interface RaftTransport {
  /**
   * Sends the message, or drops it when the node cannot be reached or too much waits for it. Never throws, never
   * waits.
   * @returns false when it was dropped
   */
  send(nodeId: string, envelope: RaftEnvelope): boolean;
  /**
   * Undefined when there is room for another large message, or no connection. Otherwise it resolves when one of the
   * two is true. Optional for a transport without limits.
   */
  whenRoom?(nodeId: string): Promise<void> | undefined;
}

export interface RaftReceiver {
  /** Must not throw. @returns false when this node does not have the replica */
  receive(fromNode: string, envelope: RaftEnvelope): boolean;
  /**
   * A connection to the node broke or could not be made, or nothing was received from it for some seconds although it
   * should have sent something. Quiesced partitions rely on this: nothing else tells them that their leader is gone.
   */
  unreachable(nodeId: string): void;
}

/** How a command is proposed: see `Replica.propose`. */
export interface ProposeOptions {
  /** About how many bytes of memory the entry takes until it is applied. */
  readonly bytes: number;
  /**
   * When it gives up, a proposal that still waits for memory or for its entry is withdrawn. Any other one may still
   * be applied.
   */
  readonly caller?: Abortable | undefined;
  /**
   * True for commands that make room (trims). They are proposed even if the topic's log has no room, and do not wait
   * for memory.
   */
  readonly makesRoom?: boolean;
  /**
   * Set for commands that let jobs run, so that retention can follow. They may use the disk's headroom (ADR 101). It is the
   * size of the records that the command stores.
   */
  readonly headroomBytes?: number | undefined;
  /** The step of a trace that it is done for. */
  readonly span?: Span | undefined;
}

/** What a partition replicates, on this node. Deterministic: it sees only its state and the command. */
export interface StateMachine<O, C> {
  /**
   * Encodes an entry's payload: one command, or several for each of which {@link canShare} is true. `clockUs` is the
   * leader's clock.
   *
   * @param allocate may be called once, for the payload's memory. That memory is reused after the entry has been applied,
   *   so the machine keeps a view of such a payload only if it retains its buffer
   */
  encode(commands: readonly C[], clockUs: number, allocate?: AllocatePayload): Uint8Array;
  /**
   * True if the machine keeps no view of this received payload without retaining its buffer, which may then be reused.
   * The payload may be malformed. Absent: the machine may keep views of all.
   */
  keepsNoView?(payload: Uint8Array): boolean;
  /** Whether a received entry may be needed to free disk space: see {@link ProposeOptions.makesRoom}. It may be malformed. */
  makesRoom?(payload: Uint8Array): boolean;
  /** Returns FEATURE_LEVEL_LOW if another replica might not understand the command. It is asked for every proposal. */
  levelRefusal(command: C): ProglogError | undefined;
  /** True for a command that may share an entry with others. */
  canShare(command: C): boolean;
  /**
   * Applies the entry of that index, synchronously.
   *
   * @throws MalformedBytesError when it is no command: nothing has changed, and all replicas skip it.
   *   NewerFormatError when a newer program may have written it. After any other error the replica cannot continue
   * @returns the outcome of each of its commands
   */
  apply(payload: Uint8Array, index: number, term: number, source?: PayloadSource): readonly O[];
  /**
   * False while too much waits to be written to files; then call {@link whenCanApply}. Not checked for commands that
   * were proposed here: the flow control limits those. Checked for entries without a command, too: after a copy that was
   * given up no checkpoint is possible before the next entry.
   */
  canApply(): boolean;
  whenCanApply(): Promise<void>;
  /** False while files must be read or cut back before the entry can be applied; then call {@link whenReadyFor}. */
  isReadyFor(payload: Uint8Array): boolean;
  /** @throws STORE_CORRUPT when a record is damaged and no other replica has it: this replica cannot continue */
  whenReadyFor(payload: Uint8Array): Promise<void>;
  /** Resolves when everything that was applied so far is written to the machine's files. It is not synced then. */
  written(): Promise<void>;

  /** As {@link written}, except for what waits in a buffer that has a memory limit of its own. */
  buffered?(): Promise<void>;
  /** Whether {@link holdWrites} keeps all effects of the command, and of those that may share its entry, out of the files. */
  canApplyEarly?(command: C): boolean;
  /**
   * Called before a leader applies a committed entry that its journal lacks. Nothing of it may reach the machine's files
   * until {@link releaseWrites}. Absent: entries are applied only when the journal has them.
   */
  holdWrites?(index: number): void;
  /** The journal has all entries up to `index`. */
  releaseWrites?(index: number): void;
  /** True while the disk has no room for the files: new commands are refused. */
  readonly isDiskFull: boolean;
  /** The state without the files: the data of a snapshot. */
  readonly state: { encode(): Uint8Array };
  /** A snapshot was sent to another replica. */
  snapshotSent?(index: number): void;
  /**
   * An entry in a snapshot's state that a replica must apply itself if its log has it, because the state lacks some of its effects.
   * A majority has had every committed entry in its logs, so a majority gets those effects.
   */
  requiredEntryIn?(data: Uint8Array): { readonly index: number; readonly term: number } | undefined;
}

/** A snapshot that a leader offers: everything up to `index`, without records. */
export interface OfferedSnapshot {
  readonly index: number;
  readonly term: number;
  /** Membership at `index`. */
  readonly conf: ConfState;
  /** The sender's {@link StateMachine.state}. */
  readonly data: Uint8Array;
  /** The node that has the records that are missing here. */
  readonly fromNode: string;
  readonly fromReplica: number;
  /** Call it between two pieces of the copy. It may abort the installation, so that another replica gets its turn. */
  onProgress(): void;
}

/**
 * Installs a leader's snapshot on disk, one at a time. Nothing is applied from {@link prepare} until {@link adopt} or
 * {@link abandon}. If the replica stops in between, neither is called: the journal may still get the snapshot's mark,
 * so the prepared files are left for the next start.
 */
export interface SnapshotStore {
  /** True if its snapshots come without records, and therefore wait for no copy. */
  readonly isSelfContained?: boolean;
  /**
   * Copies and syncs the missing records. Readers do not see them. Rejects when that fails, or when `signal` is
   * aborted: the state has not changed then.
   */
  prepare(offered: OfferedSnapshot, signal: AbortSignal): Promise<void>;
  /**
   * Called when the journal has the snapshot's mark: the next start begins with the snapshot. Rejects only when the
   * node cannot continue.
   */
  commit(): Promise<void>;
  /** The machine takes over the committed state, synchronously. */
  adopt(): void;
  /** The snapshot will not be committed. Must not reject. */
  abandon(): Promise<void>;
}

/**
 * The content of a checkpoint: a machine's state after the last applied entry, and the extent of its files at that
 * time.
 */
export interface Captured {
  readonly startOffset: number;
  readonly nextOffset: number;
  readonly extent: LogExtent;
  readonly state: Uint8Array;
  /** True while the files have a part of the topic that would pass for all of it without this state. */
  readonly isPart?: boolean;
  /** True if the state has, or has had, outcomes of transactions. The files do not show those. */
  readonly usesTransactions?: boolean;
  /** Set if the state has erased deleted keys. The files do not show how far. */
  readonly erased?: ErasedOffsets;
  /** True if the partition has been split, or has come from a split. The files do not show which records are foreign. */
  readonly hasSplit?: boolean;
  /** Set if the last entry is a split into `count` partitions, and the machine waits for the seed of its children. */
  readonly seed?:
    | { readonly count: number; readonly isResumed: boolean; onSaved(): void }
    | undefined;
}

/** An earlier capture that includes later trims. */
export interface TrimmedCapture {
  readonly captured: Captured;
  /** When that is the checkpoint, files with lower offsets only can be deleted. */
  readonly freeBefore: number;
}

/** Copies missing records from the replica that offers a snapshot. */
export interface CopySource {
  readonly snapshotIndex: number;
  /** Frames of the offsets in [firstOffset, endOffset), in order. */
  copy(firstOffset: number, endOffset: number): AsyncIterable<StoredFrames>;
  /**
   * @param makesRoom the snapshot lets the replica delete files
   * @throws DISK_FULL if the disk cannot spare the space for so many more bytes
   */
  checkSpace?(bytes: number, makesRoom: boolean): Promise<void>;
  /** Whether it is time to {@link save} the progress. */
  isSaveDue(): boolean;
  /**
   * Notes on disk that so much is copied, verified and synced: the next attempt continues there, also after a
   * restart.
   */
  save(extent: LogExtent): Promise<void>;
  /** Aborted when the snapshot is not wanted any more. */
  readonly signal: AbortSignal;
}

/** What a snapshot lacks of a replica's state. */
export interface Loss {
  /** For people. */
  readonly what: string;
  /** The snapshot has another record here. Only a majority can tell which of the two is right. */
  readonly differentOffset?: number;
}

/** A state machine with files and checkpoints: a topic's, or the catalogue. */
export interface DurableStateMachine<O, C> extends StateMachine<O, C> {
  /** False while the files are ahead of the state, because a copy from a peer is unfinished. */
  readonly canCapture: boolean;
  /** True when its files have changed without an entry, so that a checkpoint is worth while. Absent: they never do. */
  readonly hasNewFiles?: boolean;
  /** Defined while it waits for a checkpoint with {@link Captured.seed}. It rejects when the machine is closed. */
  readonly whenSeeded?: Promise<void> | undefined;
  /** See {@link Captured.usesTransactions}. */
  readonly usesTransactions?: boolean;
  /**
   * Called before {@link capture}: moves the last records out of files of which nearly everything was trimmed, so
   * that these can be deleted. They must stay until the next capture is durable.
   */
  splitTrimmed(): Promise<void>;
  /** Synchronous, so that all of it is of one moment. The files have that content after {@link sync}. */
  capture(): Captured;
  /**
   * Adds to `last` the trims that were applied after it. Applying the entries after `last` again gives the same
   * state. Undefined when no file could be deleted.
   */
  captureTrim(last: Captured): TrimmedCapture | undefined;
  /** Resolves when everything that was captured before survives a power cut. */
  sync(): Promise<void>;
  /** Deletes files that have only records below `offset`: a durable checkpoint does not need them. */
  freeBefore(offset: number): Promise<void>;
  /**
   * Checks that `state`, which is that of a later entry, continues the present one. Raft cannot tell from a snapshot.
   * @param frames reads the sender's records as they are now
   * @returns undefined if nothing was found
   */
  lostIn(state: Uint8Array, frames: CopySource["copy"]): Promise<Loss | undefined>;
  /**
   * Copies and syncs the records that belong to `state`, whose entries were not applied here. Readers do not see
   * them, and the present state stays as it is. Copied records are kept for the next attempt, as long as no entry is
   * applied.
   *
   * @returns the content of its checkpoint
   */
  prepare(state: Uint8Array, source: CopySource): Promise<Captured>;
  /** The prepared state replaces the present one. */
  adopt(captured: Captured): void;
  /** Closes the files. With `discard`, what is not written yet is dropped: the journal has it, or it is not needed. */
  close(options?: { readonly discard?: boolean }): Promise<void>;
}
