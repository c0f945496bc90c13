import { isBug } from "../../../../src/base/bugs.ts";
import type { LogFields, Logger } from "../../../../src/base/environment.ts";
import { ProglogError } from "../../../../src/base/errors.ts";
import { MIB } from "../../../../src/base/units.ts";
import { Node } from "../../../../src/cluster/node.ts";
import type { LocalReplica } from "../../../../src/cluster/replicas/reconciler.ts";
import type { RaftCore } from "../../../../src/raft/core.ts";
import { PassingCore, PassingPartition } from "../../../../src/testing/passing-core.ts";
import { SimClock } from "../../../../src/testing/sim-clock.ts";
import { SimCrash } from "../../../../src/testing/sim-faults.ts";
import { Machine, type ServerParts } from "../../../../src/testing/sim-machine.ts";
import { SimNetwork } from "../../../../src/testing/sim-network.ts";
import type { Draw } from "../draw.ts";
import { drawSizes } from "../sizes.ts";
import { Violations } from "../violation.ts";
import type { Focus } from "./focus.ts";
import { SPLIT_COUNT_MAX } from "./splits.ts";
import { Versions } from "./versions.ts";
import { WrongOutcome } from "./wrong-outcome.ts";

const POLL_MS = 20;

/** With the usual timeouts, a run would spend most of its time without a leader. */
const SHORT_TIMEOUTS = { tickMs: 50, electionTicks: 6, snapshotTicksMax: 100 };

/** An open replica of the topic under test. */
export interface PlacedReplica extends LocalReplica {
  readonly server: Machine;
  readonly node: Node;
}

interface ClusterOptions {
  /** A replica may apply an entry wrongly. */
  readonly mayErr: boolean;
  readonly focus: Focus | undefined;
  readonly print: ((line: string) => void) | undefined;
}

/** Whole nodes without front ends, on simulated machines, and what the parts of a run share. */
export class Cluster {
  readonly clock = new SimClock();
  readonly violations = new Violations(() => this.clock.monotonicMs());
  readonly network: SimNetwork;
  readonly servers: readonly Machine[];
  /** What has happened, by name. */
  readonly counts = new Map<string, number>();
  /** The servers whose files were corrupted on purpose. */
  readonly corrupted = new Set<Machine>();
  /** The servers that the operator has stopped. */
  readonly stopped = new Set<Machine>();
  readonly wrong: WrongOutcome;
  readonly focus: Focus | undefined;
  /** The topic under test. A restore replaces it. */
  topic = "t";
  /** After a split, the run uses the partition that has the keys of this one. */
  readonly #partition: number;
  /** The entries that any replica has applied. */
  entryCount = 0;
  /** Called when a server starts, before it uses its disk. */
  onStart = async (_server: Machine): Promise<void> => {};
  onOpen = (_node: Node): void => {};
  /** Called when a leader's tiny journal is half full, and drops entries that a replica needs after its copy. */
  onCopyOutrun = (): void => {};
  readonly #nodes = new WeakMap<object, Node>();
  readonly #versions: Versions;
  readonly #print: ((line: string) => void) | undefined;

