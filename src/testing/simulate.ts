/**
 * A simulated cluster for testing programs that use proglog. See docs/guides/testing.md for examples.
 *
 * Servers, clients, disks, clocks and the network are simulated in the test's own thread. Time advances only when
 * everything is waiting, and then jumps to the next event. All randomness is derived
 * from a seed: the same seed produces the same run.
 */

import { connect } from "proglog";
import { ByteWriter } from "../base/bytes.ts";
import { checkKnown } from "../base/option-names.ts";
import { pause } from "../base/pause.ts";
import type { Node } from "../cluster/node.ts";
import { ERROR_INFO_REASON_TAG } from "../gen/fields.ts";
import { IS_BUN } from "../platform/runtime.ts";
import type { RaftCore } from "../raft/core.ts";
import type { Session } from "../sdk/session.ts";
import type { Platform } from "../sdk/transport/fetch-calls.ts";
import type { ConnectOptions, Log } from "../sdk/types.ts";
import { lagOf } from "../topics/groups/lag.ts";
import { openSimulatedServer, seededCore } from "./open-server.ts";
import { PassingCore } from "./passing-core.ts";
import { integerFrom, makeRandom, SeededRandom } from "./random.ts";
import { SimClock, settle } from "./sim-clock.ts";
import { SimHttp, simFetch } from "./sim-http.ts";
import { isRunning, Machine } from "./sim-machine.ts";
import { SimNetwork } from "./sim-network.ts";
import { SimPort } from "./sim-port.ts";
import type { SimulatedLog, SimulatedServer, Simulation, SimulationOptions } from "./simulation.ts";
import { QUIET_MS, SkippingClock } from "./skipping-clock.ts";

export type { SimulatedLog, SimulatedServer, Simulation, SimulationOptions };

/** `bun test` ends a test after 5 s unless it is told otherwise, and then does not say what the test did. */
const HINT_MS = 4_500;

/** A test is given up after so much simulated time without a call of its own. */
const IDLE_MS_MAX = 600_000;

/** Of clients. Longer than all disturbances. */
const TIMEOUT_MS = 600_000;

const POLL_MS = 20;

/** The calls that a client repeats while it waits. */
const WAITING_CALL = /\/(?:Receive|FindReadyPartitions|GetJob|Check)$/;

/** Between two faults. */
const PAUSE_MS = [200, 3_000] as const;
const DOWN_MS = [100, 8_000] as const;
/** The lease of a record runs out in some of these times. */
const CUT_OFF_MS = [100, 45_000] as const;

/**
 * Starts a simulated cluster, runs `test` against it, and then stops the cluster and closes its clients.
 *
 * `bun test` times out after 5 seconds by default, which may be too short on a busy machine. Raise the limit with `bun
 * test --timeout=60000`.
 *
 * @returns the result of `test`
 * @throws the error that `test` throws, with the seed added to its message
 * @throws {Error} if the test makes no progress for 10 minutes of simulated time
 */
export async function simulate<T>(
  options: SimulationOptions,
  test: (simulation: Simulation) => T | Promise<T>,
): Promise<T> {
  checkKnown(options, { seed: 1, servers: 1 });
  const { seed = 1, servers = 3 } = options;
  if (!Number.isSafeInteger(seed) || seed < 0) {
    throw new TypeError(`Cannot use ${seed} as the seed: expected a non-negative integer`);
  }
  if (servers !== 1 && servers !== 3) {
    throw new TypeError(`Cannot simulate ${servers} servers: expected 1 or 3`);
  }
  await loadClient();
  const cluster = new SimulatedCluster(seed, servers, await seededCore(seed));
  const hint = setTimeout(() => tellTimeout(cluster), HINT_MS);
  try {
    return await cluster.run(test);
  } catch (thrown) {
    throw withSeed(thrown, seed);
  } finally {
    clearTimeout(hint);
    cluster.end();
  }
}

