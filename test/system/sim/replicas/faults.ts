import { KIB } from "../../../../src/base/units.ts";
import { repairDirectory } from "../../../../src/cli/commands/log-verify.ts";
import { scrubberOf } from "../../../../src/cluster/maintenance/scrubber.ts";
import {
  CHECKPOINT_PENDING_NAME,
  REDO_NAME,
  SPILL_NAME,
  topicDir,
} from "../../../../src/storage/layout.ts";
import { SimCrash } from "../../../../src/testing/sim-faults.ts";
import type { Machine } from "../../../../src/testing/sim-machine.ts";
import { GOOD_LINK } from "../../../../src/testing/sim-network.ts";
import type { PartitionMachine } from "../../../../src/topics/replica/partition-machine.ts";
import type { Draw } from "../draw.ts";
import type { Cluster, PlacedReplica } from "./cluster.ts";
import { compact, eraseKeys, trim } from "./commands.ts";
import { LateSnapshots } from "./late-snapshots.ts";
import type { Workload } from "./workload.ts";

/** The work that is interrupted at its steps, and the largest number of steps that it is given before that. */
const STEPS_MAX = {
  "copied piece": 3,
  copy: 200,
  "copy's checkpoint": 30,
  rewrite: 600,
  overwrite: 40,
  repair: 20,
  restore: 300,
  start: 1_000,
  other: 3_000,
};

export type Activity = keyof typeof STEPS_MAX;

export const ACTIVITIES = Object.keys(STEPS_MAX) as Activity[];

/** The files of a segment that compaction, compression, an erasure or a repair has written. */
const REWRITTEN = /\d\.\d+\.(log|idx)$/;

/** Stands for a path at the step in which a piece of a copy arrives. */
const PIECE = "a piece";

const INSTANT_STEPS_MAX = 20_000;

const ROUND_COUNT = 4;
/** A round continues after this time, although the cluster has made no progress. */
const ROUND_MS_MAX = 1_500;
const STEP_MS_MAX = 300;
const COPY_MS_MAX = 6_000;
/** It exceeds the interval at which a copy saves its progress. */
const COPY_DELAY_MS = 510;

type Fault = (server: Machine) => void;
type NamedFaults = readonly (readonly [name: string, inject: Fault])[];

/** A server is down, frozen or cut off. */
interface Absence {
  /** It no longer ends by itself. */
  keep(): void;
  end(): void;
}

/**
 * Injects faults at random times, and at the steps of copies, rewrites, overwrites, repairs, restores and starts. A step is an operation
 * on a topic's files, or the arrival of a piece of a copy.
 */
export class Faults {
  readonly #cluster: Cluster;
  readonly #workload: Workload;
  readonly #draw: Draw;
  /** The faults of this seed. */
  readonly #faults: NamedFaults;
  /** The steps until the next interruption. */
  readonly #stepsLeft = { ...STEPS_MAX };
  readonly #absent = new Map<Machine, Absence>();
  /** Only one disk corrupts files, so a sound copy of every record remains. */
  readonly #corrupting: Machine;
  /** The servers that have a redo file. */
  readonly #overwriting = new Set<Machine>();
  readonly #repairedCounts = new WeakMap<object, number>();
  readonly #evictionChances = new WeakMap<PartitionMachine, number>();
  /** Some seeds mostly stop a server during its copies. The others mostly change the leader, which ends a copy too early for that. */
  readonly #prefersRestarts: boolean;
  readonly #abandonsCopies: boolean;
  #instant = { atMs: 0, stepCount: 0 };
  #isActive = false;
  /** No further fault is injected, so that a copy can finish. */
  #isPaused = false;