  constructor(draw: Draw, core: RaftCore, { mayErr, focus, print }: ClusterOptions) {
    this.focus = focus;
    this.#print = print;
    this.#partition = focus?.weights.split ? draw.integer(0, SPLIT_COUNT_MAX - 1) : 0;
    this.network = new SimNetwork({ clock: this.clock, random: draw.fork().random });
    const names = ["a", "b", "c", "d", "e"].slice(0, draw.one([3, 3, 3, 3, 3, 3, 4, 5]));
    this.servers = names.map((name) => {
      const own = draw.fork();
      const server: Machine = new Machine({
        name,
        seed: own.integer(0, 2 ** 30),
        clock: this.clock,
        network: this.network,
        report: (text) => this.violations.report(text),
        makeCore: () => new PassingCore(core, (inner, c) => new PassingPartition(inner.open(c))),
        openServer: (parts) => this.#open(server, parts, own),
        networkOf: (port) => port,
        join: names.map((other) => `${other}:7420`),
        bootstrapExpect: names.length,
        settings: {},
        mayDiverge: () => this.wrong.hasHappened,
        trace: (line) => print?.(line),
        logger: () => this.#loggerOf(server),
      });
      return server;
    });
    this.#versions = new Versions(names, draw.fork());
    // An old server cannot tell whether it is a copy.
    this.wrong = new WrongOutcome(this, draw.fork(), mayErr && !this.#versions.hasOldServers);
  }

  nodeOf({ server }: Machine): Node | undefined {
    return server && this.#nodes.get(server);
  }

  replicaOn(server: Machine, topic = this.topic): PlacedReplica | undefined {
    const node = this.nodeOf(server);
    const entries = node?.work.catalogue.state.partitionsOf(topic) ?? [];
    const replica = node?.work.replicas.get(entries[this.#partition % entries.length]?.id ?? 0);
    return node && replica && { ...replica, server, node };
  }

  replicas(topic = this.topic): PlacedReplica[] {
    return this.servers.flatMap((server) => this.replicaOn(server, topic) ?? []);
  }

  /** The leader with the highest term, unless it is frozen. */
  leader(topic = this.topic): PlacedReplica | undefined {
    const leaders = this.replicas(topic).filter(({ raft }) => raft.isLeaderReady);
    const [leader] = leaders.sort((one, other) => other.raft.term - one.raft.term);
    return leader?.server.life?.clock.isFrozen ? undefined : leader;
  }

  /** The server that leads the catalogue. */
  controller(): { readonly server: Machine; readonly node: Node } | undefined {
    for (const server of this.servers) {
      const node = this.nodeOf(server);
      if (node?.work.catalogue.replica.raft.isLeaderReady) return { server, node };
    }
    return undefined;
  }

  reportsDifference(): boolean {
    return this.replicas().some(({ node }) => node.work.survey.disagreementCount > 0);
  }

  describe(): string {
    return this.replicas().map(describe).join("; ");
  }

  wait(ms: number): Promise<void> {
    return new Promise((resolve) => this.clock.schedule(ms, resolve));
  }

  /** @returns false if the condition does not hold within that time */
  async until(msMax: number, holds: () => boolean | Promise<boolean>): Promise<boolean> {
    const endMs = this.clock.monotonicMs() + msMax;
    while (!(await holds())) {
      if (this.clock.monotonicMs() >= endMs) return false;
      await this.wait(POLL_MS);
    }
    return true;
  }

  /** Makes a call that may be refused, or end with its server. @returns undefined in these cases */
  async attempt<T>(server: Machine, call: () => T | Promise<T>): Promise<T | undefined> {
    const { life } = server;
    if (life === undefined) return undefined;
    try {
      return (await Promise.race([call(), life.over])) ?? undefined;
    } catch (error) {
      if (life.isOver || life.fs.isStopped || error instanceof SimCrash) return undefined;
      const isExpected =
        error instanceof ProglogError &&
        !isBug(error) &&
        (error.reason !== "STORE_CORRUPT" || this.#mayComplain(server));
      if (!isExpected)
        this.violations.report(`${server.name}: ${error instanceof Error ? error.stack : error}`);
      return undefined;
    }
  }

  count(name: string): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
  }

  /** Prints a line if the run is traced. */
  trace(line: () => string): void {
    this.#print?.(`${this.clock.monotonicMs().toFixed(3)} ${line()}`);
  }

  async #open(server: Machine, parts: ServerParts, draw: Draw) {
    await this.onStart(server);
    const sizes = { ...drawSizes(draw), ...this.focus?.sizes };
    // Maintenance writes checkpoints too, so a long journal stays long only if that is rare.
    const isRare = (sizes.checkpointBytes ?? 0) >= MIB;
    const settings = {
      ...sizes,
      raftLimits: { ...sizes.raftLimits, ...SHORT_TIMEOUTS },
      retentionIntervalMs: isRare ? 6_000 : draw.scaled(100, 500),
      ...(this.wrong.isPlanned && { comparisonIntervalMs: draw.scaled(100, 1_000) }),
      ...this.focus?.sizes,
    };
    this.trace(() => `${server.name} has the sizes ${JSON.stringify(settings)}`);
    const node = await Node.open({
      ...parts,
      settings,
      firstTopicId: 1,
      identity: { bootId: parts.bootId, pid: parts.pid, startTime: `${parts.pid}` },
      isAlive: () => false,
    });
    this.#versions.start(server.name, node, () => this.count("comparison with an old server"));
    const { journalBytesMax = Number.POSITIVE_INFINITY } = sizes;
    if (journalBytesMax < MIB) this.#watchCopies(server, node, journalBytesMax);
    if (this.wrong.isPlanned) this.wrong.attach(server, node);
    this.onOpen(node);
    const close = () => node.handOver().then(() => node.close());
    const opened = { topics: node.topics, cluster: node.cluster, close };
    this.#nodes.set(opened, node);
    return opened;
  }

  #watchCopies(server: Machine, { work: { journal } }: Node, journalBytesMax: number): void {
    const setCheckpoint = journal.setCheckpoint.bind(journal);
    journal.setCheckpoint = (replicaId, index, term) => {
      const { entry, raft } = this.replicaOn(server) ?? {};
      const isLeader = entry?.replicaId === replicaId && raft?.isLeaderReady;
      if (isLeader && journal.usedBytes >= journalBytesMax / 2) {
        const progress = raft.status()?.progress ?? [];
        if (progress.some(({ state, next }) => state === "snapshot" && next <= index))
          this.onCopyOutrun();
      }
      setCheckpoint(replicaId, index, term);
    };
  }

  #mayComplain(server: Machine): boolean {
    return this.corrupted.has(server) || server.isDiskFaulty;
  }

