import { pause } from "../../../src/base/pause.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { makeRandom } from "../prng.ts";
import { Several, type StartOptions } from "./cluster.ts";

export const STALLED = Number.POSITIVE_INFINITY;
const STEP_MS = 100;

/** A cluster in which a test sets how long each journal takes for a write. Other files stay fast. */
export class SlowDisks extends Several {
  /** By the name of the server. A change also affects the write in flight. */
  readonly syncMs: Record<string, number> = {};

  /** The topic `default` is on the first three servers. It and the catalogue are led by the first one. */
  static async of(names = "abc", options: StartOptions = {}): Promise<SlowDisks> {
    const cluster = new SlowDisks();
    const settings = {
      journalFileBytes: 4 * 2 ** 20,
      journalBytesMax: 2 ** 25,
      ...options.settings,
    };
    for (const name of names) {
      cluster.server(name).fs = new SimFileSystem(makeRandom(1), {
        latency: (op, path) =>
          op === "write" && path.endsWith(".wal") ? cluster.#write(name) : undefined,
      });
      await cluster.start(name, { ...options, settings });
      if (cluster.servers.size === 3) await cluster.until(() => cluster.isReplicated("default"));
    }
    await cluster.clock.advance(3_000);
    for (const name of names) cluster.syncMs[name] = 10;
    return cluster;
  }

  /** The simulated time that `work` takes. */
  async time(work: () => Promise<unknown>): Promise<number> {
    const startMs = this.clock.monotonicMs();
    await work();
    return this.clock.monotonicMs() - startMs;
  }

  async #write(name: string): Promise<void> {
    const leftMs = (spentMs: number) => (this.syncMs[name] ?? 0) - spentMs;
    for (let spentMs = 0; leftMs(spentMs) > 0; spentMs += STEP_MS)
      await pause(this.clock, Math.min(STEP_MS, leftMs(spentMs)));
  }
}