  constructor(cluster: Cluster, workload: Workload, draw: Draw) {
    this.#cluster = cluster;
    this.#workload = workload;
    this.#draw = draw;
    this.#corrupting = draw.one(cluster.servers);
    this.#faults = [
      ...Object.entries(this.#absences),
      ...draw.some(Object.entries(this.#others), cluster.focus === undefined ? 0.35 : 0),
    ];
    for (const activity of ACTIVITIES) this.#arm(activity);
    this.#abandonsCopies = cluster.focus?.abandonsCopies === true;
    this.#prefersRestarts = !this.#abandonsCopies && draw.chance(0.35);
    cluster.onStart = async (server) => {
      this.#overwriting.delete(server);
      server.life?.fs.onStep((_step, operation, path) => {
        if (operation === "rename" && path.endsWith(CHECKPOINT_PENDING_NAME))
          this.#interruptAdoption(server);
        this.#checkSpinning(server, path);
        const isOfRedo = path.endsWith(`/${REDO_NAME}`);
        if (isOfRedo && operation === "write") this.#overwriting.add(server);
        this.#step(server, path);
        if (isOfRedo && operation === "remove") this.#overwriting.delete(server);
      });
      if (this.#isActive && cluster.corrupted.has(server) && draw.chance(0.5))
        await this.#repairOffline(server);
    };
    const late = new LateSnapshots(draw.fork(), () => cluster.count("repeated snapshot"));
    if (this.#prefersRestarts) cluster.onOpen = (node) => late.attach(node);
    cluster.network.onCopied = (name) => {
      for (const server of cluster.servers)
        if (server.name === name && cluster.replicaOn(server)?.machine.mayReplaceFiles === false)
          this.#step(server, PIECE);
    };
  }

  readonly #absences: Readonly<Record<string, Fault>> = {
    "power cut": (server) => this.#stop(server, () => server.crashWithin(1)),
    kill: (server) =>
      this.#stop(server, () => this.#cluster.clock.schedule(0, () => server.kill())),
    isolation: (server) => this.#isolate(server),
  };

  readonly #leaderChanges: Readonly<Record<string, Fault>> = {
    "change of the leader": (server) => {
      const leader = this.#cluster.leader()?.server;
      if (leader && this.#draw.chance(0.25)) this.#draw.one(Object.values(this.#absences))(leader);
      else void this.#transfer(server, "longest");
    },
  };

  /** Each seed has only some of these. */
  readonly #others: Readonly<Record<string, Fault>> = {
    compaction: () => void this.#compact(),
    scrubbing: (server) => {
      const node = this.#cluster.nodeOf(server);
      const scrub = () => node && scrubberOf(node.work, new AbortController().signal).scrubAll();
      void this.#cluster.attempt(server, scrub);
    },
    trim: () => void this.#workload.generate(trim),
    stop: (server) => this.#stop(server, () => void server.close()),
    freeze: (server) => {
      const clock = server.life?.clock;
      if (this.#leave(server, () => clock?.thaw())) clock?.freeze();
    },
    "power cut of all": () => {
      for (const server of this.#cluster.servers) {
        server.crashWithin(1);
        this.#cluster.clock.schedule(this.#draw.integer(50, 300), () => this.#restart(server));
      }
    },
    corruption: () => this.#corrupt(),
    "disk error": (server) => {
      // A file system that cannot sync a directory accepts no more writes, so that is the same as a power cut.
      server.failDisk(this.#draw.one(["write", "sync"] as const), /^topics/);
    },
    "full disk": (server) => {
      if (this.#leave(server, () => server.setRoom(undefined)))
        server.setRoom(this.#draw.scaled(1, 64 * KIB));
    },
    "refused journal write": (server) => server.refuseWrite(/^journal/),
    "slow files": (server) => {
      server.fileDelayMs = this.#draw.one([0, 5, 30]);
    },
    "slow disk": (server) => {
      server.slowness = this.#draw.one([1, 5, 20]);
    },
    "lossy links": () => {
      const [dropChance, duplicateChance, reorderChance] = [0.02, 0.05, 0.1];
      const lossy = { dropChance, duplicateChance, reorderChance, reorderMsMax: 50 };
      this.#setLinks(this.#draw.chance(0.5) ? lossy : {});
    },
    "wrong clock": ({ wall }) => {
      wall.offsetUs = this.#draw.one([-1, 0, 0, 1]) * this.#draw.scaled(1e5, 1e8);
    },
    "replication factor": () => {
      const { servers } = this.#cluster;
      const replicationFactor = this.#draw.integer(3, servers.length);
      void this.#workload.generate(({ leader }) =>
        leader.node.topics.update(leader.entry.name, { replicationFactor }, []),
      );
    },
  };

  /** In each round, a follower is away while the others apply entries, and then catches up. Other faults come at random. */
  async run(): Promise<void> {
    const [cluster, draw] = [this.#cluster, this.#draw];
    this.#isActive = true;
    this.#setLinks();
    if (!this.#abandonsCopies) void this.#injectAtAnyTime();
    const usually = this.#abandonsCopies ? 1 : 0.8;
    const wrongRound = cluster.wrong.isPlanned ? draw.integer(0, ROUND_COUNT - 2) : undefined;
    for (let round = 0; round < ROUND_COUNT; round += 1) {
      await this.#awaitEntries(draw.integer(1, 6));
      const follower = draw.any(cluster.replicas().filter(({ raft }) => raft.role !== "leader"));
      if (follower === undefined) continue;
      const { server } = follower;
      this.#inject(server, "for a round", Object.entries(this.#absences));
      // Corruption would be too rare as one of many faults.
      if (this.#faults.some(([name]) => name === "corruption")) this.#corrupt();
      const comeBack = this.#absent.get(server);
      comeBack?.keep();
      // With the follower away, the others may have no majority.
      if (round === wrongRound)
        cluster.wrong.aimAt(draw.one(cluster.servers.filter((one) => one !== server)));
      // Replicas drop entries and compact at different times, so they offer the follower different ways to catch up.
      const late = draw.maybe(
        usually,
        () => draw.any(cluster.replicas().filter((one) => one.server !== server))?.server,
      );
      const release = late?.life?.fs.hold({ op: "sync", path: /^topics\/[1-9].*checkpoint/ });
      await this.#awaitEntries(draw.integer(8, 24));
      if (draw.chance(usually)) await this.#compact(late);
      if (this.#abandonsCopies) await this.#dropEntries(server, late);
      if (draw.chance(usually)) await this.#transfer(server, "shortest");
      if (this.#abandonsCopies)
        await cluster.until(STEP_MS_MAX, () => (cluster.leader()?.server ?? late) !== late);
      if (round === wrongRound && draw.chance(0.5)) await this.#restartAfterReport(server);
      this.#arm("copied piece");
      comeBack?.end();
      if (release) cluster.clock.schedule(ROUND_MS_MAX / 2, release);
      await cluster.until(ROUND_MS_MAX, () => this.#hasCaughtUp(server));
    }
    this.#heal();
  }

  /** An operator restarts the servers after the alert. The wrong replica is back first, and the one that is behind needs a copy. */
  async #restartAfterReport(behind: Machine): Promise<void> {
    const cluster = this.#cluster;
    if (!(await cluster.until(ROUND_MS_MAX, () => cluster.wrong.isReported))) return;
    cluster.count("restart after a report");
    await this.#dropEntries(behind);
    for (const replica of cluster.replicas().filter(({ server }) => server !== behind)) {
      const { server } = replica;
      this.#absent.get(server)?.end();
      server.crash();
      if (cluster.wrong.isSuspect(replica)) server.start();
      else this.#keepAway(server, COPY_MS_MAX, () => this.#restart(server));
    }
    this.#isPaused = true;
    this.#absent.get(behind)?.end();
    await cluster.until(COPY_MS_MAX, () => this.#hasCaughtUp(behind));
    for (const absence of [...this.#absent.values()]) absence.end();
    await cluster.wait(ROUND_MS_MAX);
    this.#isPaused = false;
  }

  /** The other servers drop their applied entries, so a replica that is behind needs a copy from them. */
  async #dropEntries(...excepted: readonly (Machine | undefined)[]): Promise<void> {
    const cluster = this.#cluster;
    for (const replica of cluster.replicas().filter(({ server }) => !excepted.includes(server))) {
      const { server, node, raft, checkpointer } = replica;
      const { replicaId, appliedIndex, appliedTerm } = raft;
      const dropEntries = async () => {
        if (!(await checkpointer.checkpoint()) || checkpointer.isStopped) return;
        node.work.journal.setCheckpoint(replicaId, appliedIndex, appliedTerm);
        await node.work.journal.freeFiles();
      };
      await Promise.race([cluster.attempt(server, dropEntries), cluster.wait(STEP_MS_MAX)]);
    }
  }

  async #injectAtAnyTime(): Promise<void> {
    const [cluster, draw] = [this.#cluster, this.#draw];
    const pauseMsMax = draw.scaled(500, 5_000);
    for (;;) {
      await cluster.wait(draw.integer(1, pauseMsMax));
      if (!this.#isActive) return;
      const faults = draw.chance(0.2) ? Object.entries(this.#leaderChanges) : this.#faults;
      this.#inject(draw.one(cluster.servers), "at any time", faults);
    }
  }

  async #awaitEntries(count: number): Promise<void> {
    const cluster = this.#cluster;
    const wanted = cluster.entryCount + count;
    await cluster.until(ROUND_MS_MAX, () => {
      // A server that has failed because of its disk is restarted, as a service manager would.
      for (const server of cluster.servers) if (!this.#absent.has(server)) server.start();
      return cluster.entryCount >= wanted;
    });
  }

  /** Plans a compaction and an erasure, and has the replicas carry them out and write checkpoints without waiting for their next round. */
  async #compact(late?: Machine): Promise<void> {
    const cluster = this.#cluster;
    const plans = [compact, eraseKeys].map((plan) => this.#workload.generate(plan));
    await Promise.race([Promise.all(plans), cluster.wait(STEP_MS_MAX)]);
    await this.#awaitEntries(1);
    const runs = cluster
      .replicas()
      .filter(({ server }) => server !== late && !this.#absent.has(server))
      .map(({ server, node, checkpointer }) =>
        cluster.attempt(server, async () => {
          await node.work.retention.workers.cleanAll(Number.POSITIVE_INFINITY);
          await checkpointer.checkpoint();
        }),
      );
    await Promise.race([Promise.all(runs), cluster.wait(STEP_MS_MAX)]);
  }

  #hasCaughtUp(server: Machine): boolean {
    const leaderIndex = this.#cluster.leader()?.raft.appliedIndex ?? Number.POSITIVE_INFINITY;
    return (this.#cluster.replicaOn(server)?.raft.appliedIndex ?? 0) + 2 >= leaderIndex;
  }

  /** Drops the keys for conditions between two entries, as other topics do when they need the memory. */
  evictKeys(machine: PartitionMachine): void {
    const chance = this.#evictionChances.get(machine) ?? this.#draw.one([0, 0.05, 0.3, 0.3]);
    this.#evictionChances.set(machine, chance);
    if (this.#draw.chance(chance)) machine.conflicts.evict();
  }

  /** The links keep their latency, so that copies still take long enough to meet maintenance. */
  #heal(): void {
    this.#isActive = false;
    this.#cluster.trace(() => "The faults end");
    this.#cluster.wrong.aimAt(undefined);
    for (const absence of [...this.#absent.values()]) absence.end();
    this.#setLinks();
    for (const server of this.#cluster.servers) {
      server.life?.fs.clearFaults();
      server.life?.fs.onStep(undefined);
      Object.assign(server, { slowness: 1, fileDelayMs: 0 });
      server.wall.offsetUs = 0;
    }
  }

  #inject(server: Machine, when: string, faults: NamedFaults): void {
    if (!this.#isActive || this.#isPaused) return;
    const [name, inject] = this.#draw.one(faults);
    this.#cluster.trace(
      () => `Fault: ${name}, ${server.name}, ${when}; ${this.#cluster.describe()}`,
    );
    this.#cluster.count(`fault: ${name}`);
    inject(server);
  }

  /** A loop that never waits for the clock would otherwise hang the whole run. */
  #checkSpinning(server: Machine, path: string): void {
    const atMs = this.#cluster.clock.monotonicMs();
    if (atMs !== this.#instant.atMs) this.#instant = { atMs, stepCount: 0 };
    this.#instant.stepCount += 1;
    if (this.#instant.stepCount % INSTANT_STEPS_MAX > 0) return;
    this.#cluster.violations.report(`${new Error(`${server.name} spins at ${path}`).stack}`);
    queueMicrotask(() => server.crash());
  }

  #arm(activity: Activity): void {
    this.#stepsLeft[activity] = this.#draw.integer(1, STEPS_MAX[activity]);
  }

  #step(server: Machine, path: string): void {
    if (!this.#isActive || !(path === PIECE || path.startsWith("topics/"))) return;
    const activity = path === PIECE ? "copied piece" : this.#activityOf(server, path);
    if (this.#abandonsCopies && activity !== "copied piece") return;
    this.#stepsLeft[activity] -= 1;
    if (this.#stepsLeft[activity] > 0) return;
    this.#arm(activity);
    // Most copies must be able to finish after an interruption.
    if (activity === "copied piece") this.#stepsLeft[activity] *= this.#draw.one([1, 10, 20]);
    if (activity === "copy's checkpoint" && !this.#prefersRestarts) return;
    this.#cluster.count(`interrupted: ${activity}`);
    if (activity === "copy's checkpoint") {
      queueMicrotask(() => this.#inject(server, `at ${path}`, Object.entries(this.#absences)));
      return;
    }
    if (activity === "overwrite") {
      // It has too few steps for a fault that comes a little later.
      this.#stop(server, () => server.crashWithin(this.#draw.integer(1, 3)));
      return;
    }
    if (activity === "copied piece" && this.#prefersRestarts) {
      this.#delayCopy(server);
      return;
    }
    if (this.#abandonsCopies) {
      this.#abandonCopy(server);
      return;
    }
    const changesLeader = this.#draw.chance(activity === "copied piece" ? 0.8 : 0.2);
    const faults = changesLeader ? Object.entries(this.#leaderChanges) : this.#faults;
    // The work stalls, since it would otherwise be done before a change of the leader takes effect.
    const release = server.life?.fs.hold({ op: "sync", path: /^topics/ });
    if (release)
      this.#cluster.clock.schedule(this.#draw.integer(0, changesLeader ? 400 : 50), release);
    // Not within the operation of the disk.
    queueMicrotask(() => this.#inject(server, `during a ${activity}, at ${path}`, faults));
  }

  #abandonCopy(server: Machine): void {
    const release = server.life?.fs.hold({ op: "sync", path: /^topics/ });
    if (release) this.#cluster.clock.schedule(STEP_MS_MAX, release);
    queueMicrotask(() => void this.#transfer(server, "longest"));
  }

  /** A copy that has taken long enough saves its progress. It is then stopped, so that it continues after a restart. */
  #delayCopy(server: Machine): void {
    const { life } = server;
    life?.clock.freeze();
    this.#cluster.clock.schedule(COPY_DELAY_MS, () => life?.clock.thaw());
    this.#cluster.clock.schedule(COPY_DELAY_MS + this.#draw.scaled(5, 100), () =>
      this.#inject(server, "during a long copy", Object.entries(this.#absences)),
    );
  }

  /** The journal has a snapshot's mark. After a power cut at this one step, the next start must adopt the snapshot. */
  #interruptAdoption(server: Machine): void {
    if (!this.#isActive || !this.#prefersRestarts || !this.#draw.chance(0.25)) return;
    this.#stop(server, () => {
      this.#cluster.count("power cut before an adoption");
      queueMicrotask(() => server.crash());
      throw new SimCrash();
    });
  }

  /** Runs `log repair --quarantine`, as an operator may before a start. */
  async #repairOffline({ name, disk: fs }: Machine): Promise<void> {
    for await (const { done } of repairDirectory({ fs, name, kind: "data" }, true)) {
      this.#cluster.trace(() => `${name} is repaired offline: ${done}`);
      if (`${done}`.includes("quarantined")) this.#cluster.count("offline quarantine");
    }
  }

  #activityOf(server: Machine, path: string): Activity {
    if (server.server === undefined) return "start";
    const replica = this.#cluster.replicaOn(server);
    if (replica === undefined) return "other";
    if (this.#overwriting.has(server)) return "overwrite";
    if (replica.checkpointer.isInstalling)
      return path.includes(CHECKPOINT_PENDING_NAME) ? "copy's checkpoint" : "copy";
    if (replica.machine.state.isRestoring) return "restore";
    const { damage } = replica.node.work;
    if (damage.found > Math.max(damage.repaired, this.#repairedCounts.get(damage) ?? 0)) {
      // A repair that has failed is not counted as done, so only one interruption is spent on each.
      if (this.#stepsLeft.repair === 1) this.#repairedCounts.set(damage, damage.found);
      return "repair";
    }
    const isRewriting = REWRITTEN.test(path) || path.endsWith(SPILL_NAME);
    return isRewriting || replica.machine.hasNewFiles ? "rewrite" : "other";
  }

  /** Lets a server be absent for a while. Usually a majority stays. @returns false if the server has to stay */
  #leave(server: Machine, comeBack: () => void): boolean {
    const { servers } = this.#cluster;
    const isNeeded = 2 * (this.#absent.size + 1) >= servers.length;
    if (this.#absent.has(server) || (isNeeded && this.#draw.chance(0.8))) return false;
    this.#keepAway(server, this.#draw.integer(50, isNeeded ? 300 : 800), comeBack);
    return true;
  }

  #keepAway(server: Machine, forMs: number, comeBack: () => void): void {
    const end = () => {
      cancel();
      if (this.#absent.delete(server)) comeBack();
    };
    const cancel = this.#cluster.clock.schedule(forMs, end);
    this.#absent.set(server, { keep: cancel, end });
  }

  #stop(server: Machine, stop: () => void): void {
    if (this.#leave(server, () => this.#restart(server))) stop();
  }

  #restart(server: Machine): void {
    server.crash();
    server.start();
  }

  #isolate(server: Machine): void {
    const { network, servers } = this.#cluster;
    const others = servers.map(({ name }) => name).filter((name) => name !== server.name);
    const join = () => {
      for (const other of others) {
        network.join(server.name, other);
        network.join(other, server.name);
        // Otherwise a call whose message was lost would wait for its long timeout.
        network.port(other)?.broke(server.address);
        network.port(server.name)?.broke(`${other}:7420`);
      }
    };
    if (this.#leave(server, join)) network.partition([[server.name], others]);
  }

  /**
   * Transfers the leadership, usually not to the server that is behind. The length of the new leader's journal decides whether
   * that one gets a snapshot or entries, so the extremes are preferred.
   */
  async #transfer(behind: Machine, journal: "shortest" | "longest"): Promise<void> {
    const draw = this.#draw;
    const firstIndexOf = ({ node, entry }: PlacedReplica) =>
      node.work.journal.firstIndex(entry.replicaId);
    const others = this.#cluster
      .replicas()
      .filter(({ server }) => !this.#absent.has(server) && (server !== behind || draw.chance(0.1)))
      .sort((one, other) => firstIndexOf(one) - firstIndexOf(other));
    const target = draw.chance(0.1) ? draw.any(others) : others.at(journal === "longest" ? 0 : -1);
    const replicaId =
      target?.raft.role === "leader" && journal === "longest" ? undefined : target?.entry.replicaId;
    await this.#workload.generate(({ leader }) => leader.raft.transferLeadership(replicaId));
  }

  #setLinks(faults = {}): void {
    const latencyMsMax = this.#draw.scaled(1, 30);
    this.#cluster.network.setAll({ ...GOOD_LINK, latencyMsMax, ...faults });
  }

  #corrupt(): void {
    const server = this.#corrupting;
    const id = this.#cluster.replicas()[0]?.entry.id;
    if (id === undefined) return;
    const files = [...server.disk.sizes()].filter(
      ([path, size]) => path.startsWith(`${topicDir(id)}/`) && size > 0,
    );
    const [path, size] = this.#draw.any(files) ?? [];
    if (path === undefined || size === undefined) return;
    const at = this.#draw.integer(0, size - 1);
    this.#cluster.trace(() => `${server.name} corrupts byte ${at} of ${path}`);
    this.#cluster.corrupted.add(server);
    server.disk.corrupt(path, at);
  }
}
