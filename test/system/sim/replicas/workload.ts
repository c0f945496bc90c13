import type { Draw } from "../draw.ts";
import type { Cluster } from "./cluster.ts";
import { type CommandKind, GENERATORS } from "./commands.ts";
import type { Reads } from "./reads.ts";
import { APPEND_FEATURES, type Clients, Turn } from "./turn.ts";

/** A leader that is cut off does not collect more calls than this. */
const CALLS_MAX = 32;

const HALVING_MS = 20_000;

/** Sends commands to the leader, and reads from all replicas. Each seed leaves out some features, and stresses others. */
export class Workload {
  readonly #cluster: Cluster;
  readonly #reads: Reads;
  readonly #draw: Draw;
  readonly #clients: Clients;
  /** Each generator is listed as often as its weight says. */
  readonly #generators: ((turn: Turn) => unknown)[];
  #isStopped = false;
  #slowness = 1;
  #easedAtMs = Number.POSITIVE_INFINITY;

  constructor(cluster: Cluster, reads: Reads, draw: Draw) {
    this.#cluster = cluster;
    this.#reads = reads;
    this.#draw = draw;
    const mix = APPEND_FEATURES.map((name) => [name, draw.one([0, 0, 0.05, 0.2])]);
    this.#clients = {
      keyCount: draw.scaled(3, 50),
      mix: {
        ...Object.fromEntries(mix),
        "unchanged keys": draw.one([0.1, 0.3, 0.6]),
        ...cluster.focus?.mix,
      },
      producers: new Map(),
      lastNumber: 0,
    };
    this.#generators = Object.entries(GENERATORS).flatMap(([kind, [usual, generate]]) => {
      const factor = kind === "append" ? 2 : draw.one([0, 1, 2, 3]);
      const { focus } = cluster;
      const otherwise = focus === undefined || focus.keepsUsual ? usual * factor : 0;
      const weight = focus?.weights[kind as CommandKind] ?? otherwise;
      return Array.from({ length: Math.ceil(weight) }, () => generate);
    });
  }

  async run(): Promise<void> {
    const [cluster, draw] = [this.#cluster, this.#draw];
    const callCounts = new WeakMap<object, number>();
    while (!this.#isStopped) {
      const leader = cluster.leader();
      const replica = draw.any(cluster.replicas());
      if (replica?.server.life?.clock.isFrozen === false && draw.chance(0.5))
        void this.#reads.readAny(replica);
      for (let left = draw.scaled(1, 10); leader !== undefined && left > 0; left -= 1) {
        const add = (count: number) =>
          callCounts.set(leader.raft, (callCounts.get(leader.raft) ?? 0) + count);
        if ((callCounts.get(leader.raft) ?? 0) >= CALLS_MAX) break;
        add(1);
        void this.generate(draw.one(this.#generators)).then(() => add(-1));
      }
      const easedMs = Math.max(0, cluster.clock.monotonicMs() - this.#easedAtMs);
      await cluster.wait(
        draw.integer(1, 80) * this.#slowness * 2 ** Math.floor(easedMs / HALVING_MS),
      );
    }
  }

  /**
   * Halves the rate at intervals from the first call on. With tiny pieces and a tiny journal, the full rate can fill the
   * leader's journal during every copy, so that the replica needs the next one.
   */
  ease(): void {
    if (Number.isFinite(this.#easedAtMs)) return;
    this.#cluster.count("eased workload");
    this.#easedAtMs = this.#cluster.clock.monotonicMs();
  }

  slowDown(): void {
    this.#slowness = 10;
  }

  /** Runs a generator at the leader, if there is one. */
  async generate(generator: (turn: Turn) => unknown): Promise<void> {
    const leader = this.#cluster.leader();
    if (leader === undefined) return;
    const turn = new Turn(this.#draw, leader, this.#clients);
    await this.#cluster.attempt(leader.server, () => generator(turn));
  }

  stop(): void {
    this.#isStopped = true;
  }
}