  /** Without a wrong outcome, every report of a divergence is false. So is every error or corrupt file of a server with a sound disk. */
  #loggerOf(server: Machine): Logger {
    const { life } = server;
    const log = (level: string) => (message: string, fields?: LogFields, cause?: unknown) => {
      if (life?.isOver || life?.fs.isStopped) return;
      const line = () => `${server.name} ${level}: ${message} ${JSON.stringify(fields)} ${cause}`;
      this.trace(line);
      if (level !== "debug") this.count(`log: ${message}`);
      const isAlarm = level !== "debug" && /diverge|differ|contradict/i.test(message);
      this.wrong.logged(server, message);
      const isTrue = isAlarm && this.wrong.hasHappened;
      if (isTrue && !message.startsWith("Failed")) return;
      const isComplaint = level === "error" || message.startsWith("Found a corrupt file");
      if ((isAlarm && !isTrue) || (isComplaint && !this.#mayComplain(server)))
        this.violations.report(`False alarm: ${line()}`);
    };
    return { debug: log("debug"), info: log("info"), warn: log("warn"), error: log("error") };
  }
}

function describe({ server, node, entry, raft, machine, checkpointer }: PlacedReplica): string {
  const { journal } = node.work;
  const { replicaId } = entry;
  const facts = [
    raft.role,
    `entries ${journal.firstIndex(replicaId)} to ${journal.lastIndex(replicaId)}`,
    `applied ${raft.appliedIndex}`,
    checkpointer.isInstalling && "copying",
    machine.isCompacting && "compacting",
    machine.abortedEraser.isDue && "erasing",
    machine.keyEraser.isDue && "erasing keys",
  ];
  return `${server.name} (${replicaId}): ${facts.filter((fact) => fact !== false).join(", ")}`;
}
