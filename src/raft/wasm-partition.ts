import { assert } from "../base/errors.ts";
import {
  CORE_ENTRY_BYTES_MAX,
  CORE_MEMBERS_MAX,
  CORE_MESSAGE_BYTES_MAX,
  CORE_MESSAGE_ENTRIES_MAX,
  CORE_READ_CONTEXT_BYTES_MAX,
  type ConfChange,
  type ConfState,
  type CoreMessage,
  type CorePartition,
  CorePartitionFailedError,
  type CoreProgress,
  type CoreReady,
  CoreRefusedError,
  type CoreRole,
  type CoreStatus,
  type CoreVerdict,
} from "./core.ts";
import { CoreReader, type CoreWriter } from "./core-messages.ts";
import { CallStatus, type WasmFunction, type WasmInstance } from "./wasm-module.ts";

/** Types of changes, as protobuf numbers them (raftpb.ConfChangeType). */
const CONF_CHANGE_TYPES = { "add-voter": 0, remove: 1, "add-learner": 3 } as const;

const NO_MESSAGES: readonly CoreMessage[] = [];

/** Reads a result in the module's memory, which the next call overwrites: so it gives out copies. */
class ResultReader extends CoreReader {
  override data(): Uint8Array {
    const size = this.u32();
    this.skip(size);
    return this.bytes.slice(this.at - size, this.at);
  }
}

/** A partition in the module. Made by `WasmCore.open`. */
export class WasmPartition implements CorePartition {
  readonly #handle: number;
  readonly #instance: WasmInstance;
  readonly #writer: CoreWriter;
  #isReady: boolean;
  #isClosed = false;
  #failure: CorePartitionFailedError | undefined;

  /** @param writer shared by all partitions of a core: it is used within one call */
  constructor(instance: WasmInstance, writer: CoreWriter, handle: number, isReady: boolean) {
    this.#instance = instance;
    this.#writer = writer;
    this.#handle = handle;
    this.#isReady = isReady;
  }

  /** Its place in the module: another partition's once this one is closed. */
  get handle(): number {
    assert(!this.#isClosed, "A partition was used after it was closed");
    return this.#handle;
  }

  get hasReady(): boolean {
    return this.#isReady;
  }

  tick(): void {
    this.#call(this.#instance.exports.tick);
  }

  /** `code` is what the module gave when it ticked this partition with others. */
  ticked(code: number): void {
    if (this.#failure !== undefined) return;
    try {
      this.#outcome(code);
    } catch {
      // Kept: the next call throws it, and the owner is led there by `hasReady`.
    }
  }

  campaign(): void {
    this.#call(this.#instance.exports.campaign);
  }

  step(message: CoreMessage): CoreVerdict {
    if (message.length > CORE_MESSAGE_BYTES_MAX) return "ignored";
    const status = this.#call(this.#instance.exports.step, this.#instance.input(message));
    if (status === CallStatus.ok) return "ok";
    return status === CallStatus.dropped ? "dropped" : "ignored";
  }

  propose(data: readonly Uint8Array[]): CoreVerdict {
    checkMost("entries in one proposal", data.length, CORE_MESSAGE_ENTRIES_MAX);
    const writer = this.#writer.reset().u32(data.length);
    for (const bytes of data) {
      checkMost("bytes in an entry", bytes.length, CORE_ENTRY_BYTES_MAX);
      writer.data(bytes);
    }
    return this.#ask(this.#instance.exports.propose, writer.bytes);
  }

  proposeConfChange(changes: readonly ConfChange[], context: Uint8Array): CoreVerdict {
    checkMost("changes at once", changes.length, CORE_MEMBERS_MAX);
    checkMost("bytes in a context", context.length, CORE_ENTRY_BYTES_MAX);
    const writer = this.#writer.reset().u32(changes.length);
    for (const change of changes) {
      writer.u8(CONF_CHANGE_TYPES[change.type]).u64(checkedId(change.replicaId));
    }
    return this.#ask(this.#instance.exports.propose_conf_change, writer.data(context).bytes);
  }

  applyConfChange(type: number, data: Uint8Array): ConfState {
    const size = this.#instance.input(data);
    this.#call(this.#instance.exports.apply_conf_change, type, size);
    return this.#read((reader) => reader.confState());
  }

  ready(): CoreReady | undefined {
    this.#check();
    if (!this.#isReady) return undefined;
    this.#call(this.#instance.exports.ready);
    return this.#read(readReady);
  }

  jobDone(job: number): readonly CoreMessage[] {
    this.#call(this.#instance.exports.job_done, job);
    return this.#instance.hasResult ? this.#read((reader) => reader.list()) : NO_MESSAGES;
  }

  readIndex(context: Uint8Array): void {
    checkMost("bytes in a read request", context.length, CORE_READ_CONTEXT_BYTES_MAX);
    this.#ask(this.#instance.exports.read_index, context);
  }

  transferLeader(replicaId: number): void {
    this.#call(this.#instance.exports.transfer_leader, checkedId(replicaId));
  }

  forgetLeader(): void {
    this.#call(this.#instance.exports.forget_leader);
  }

  reportUnreachable(replicaId: number): void {
    this.#call(this.#instance.exports.report_unreachable, checkedId(replicaId));
  }

  reportSnapshot(replicaId: number, isDone: boolean): void {
    const id = checkedId(replicaId);
    this.#call(this.#instance.exports.report_snapshot, id, isDone ? 1 : 0);
  }

  status(): CoreStatus {
    this.#call(this.#instance.exports.status);
    return this.#read(readStatus);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#isReady = false;
    this.#instance.host.delete(this.#handle);
    this.#instance.call(this.#instance.exports.close_group, this.#handle);
  }

  #ask(operation: WasmFunction, input: Uint8Array): CoreVerdict {
    const status = this.#call(operation, this.#instance.input(input));
    return status === CallStatus.ok ? "ok" : "dropped";
  }

  #call(operation: WasmFunction, a = 0, b = 0): number {
    this.#check();
    return this.#outcome(this.#instance.call(operation, this.#handle, a, b));
  }

  #check(): void {
    assert(!this.#isClosed, "A partition was used after it was closed");
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** @returns the status; throws those that are failures */
  #outcome(code: number): number {
    this.#isReady = (code & 1) === 1;
    const status = code >> 1;
    const cause = this.#instance.host.takeError(this.#handle);
    if (cause !== undefined) {
      // The library was told something that is not so.
      const said = cause instanceof Error ? cause.message : String(cause);
      throw this.#fail(`The log of the partition failed: ${said}`, { cause });
    }
    if (status === CallStatus.failed) throw this.#fail(this.#failureText());
    if (status === CallStatus.refused) throw new CoreRefusedError(this.#instance.resultText());
    return status;
  }

  /** Asks again, since the text may be that of another partition by now. */
  #failureText(): string {
    this.#instance.call(this.#instance.exports.tick, this.#handle);
    return this.#instance.resultText();
  }

  #fail(message: string, options?: ErrorOptions): CorePartitionFailedError {
    this.#isReady = true;
    this.#failure = new CorePartitionFailedError(message, options);
    return this.#failure;
  }

