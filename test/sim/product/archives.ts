import type { ArchiveStore } from "../../../src/archive/store.ts";
import type { Clock } from "../../../src/base/environment.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { pause } from "../../../src/base/pause.ts";
import { integerFrom } from "../../../src/testing/random.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { collect } from "./collect.ts";

/** The directory of the servers' continuous archive. `proglog backup` may write to it too. */
export const ARCHIVE_DIR = "/archive";
/** A directory to which only `proglog backup` writes. */
export const BACKUP_DIR = "/backup";

const LATENCY_MS_MAX = 15;

/** The storage of all archives. Each request takes time, so that backups, restores and faults interleave. */
export class Archives {
  /** While true, requests fail, before or after they have taken effect. */
  isDown = false;
  readonly #stores = new Map<string, MemoryStore>();
  readonly #random: () => number;

  constructor(random: () => number) {
    this.#random = random;
  }

  /** What an archive has now, by key. */
  objectsOf(name: string): ReadonlyMap<string, Uint8Array> {
    return this.#stores.get(name)?.objects ?? new Map();
  }

  /** @param clock of the caller: the requests of a server that has crashed never finish */
  open(name: string, clock: Clock): ArchiveStore {
    const store = this.#stores.get(name) ?? new MemoryStore();
    this.#stores.set(name, store);
    const travel = async () => {
      await pause(clock, integerFrom(this.#random, 1, LATENCY_MS_MAX));
      if (this.isDown) throw new ProglogError("ARCHIVE_UNAVAILABLE", `Cannot reach ${name}`);
    };
    const request = async <T>(work: () => Promise<T>): Promise<T> => {
      await travel();
      store.nowMs = clock.wallUs() / 1_000;
      const result = await work();
      await travel();
      return result;
    };
    return {
      name,
      put: (key, body) => request(() => store.put(key, body)),
      putIfAbsent: (key, body) => request(() => store.putIfAbsent(key, body)),
      get: (key, range) => request(() => store.get(key, range)),
      async *list(...query) {
        yield* await request(() => collect(store.list(...query)));
      },
      delete: (key) => request(() => store.delete(key)),
      close: () => store.close(),
    };
  }
}
