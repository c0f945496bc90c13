/**
 * The command line and the gRPC library use the process directly: its timers, random numbers, input and directories.
 * These functions replace them with simulated ones, so that commands run unchanged and a seed determines the run.
 */
import type { Readable } from "node:stream";
import { DirectoryStore } from "../../../../src/archive/stores/directory-store.ts";
import type { ArchiveStore } from "../../../../src/archive/stores/store.ts";
import type { Clock, Random } from "../../../../src/base/environment.ts";
import { LEVEL_FLOOR } from "../../../../src/base/features.ts";
import { LocalServer } from "../../../../src/cluster/local-server.ts";
import type { FileSystem } from "../../../../src/platform/file-system.ts";
import { NodeFileSystem } from "../../../../src/platform/node-file-system.ts";
import type { Archives } from "./archives.ts";

export type Undo = () => void;

/** A server with this version runs the current code, but announces the feature level before Kafka's protocol. */
export const OUTDATED_VERSION = "outdated";

const STORE_METHODS = ["putIfAbsent", "get", "list", "delete"] as const;

class SimulatedTimer {
  readonly cancel: () => void;

  constructor(cancel: () => void) {
    this.cancel = cancel;
  }

  unref(): this {
    return this;
  }
}

/** Never loses its target, so that the garbage collector cannot change the course of a run. */
class StrongRef<T> {
  readonly #target: T;

  constructor(target: T) {
    this.#target = target;
  }

  deref(): T {
    return this.#target;
  }
}

/** Replaces the time, the random numbers, weak references, the directories of archives, and the feature level. */
export function simulateProcess(clock: Clock, random: Random, archives: Archives): Undo {
  const clearRealTimer = clearTimeout;
  const { info } = LocalServer.prototype;
  const forward = (method: (typeof STORE_METHODS)[number]) =>
    function (this: ArchiveStore, ...values: unknown[]): unknown {
      return Reflect.apply(archives.open(this.name, clock)[method], undefined, values);
    };
  const undos = [
    replace(Date, { now: () => Math.floor(clock.wallUs() / 1_000) }),
    replace(performance, { now: () => clock.monotonicMs() }),
    replace(globalThis, {
      WeakRef: StrongRef,
      setTimeout: (callback: () => void, ms = 0) =>
        new SimulatedTimer(clock.schedule(ms, callback)),
      clearTimeout(timer: SimulatedTimer | NodeJS.Timeout | undefined) {
        if (timer instanceof SimulatedTimer) timer.cancel();
        else clearRealTimer(timer);
      },
    }),
    replace(crypto, {
      getRandomValues(bytes: Uint8Array) {
        bytes.set(random.bytes(bytes.length));
        return bytes;
      },
    }),
    replace(LocalServer.prototype, {
      info(this: LocalServer) {
        const real = info.call(this);
        return real.version === OUTDATED_VERSION ? { ...real, featureLevel: LEVEL_FLOOR } : real;
      },
    }),
    replace(DirectoryStore.prototype, {
      ...Object.fromEntries(STORE_METHODS.map((method) => [method, forward(method)])),
      // A simulated archive has no empty directories.
      removeEmpty: undefined,
    }),
  ];
  return () => {
    for (const undo of undos) undo();
  };
}

/** Every directory that a command reads has the files of `fs`. */
export function simulateDirectory(fs: FileSystem): Undo {
  const [list, exists, open] = [fs.list.bind(fs), fs.exists.bind(fs), fs.open.bind(fs)];
  return replace(NodeFileSystem.prototype, { list, exists, open });
}

/** Replaces standard input. Only one command at a time may read it. */
export function simulateInput(stdin: Readable): Undo {
  return replace(process, { stdin });
}

export function replace(target: object, properties: Readonly<Record<string, unknown>>): Undo {
  const before = Object.getOwnPropertyDescriptors(target);
  for (const [name, value] of Object.entries(properties)) {
    Object.defineProperty(target, name, { value, configurable: true, writable: true });
  }
  return () => {
    for (const name of Object.keys(properties)) {
      const original = Object.hasOwn(before, name) ? before[name] : undefined;
      if (original === undefined) Reflect.deleteProperty(target, name);
      else Object.defineProperty(target, name, original);
    }
  };
}
