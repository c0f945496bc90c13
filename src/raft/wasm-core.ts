import { assert, elementAt } from "../base/errors.ts";
import {
  CORE_APPEND_BYTES_MAX,
  CORE_MEMBERS_MAX,
  type CorePartition,
  type CorePartitionConfig,
  CoreRefusedError,
  type RaftCore,
} from "./core.ts";
import { CoreWriter } from "./core-messages.ts";
import { CallStatus, type WasmCoreOptions, WasmInstance } from "./wasm-module.ts";
import { WasmPartition } from "./wasm-partition.ts";

/**
 * etcd's Raft in WebAssembly: all partitions of a node in one instance.
 *
 * Its memory never shrinks, and its garbage collection grows with the partitions: some thousand partitions
 * are what one is good for. Do not throw out of `random` and `monotonicNs`.
 */
export class WasmCore implements RaftCore {
  readonly #instance: WasmInstance;
  readonly #writer = new CoreWriter();

  private constructor(instance: WasmInstance) {
    this.#instance = instance;
  }

  /**
   * @param module the bytes of `wasm/raft.wasm`, compiled; may be shared
   * @throws {CoreTrappedError} when it cannot start
   */
  static create(module: WebAssembly.Module, options: WasmCoreOptions): WasmCore {
    return new WasmCore(new WasmInstance(module, options));
  }

  /** @throws {CoreRefusedError} when the library refuses the configuration, or the log with it */
  open(config: CorePartitionConfig): CorePartition {
    checkConfig(config);
    const { host, exports } = this.#instance;
    const handle = this.#instance.call(exports.next_handle);
    host.add(handle, config.log);
    let isOpen = false;
    try {
      const size = this.#instance.input(this.#configBytes(config));
      const code = this.#instance.call(exports.open, size);
      if (code >> 1 === CallStatus.refused) {
        throw new CoreRefusedError(`Cannot open a partition: ${this.#instance.resultText()}`);
      }
      const cause = host.takeError(handle);
      if (cause !== undefined) {
        this.#instance.call(exports.close_group, handle);
        throw new CoreRefusedError("Cannot open a partition: its log failed", { cause });
      }
      isOpen = true;
      return new WasmPartition(this.#instance, this.#writer, handle, (code & 1) === 1);
    } finally {
      if (!isOpen) host.delete(handle);
    }
  }

  /**
   * Also tells of partitions that failed: their `ready` throws. All partitions must be of this core, and open.
   */
  tickAll(partitions: Iterable<CorePartition>): readonly CorePartition[] {
    const ticked: WasmPartition[] = [];
    const writer = this.#writer.reset();
    for (const partition of partitions) {
      assert(partition instanceof WasmPartition, "A partition of another core cannot be ticked");
      ticked.push(partition);
      writer.u32(partition.handle);
    }
    this.#instance.call(this.#instance.exports.tick_all, this.#instance.input(writer.bytes));
    const codes = this.#instance.result().slice();
    for (const [at, partition] of ticked.entries()) partition.ticked(elementAt(codes, at));
    return ticked.filter((partition) => partition.hasReady);
  }

  /** Bytes of memory that the core takes. */
  get memoryBytes(): number {
    return this.#instance.memoryBytes;
  }

  #configBytes(config: CorePartitionConfig): Uint8Array {
    return this.#writer
      .reset()
      .u64(config.replicaId)
      .u64(config.appliedIndex)
      .u32(config.electionTicks)
      .u32(config.heartbeatTicks)
      .u32(config.inflightMessagesMax)
      .u32(config.messageBytesMax)
      .hardState(config.hardState)
      .confState(config.conf).bytes;
  }
}

function checkConfig({ messageBytesMax, conf }: CorePartitionConfig): void {
  if (messageBytesMax > CORE_APPEND_BYTES_MAX) {
    throw new CoreRefusedError(
      `Cannot open a partition with append messages of ${messageBytesMax} bytes: the limit is ${CORE_APPEND_BYTES_MAX}`,
    );
  }
  const lists = [conf.voters, conf.learners, conf.votersOutgoing, conf.learnersNext];
  const members = Math.max(...lists.map((list) => list.length));
  if (members > CORE_MEMBERS_MAX) {
    throw new CoreRefusedError(
      `Cannot open a partition of ${members} replicas: the limit is ${CORE_MEMBERS_MAX}`,
    );
  }
}
