import { viewOf } from "../base/bytes.ts";
import { assertShared } from "../base/errors.ts";
import { CoreTrappedError } from "./core.ts";
import { CORE_LOG_LEVELS, type CoreLogLevel, WasmHost } from "./wasm-host.ts";

/** What a core needs of the world. The same answers give the same run. */
export interface WasmCoreOptions {
  /**
   * Fills the array with random bytes. They must vary: election timeouts are drawn from them until
   * one fits.
   */
  readonly random: (bytes: Uint8Array) => void;
  /** Nanoseconds since an arbitrary start; never goes back. Only the module's own runtime uses it. */
  readonly monotonicNs: () => bigint;
  /** Takes what the library says of its partitions; must not throw. Default: nobody. */
  readonly log?: (line: string, level: CoreLogLevel) => void;
  /** The least grave lines that are wanted. Default "info". */
  readonly logLevel?: CoreLogLevel;
  /** Told once, when the core as a whole is of no use any more. */
  readonly onTrap?: (error: CoreTrappedError) => void;
}

/** A function of the module; all its arguments are numbers. */
export type WasmFunction = (a?: number, b?: number, c?: number) => number;

/** What `wasm/*.go` export. */
export interface WasmExports {
  readonly memory: WebAssembly.Memory;
  readonly _initialize: WasmFunction;
  readonly result_address: WasmFunction;
  readonly in_buffer: WasmFunction;
  readonly set_log_level: WasmFunction;
  readonly next_handle: WasmFunction;
  readonly open: WasmFunction;
  readonly close_group: WasmFunction;
  readonly tick: WasmFunction;
  readonly tick_all: WasmFunction;
  readonly campaign: WasmFunction;
  readonly step: WasmFunction;
  readonly propose: WasmFunction;
  readonly propose_conf_change: WasmFunction;
  readonly apply_conf_change: WasmFunction;
  readonly ready: WasmFunction;
  readonly job_done: WasmFunction;
  readonly read_index: WasmFunction;
  readonly transfer_leader: WasmFunction;
  readonly forget_leader: WasmFunction;
  readonly report_unreachable: WasmFunction;
  readonly report_snapshot: WasmFunction;
  readonly status: WasmFunction;
}

/** How a call went, as `wasm/errors.go` says: the code is this, shifted by one, and a bit for "ready". */
export const CallStatus = {
  ok: 0,
  dropped: 1,
  ignored: 2,
  malformed: 3,
  failed: 4,
  refused: 5,
} as const;

const WASI_MODULE = "wasi_snapshot_preview1";

/** Number that no level reaches, so that lines are not even made. */
const LOG_NONE = CORE_LOG_LEVELS.length;

/** Last words that are kept of a runtime that gives up. */
const LAST_WORDS_MAX = 4096;

/** The running module: calls into it, and bytes in and out of its memory. */
export class WasmInstance {
  readonly exports: WasmExports;
  readonly host: WasmHost;
  readonly #options: WasmCoreOptions;
  readonly #resultAt: number;
  #inputAt = 0;
  #inputRoom = 0;
  #isInside = false;
  #lastWords = "";
  #trap: CoreTrappedError | undefined;
  #memory = new Uint8Array(0);
  #view = viewOf(this.#memory);

