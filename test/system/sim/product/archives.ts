import type { ArchiveStore } from "../../../../src/archive/stores/store.ts";
import type { Clock } from "../../../../src/base/environment.ts";
import { ProglogError } from "../../../../src/base/errors.ts";
import { pause } from "../../../../src/base/pause.ts";
import { integerFrom } from "../../../../src/testing/random.ts";
import { MemoryStore } from "../../../archive/memory-store.ts";
import { collect } from "./collect.ts";

/** The directory of the servers' continuous archive. `proglog backup` may write to it too. */
export const ARCHIVE_DIR = "/archive";
/** A directory to which only `proglog backup` writes. */
export const BACKUP_DIR = "/backup";

const LATENCY_MS_MAX = 15;

export interface ArchiveRequest {
  readonly dir: string;
  /** The name of a server, or {@link COMMAND}. */
  readonly caller: string;
  readonly method: "put" | "get" | "list" | "delete";
  readonly key: string;
}

/** The caller of the requests that the command line makes. */
export const COMMAND = "command";

/** Sees each request before it takes effect, and may delay it or throw. */
type Gate = (request: ArchiveRequest) => Promise<void> | undefined;

/** The storage of all archives. Each request takes time, so that backups, restores and faults interleave. */
export class Archives {
  /** While true, requests to {@link ARCHIVE_DIR} and {@link BACKUP_DIR} fail, before or after they have taken effect. */
  isDown = false;
  readonly gates = new Set<Gate>();
  readonly #clock: Clock;
  readonly #stores = new Map<string, MemoryStore>();
  readonly #random: () => number;

  /** @param clock gives objects their times */
  constructor(clock: Clock, random: () => number) {
    this.#clock = clock;
    this.#random = random;
  }

  /** What an archive has now, by key. */
  objectsOf(name: string): ReadonlyMap<string, Uint8Array> {
    return this.#stores.get(name)?.objects ?? new Map();
  }

  /** Direct access to an archive, which takes no time. */
  storeOf(name: string): MemoryStore {
    const store = this.#stores.get(name) ?? new MemoryStore();
    this.#stores.set(name, store);
    return store;
  }

  /** Replaces an archive with a copy of another one, in which the objects keep their times. */
  copy(from: string, to: string): void {
    const [source, copy] = [this.storeOf(from), new MemoryStore()];
    for (const [key, bytes] of source.objects) copy.objects.set(key, bytes);
    for (const [key, timeMs] of source.times) copy.times.set(key, timeMs);
    for (const bytes of source.unreadable) copy.unreadable.add(bytes);
    this.#stores.set(to, copy);
  }

  /** @param clock of the caller: the requests of a server that has crashed never finish */
  open(name: string, clock: Clock, caller = COMMAND): ArchiveStore {
    const store = this.storeOf(name);
    const travel = async () => {
      await pause(clock, integerFrom(this.#random, 1, LATENCY_MS_MAX));
      if (this.isDown && [ARCHIVE_DIR, BACKUP_DIR].includes(name))
        throw new ProglogError("ARCHIVE_UNAVAILABLE", `Cannot reach ${name}`);
    };
    const request = async <T>(
      method: ArchiveRequest["method"],
      key: string,
      work: () => Promise<T>,
    ): Promise<T> => {
      for (const gate of [...this.gates]) await gate({ dir: name, caller, method, key });
      await travel();
      store.nowMs = this.#clock.wallUs() / 1_000;
      const result = await work();
      await travel();
      return result;
    };
    return {
      name,
      putIfAbsent: (key, body) => request("put", key, () => store.putIfAbsent(key, body)),
      get: (key, range) => request("get", key, () => store.get(key, range)),
      async *list(...query) {
        yield* await request("list", query[0], () => collect(store.list(...query)));
      },
      delete: (key) => request("delete", key, () => store.delete(key)),
      close: () => store.close(),
    };
  }
}