/** `connect` with its undocumented options: a network, a clock and randomness. */
const connectBy = connect as (
  url: readonly string[],
  options: ConnectOptions,
  ...platform: Platform
) => Log;

/** The client loads parts of itself when they are used. That takes real time, in which the clock would go on. */
async function loadClient(): Promise<void> {
  const refuse = () => Promise.reject(new Error("There is no server"));
  const log = connectBy(["http://localhost"], {}, refuse);
  const topic = log.topic("none");
  await log.createTopic("none").catch(() => {});
  await log.createQueue("none", "").catch(() => {});
  await topic.append("", { id: "" }).catch(() => {});
  await topic.latest([]);
  await topic.appendAll([]);
  const signal = AbortSignal.abort();
  await topic.group("none").run(() => {}, { signal });
  await topic
    .group("none")
    .job("0-0")
    .status({ signal })
    .catch(() => {});
  await topic
    .read({ follow: true, signal })
    .next()
    .catch(() => {});
  await loadPartitionCode();
}

/** The code for partitions is loaded when a call names one, or when a server refuses a call because of them. */
async function loadPartitionCode(): Promise<void> {
  const errorInfo = new ByteWriter().u8(ERROR_INFO_REASON_TAG).text("WRONG_PARTITION").finish();
  const details = [
    { type: "google.rpc.ErrorInfo", value: Buffer.from(errorInfo).toString("base64") },
  ];
  const refuse = async () => Response.json({ code: "invalid_argument", details }, { status: 400 });
  const topic = connectBy(["http://localhost"], {}, refuse).topic("none");
  await Promise.allSettled([
    topic.appendAll([""], { partition: 0 }),
    topic.append("", { partition: 0 }),
    topic.latest(["key"]),
    topic.read({ partition: 0 }).next(),
  ]);
}

/** The servers and clients of one simulation, and their time. */
class SimulatedCluster implements Simulation {
  readonly seed: number;
  readonly servers: readonly SimulatedServer[];
  readonly #machines: readonly Machine[];
  readonly #clock = new SimClock();
  readonly #testClock = new SkippingClock(this.#clock);
  /** The latest node of each machine. */
  readonly #nodes = new Map<string, Node>();
  readonly #disconnected = new Set<string>();
  readonly #network: SimNetwork;
  readonly #random: () => number;
  readonly #clients: SimulatedLog[] = [];
  /** Work in progress that is not simulated. */
  readonly #outside = new Set<Promise<unknown>>();
  /** Until then the test has something to wait for. */
  #busyUntilMs = 0;
  /** A defect that a server has shown. */
  #failure: Error | undefined;
  #isOver = false;

  constructor(seed: number, serverCount: number, core: RaftCore) {
    this.seed = seed;
    this.#random = makeRandom(seed);
    this.#network = new SimNetwork({ clock: this.#clock, random: makeRandom(seed + 1) });
    const names = Array.from({ length: serverCount }, (_, at) => `server-${at + 1}`);
    this.#machines = names.map((name) => this.#machine(name, names, core));
    this.servers = this.#machines.map((machine) => this.#server(machine));
  }

  #machine(name: string, names: readonly string[], core: RaftCore): Machine {
    return new Machine({
      name,
      seed: integerFrom(this.#random, 1, 2 ** 31),
      clock: this.#clock,
      network: this.#network,
      report: (text) => {
        this.#failure ??= new Error(`The simulation found a bug in proglog: ${text}`);
      },
      makeCore: () => new PassingCore(core),
      openServer: async (parts) => {
        const server = await openSimulatedServer(parts);
        this.#nodes.set(name, server.node);
        return server;
      },
      networkOf: (port) => port,
      join: names.length === 1 ? [] : names.map((one) => `${one}:7420`),
      bootstrapExpect: names.length === 1 ? 0 : names.length,
      settings: {},
      trace() {},
    });
  }