  /** Reads what the last call gave. That it cannot be read is a fault of the module's. */
  #read<T>(read: (reader: CoreReader) => T): T {
    try {
      return read(new ResultReader(this.#instance.result()));
    } catch (cause) {
      throw this.#fail("The Raft core returned output that cannot be decoded", { cause });
    }
  }
}

function checkedId(id: number): number {
  if (Number.isSafeInteger(id) && id > 0) return id;
  throw new CoreRefusedError(`Cannot use ${id} as a replica ID: it must be a positive integer`);
}

function checkMost(what: string, count: number, max: number): void {
  if (count <= max) return;
  throw new CoreRefusedError(`Cannot have ${count} ${what}, at most ${max} are allowed`);
}

/** Flags of a Ready, as `wasm/ready.go` writes them. */
const READY_HAS_SOFT = 1;
const READY_HAS_HARD = 2;
const READY_HAS_SNAPSHOT = 4;

/** Flags of a replica's progress, as `wasm/status.go` writes them. */
const PROGRESS_IS_LEARNER = 1;
const PROGRESS_IS_ACTIVE = 2;

const PROGRESS_STATES = ["probe", "replicate", "snapshot"] as const;

/** The fields stand in the order in which the module writes them. */
export function readReady(reader: CoreReader): CoreReady {
  const flags = reader.u8();
  return {
    appendJob: reader.u64(),
    applyJob: reader.u64(),
    commitFirst: reader.u64(),
    commitLast: reader.u64(),
    soft:
      (flags & READY_HAS_SOFT) === 0
        ? undefined
        : { leader: reader.u64(), role: reader.u8() as CoreRole },
    hardState: (flags & READY_HAS_HARD) === 0 ? undefined : reader.hardState(),
    snapshot: (flags & READY_HAS_SNAPSHOT) === 0 ? undefined : reader.snapshot(),
    entries: reader.entries(reader.u64()),
    messages: reader.list(),
    reads: readReads(reader),
  };
}

function readReads(reader: CoreReader): CoreReady["reads"] {
  const reads: { index: number; context: Uint8Array }[] = [];
  for (let left = reader.u32(); left > 0; left -= 1) {
    reads.push({ index: reader.u64(), context: reader.data() });
  }
  return reads;
}

function readStatus(reader: CoreReader): CoreStatus {
  const hardState = reader.hardState();
  const appliedIndex = reader.u64();
  const leader = reader.u64();
  const transferee = reader.u64();
  const role = reader.u8() as CoreRole;
  const conf = reader.confState();
  const progress: CoreProgress[] = [];
  for (let left = reader.u32(); left > 0; left -= 1) progress.push(readProgress(reader));
  return { hardState, appliedIndex, leader, role, transferee, conf, progress };
}

function readProgress(reader: CoreReader): CoreProgress {
  const replicaId = reader.u64();
  const match = reader.u64();
  const next = reader.u64();
  const state = PROGRESS_STATES[reader.u8()] ?? "probe";
  const flags = reader.u8();
  return {
    replicaId,
    match,
    next,
    state,
    isLearner: (flags & PROGRESS_IS_LEARNER) !== 0,
    isActive: (flags & PROGRESS_IS_ACTIVE) !== 0,
  };
}