  constructor(module: WebAssembly.Module, options: WasmCoreOptions) {
    this.#options = options;
    const memory = () => this.exports.memory;
    this.host = new WasmHost(() => this.#refresh(), options.log ?? (() => {}));
    const wasi = wasiImports(module, memory, options, (text) => {
      this.#lastWords = (this.#lastWords + text).slice(0, LAST_WORDS_MAX);
    });
    const imports = { [WASI_MODULE]: wasi, host: this.host.imports() };
    this.exports = new WebAssembly.Instance(module, imports).exports as WasmExports;
    this.call(this.exports._initialize);
    this.#resultAt = this.call(this.exports.result_address) >>> 0;
    const level = CORE_LOG_LEVELS.indexOf(options.logLevel ?? "info");
    this.call(this.exports.set_log_level, options.log === undefined ? LOG_NONE : level);
  }

  /**
   * Calls a function of the module.
   *
   * @throws {CoreTrappedError} when the module can run no more, now or since an earlier call
   */
  call(operation: WasmFunction, a = 0, b = 0, c = 0): number {
    if (this.#trap !== undefined) throw this.#trap;
    assertShared(!this.#isInside, "A log must not call the core that asks it");
    this.#isInside = true;
    try {
      return operation(a, b, c);
    } catch (cause) {
      throw this.#stop(cause);
    } finally {
      this.#isInside = false;
    }
  }

  /** Copies the argument of the next call into the module. @returns its size */
  input(bytes: Uint8Array): number {
    if (bytes.length > this.#inputRoom) {
      this.#inputAt = this.call(this.exports.in_buffer, bytes.length) >>> 0;
      this.#inputRoom = bytes.length;
    }
    this.#refresh().set(bytes, this.#inputAt);
    return bytes.length;
  }

  /** The last call gave something. */
  get hasResult(): boolean {
    this.#refresh();
    return this.#view.getUint32(this.#resultAt + 4, true) > 0;
  }

  /** What the last call gave; empty when it gave nothing. A view, which is valid until the next call. */
  result(): Uint8Array {
    this.#refresh();
    const start = this.#view.getUint32(this.#resultAt, true);
    const size = this.#view.getUint32(this.#resultAt + 4, true);
    return this.#memory.subarray(start, start + size);
  }

  /** The last call gave a text. */
  resultText(): string {
    return new TextDecoder().decode(this.result());
  }

  /** Bytes of the module's memory, which never shrinks. */
  get memoryBytes(): number {
    return this.exports.memory.buffer.byteLength;
  }

  /** Any call may grow the memory. That detaches its buffer, whose views are empty then. @returns the memory */
  #refresh(): Uint8Array {
    if (this.#memory.length === 0) {
      this.#memory = new Uint8Array(this.exports.memory.buffer);
      this.#view = viewOf(this.#memory);
    }
    return this.#memory;
  }

  #stop(cause: unknown): CoreTrappedError {
    const said = cause instanceof Error ? cause.message : String(cause);
    const words = this.#lastWords === "" ? "" : `: ${this.#lastWords}`;
    this.#trap = new CoreTrappedError(`The Raft core stopped: ${said}${words}`, { cause });
    this.#options.onTrap?.(this.#trap);
    return this.#trap;
  }
}

/** The module ended itself: its runtime had an unrecoverable error. */
class WasiExitError extends Error {
  override readonly name = "WasiExitError";
}

/** @see https://github.com/WebAssembly/WASI/blob/main/legacy/preview1/docs.md */
const ERRNO_SUCCESS = 0;
const ERRNO_BADF = 8;
const ERRNO_NOSYS = 52;
const STDOUT = 1;
const STDERR = 2;
const IOVEC_BYTES = 8;
const SUBSCRIPTION_BYTES = 48;
const SUBSCRIPTION_TYPE_AT = 8;
const SUBSCRIPTION_TIMEOUT_AT = 24;
const SUBSCRIPTION_IS_CLOCK = 0;

type WasiFunction = (...args: never[]) => number;

/**
 * The imports that Go's runtime needs in a reactor: no arguments, no environment, no files, no
 * waiting. Whatever else the module names answers "not supported". Addresses arrive as signed integers.
 *
 * @param memory asked for on every use: it moves when it grows
 * @param write gets what the module writes to its standard output and error
 */
function wasiImports(
  module: WebAssembly.Module,
  memory: () => WebAssembly.Memory,
  { random, monotonicNs }: WasmCoreOptions,
  write: (text: string) => void,
): Record<string, WasiFunction> {
  const view = () => new DataView(memory().buffer);
  const bytesAt = (at: number, size: number) => new Uint8Array(memory().buffer, at >>> 0, size);
  let passedNs = 0n;
  const noStrings = (countAt: number, sizeAt: number): number => {
    view().setUint32(countAt >>> 0, 0, true);
    view().setUint32(sizeAt >>> 0, 0, true);
    return ERRNO_SUCCESS;
  };
  const known: Record<string, WasiFunction> = {
    args_sizes_get: noStrings,
    args_get: () => ERRNO_SUCCESS,
    environ_sizes_get: noStrings,
    environ_get: () => ERRNO_SUCCESS,
    // The wall clock as well: nothing here may depend on it.
    clock_time_get: (_clock: number, _precision: bigint, at: number) => {
      view().setBigUint64(at >>> 0, monotonicNs() + passedNs, true);
      return ERRNO_SUCCESS;
    },
    random_get: (at: number, size: number) => {
      random(bytesAt(at, size));
      return ERRNO_SUCCESS;
    },
    fd_write: (fd: number, vectorsAt: number, count: number, writtenAt: number) => {
      if (fd !== STDOUT && fd !== STDERR) return ERRNO_BADF;
      let written = 0;
      for (let index = 0; index < count; index += 1) {
        const vectorAt = (vectorsAt >>> 0) + IOVEC_BYTES * index;
        const size = view().getUint32(vectorAt + 4, true);
        write(new TextDecoder().decode(bytesAt(view().getUint32(vectorAt, true), size)));
        written += size;
      }
      view().setUint32(writtenAt >>> 0, written, true);
      return ERRNO_SUCCESS;
    },
    fd_fdstat_get: () => ERRNO_BADF,
    fd_prestat_get: () => ERRNO_BADF,
    fd_close: () => ERRNO_SUCCESS,
    sched_yield: () => ERRNO_SUCCESS,
    // Go's scheduler looks for timers here, in the middle of its garbage collection, and may wait for
    // one. Then it finds that the time has passed: nobody may sleep in a call.
    poll_oneoff: (clocksAt: number, _eventsAt: number, count: number, happenedAt: number) => {
      passedNs += shortestWait(view(), clocksAt >>> 0, count);
      // Their bytes are zeros already, which is how the event of a clock looks.
      view().setUint32(happenedAt >>> 0, count, true);
      return ERRNO_SUCCESS;
    },
    proc_exit: (status: number) => {
      throw new WasiExitError(`The module exited with status ${status}`);
    },
  };
  const imports: Record<string, WasiFunction> = {};
  for (const { module: from, name } of WebAssembly.Module.imports(module)) {
    if (from === WASI_MODULE) imports[name] = known[name] ?? (() => ERRNO_NOSYS);
  }
  return imports;
}

/** Nanoseconds until the first of the clocks that are waited for. */
function shortestWait(view: DataView, subscriptionsAt: number, count: number): bigint {
  let shortest: bigint | undefined;
  for (let index = 0; index < count; index += 1) {
    const at = subscriptionsAt + SUBSCRIPTION_BYTES * index;
    if (view.getUint8(at + SUBSCRIPTION_TYPE_AT) !== SUBSCRIPTION_IS_CLOCK) continue;
    const wait = view.getBigUint64(at + SUBSCRIPTION_TIMEOUT_AT, true);
    if (shortest === undefined || wait < shortest) shortest = wait;
  }
  if (shortest === undefined)
    throw new WasiExitError("The module is waiting for an event that cannot occur");
  return shortest;
}
