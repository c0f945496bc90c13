import type { Log } from "proglog";
import type { ActorContext } from "../actor-context.ts";
import type { Host } from "../cluster.ts";
import { KEYS } from "../topics.ts";
import { ActiveFaults } from "./faults.ts";
import { type OnWait, Progress } from "./progress.ts";
import { REQUEST_TIMEOUT_MS } from "./request-timeout.ts";

export const BUSY = "busy";
/** Its partitions quiesce between their records. */
export const QUIET = "quiet";
export const READ_TOPICS = [BUSY, QUIET];
/** An open transaction delays readers, so each protocol has a topic for its transactions. */
export const NATIVE_TRANSFERS = "transfers";
export const KAFKA_TRANSFERS = "kafka-transfers";
export const PAGES = "pages";

/** Starts before the first fault, and resolves when it has stopped writing. Readers continue in the background. */
export type Check = (stage: Stage) => Promise<unknown>;

/** What the checks of a run with a faulty minority share. */
export class Stage {
  readonly world: ActorContext;
  readonly faults: ActiveFaults;
  readonly progress: Progress;
  /** With three replicas on five servers, only one server fails, but clients also call servers without a replica. */
  readonly replicationFactor: number;
  /** Each server is the first address of one host, so every fault hits the usual server of some clients. */
  readonly hosts: readonly Host[];

  /** How many hosts run each kind of client. */
  readonly #clientCount: number;

  constructor(world: ActorContext, clientCount: number, onWait?: OnWait) {
    const { cluster } = world;
    this.world = world;
    this.#clientCount = clientCount;
    this.faults = new ActiveFaults(world);
    this.progress = new Progress(world, this.faults, onWait);
    this.replicationFactor = world.chance(0.25) ? 3 : cluster.machines.length;
    this.hosts = cluster.machines.map((_, at) => cluster.addHost(`client-${at + 1}`, at));
  }

  /** Runs `work` on hosts with different usual servers. */
  runClients(work: (host: Host, name: string) => Promise<unknown>): Promise<unknown> {
    const first = this.world.integer(0, this.hosts.length - 1);
    const hosts = [...this.hosts, ...this.hosts].slice(first, first + this.#clientCount);
    return Promise.all(hosts.map((host) => work(host, host.port.name)));
  }

  /** Returns a client whose timeout is too long to rescue it. Some never call a leader directly, as in a browser. */
  connect(host: Host): Log {
    const direct = this.world.chance(0.7);
    return host.connect(this.world.applicationToken, {
      timeoutMs: REQUEST_TIMEOUT_MS,
      ...(!direct && { direct }),
    });
  }

  /** One key has more than half of the records. */
  pickKey(): string {
    return this.world.pick(this.world.chance(0.5) ? KEYS.slice(0, 1) : KEYS);
  }
}