  #server(machine: Machine): SimulatedServer {
    return {
      name: machine.name,
      get isRunning() {
        return isRunning(machine);
      },
      kill: () => machine.kill(),
      start: async () => {
        machine.start();
        while (!isRunning(machine)) await this.#wait(POLL_MS);
      },
    };
  }

  get passedMs(): number {
    return this.#testClock.monotonicMs();
  }

  /** Starts the servers, and lets time pass until the test has ended. */
  async run<T>(test: (simulation: Simulation) => T | Promise<T>): Promise<T> {
    let isDone = false;
    const result = Promise.all(this.servers.map((server) => server.start()))
      .then(() => test(this))
      .finally(() => {
        isDone = true;
      });
    result.catch(() => {});
    while (!isDone) {
      await settle();
      while (this.#outside.size > 0) {
        await Promise.allSettled(this.#outside);
        await settle();
      }
      if (this.#testClock.isQuiet) this.#skipIdleTime();
      this.#clock.next();
      if (this.#failure !== undefined) throw this.#failure;
      if (this.#testClock.monotonicMs() - this.#busyUntilMs > IDLE_MS_MAX) {
        throw new Error(
          "The test made no progress for 10 minutes of simulated time: check for a promise that never resolves",
        );
      }
    }
    return await result;
  }

  /** An open call would keep the whole simulation in memory. Time has stopped, so nothing can wait for a client to close. */
  end(): void {
    this.#isOver = true;
    for (const server of this.servers) server.kill();
    for (const client of this.#clients) {
      // A client would otherwise wait for its workers before it ends its other calls.
      (client as Partial<Session>).workers?.clear();
      void client.close();
    }
  }

  #skipIdleTime(): void {
    const states = this.#machines
      .filter(isRunning)
      .flatMap(({ name }) => this.#nodes.get(name)?.work.replicas.list() ?? [])
      .map(({ machine }) => machine.state);
    const dueInMs =
      Math.min(...states.map(({ delays }) => delays.waiting.soonestMs)) - this.now().getTime();
    const isBusy =
      this.#disconnected.size > 0 ||
      !this.#machines.every(isRunning) ||
      states.some((topic) =>
        [...topic.groups.all()].some(
          ({ state }) =>
            lagOf(state, topic).lagRecords > 0 ||
            (state.settings.rateMax > 0 && state.settings.ratePeriodMs > QUIET_MS),
        ),
      );
    // A test that waits for a delayed job is not stuck.
    if (Number.isFinite(dueInMs)) this.#touch(dueInMs);
    this.#testClock.skip(isBusy ? 0 : dueInMs);
  }

  connect(options: Parameters<Simulation["connect"]>[0] = {}): SimulatedLog {
    checkKnown(options, { timeoutMs: 1, logger: 1 });
    const { timeoutMs = TIMEOUT_MS, logger } = options;
    const name = `client-${this.#clients.length + 1}`;
    const port = new SimPort(this.#network, { name, address: name, clock: this.#clock });
    const http = new SimHttp(port);
    const log = connectBy(
      this.#machines.map(({ address }) => `http://${address}`),
      { timeoutMs, logger },
      (url, init) => {
        // Others are repeated for ever by readers and members that wait.
        if (/\/Produce(?:Stream)?$/.test(url)) this.#touch(0);
        if (!WAITING_CALL.test(url)) this.#testClock.noteActivity();
        // A call that the test has abandoned stays pending, because nothing would handle its failure.
        return new Promise((resolve, reject) => {
          simFetch(http, url, init).then(resolve, (error) => this.#isOver || reject(error));
        });
      },
      this.#testClock,
      // Seeds `seed` and `seed + 1` belong to the faults and to the network.
      new SeededRandom(this.seed + 2 + this.#clients.length),
    );
    const servers = this.servers.map((server) => server.name);
    const client = Object.assign(log, {
      loseAnswer: () => {
        http.lossCount += 1;
      },
      disconnect: () => {
        this.#disconnected.add(name);
        this.#network.partition([[name], servers]);
      },
      reconnect: () => {
        this.#disconnected.delete(name);
        this.#testClock.noteActivity();
        for (const server of servers) {
          this.#network.join(name, server);
          this.#network.join(server, name);
        }
      },
    });
    this.#clients.push(client);
    return client;
  }

  async leader(topic: string): Promise<SimulatedServer> {
    for (;;) {
      const routes = this.#machines.map(
        ({ server }) => server?.cluster.routePartition({ topic }, "leader").kind,
      );
      const at = routes.indexOf("here");
      // A server that was just deposed may not know it.
      if (at >= 0 && at === routes.lastIndexOf("here")) return this.servers[at] as SimulatedServer;
      if (routes.every((kind) => kind === "missing"))
        throw new Error(`Cannot find the leader of topic "${topic}": the topic does not exist`);
      await this.#wait(POLL_MS);
    }
  }

  now(): Date {
    return new Date(this.#clock.wallUs() / 1_000);
  }

  async sleep(ms: number): Promise<void> {
    if (!(ms >= 0 && ms < Number.POSITIVE_INFINITY)) {
      throw new TypeError(`Cannot sleep for ${ms} ms: expected a finite, non-negative number`);
    }
    this.#touch(ms);
    await this.#wait(ms);
  }

  /** Breaks one thing after the other for a time, and then repairs everything. */
  async disturb(ms: number): Promise<void> {
    const [random, servers, clients] = [this.#random, this.servers, this.#clients];
    const lasting = ([min, max]: readonly [number, number]) =>
      this.sleep(integerFrom(random, min, max));
    const repairs: Promise<void>[] = [];
    const endMs = this.now().getTime() + ms;
    for (;;) {
      await lasting(PAUSE_MS);
      if (this.now().getTime() >= endMs) break;
      const dice = random();
      const client = clients[integerFrom(random, 0, clients.length - 1)];
      if (dice < 0.4) {
        // The others are a majority.
        if (!servers.every(({ isRunning }) => isRunning)) continue;
        const at = integerFrom(random, 0, servers.length - 1);
        if (dice < 0.2) servers[at]?.kill();
        else this.#machines[at]?.crash();
        repairs.push(lasting(DOWN_MS).then(() => servers[at]?.start()));
      } else if (dice < 0.8) {
        client?.loseAnswer();
      } else {
        client?.disconnect();
        repairs.push(lasting(CUT_OFF_MS).then(() => client?.reconnect()));
      }
    }
    await Promise.all(repairs);
  }

  async outside<T>(work: () => T | Promise<T>): Promise<T> {
    const running = Promise.resolve().then(work);
    this.#outside.add(running);
    try {
      return await running;
    } finally {
      this.#outside.delete(running);
      this.#touch(0);
    }
  }

  #touch(forMs: number): void {
    this.#busyUntilMs = Math.max(this.#busyUntilMs, this.#testClock.monotonicMs() + forMs);
  }

  #wait(ms: number): Promise<void> {
    this.#testClock.noteActivity();
    return pause(this.#testClock, ms);
  }
}

let hasTold = false;

function tellTimeout(cluster: SimulatedCluster): void {
  if (hasTold || !IS_BUN) return;
  hasTold = true;
  const passed = `${Math.round(cluster.passedMs / 1_000)} s of simulated time`;
  process.stderr.write(
    `simulate({ seed: ${cluster.seed} }) has run for ${HINT_MS / 1_000} s (${passed}). By default, Bun fails a test after 5 s. ` +
      "To raise the limit, run: bun test --timeout=60000\n",
  );
}

/** The same error, which also says how to get it again. Runners print the message or the stack. */
function withSeed(thrown: unknown, seed: number): unknown {
  if (!(thrown instanceof Error)) return thrown;
  const { message, stack = "" } = thrown;
  const told = `${message}\n(simulated with seed ${seed})`;
  try {
    thrown.message = told;
    thrown.stack = stack.replace(message, () => told);
  } catch {
    // A frozen error stays as it is.
  }
  return thrown;
}
