import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Bench } from "../rpc/bench-directory.ts";
import { type Flags, runGenerator } from "./generator.ts";
import type { Sample } from "./results.ts";
import { reserveAddresses, ServerProcess } from "./server-process.ts";
import type { Addresses, InstalledSystem } from "./systems.ts";

/** Three JVMs can take minutes to start on a busy machine. */
const READY_MS_MAX = 240_000;
const RETRY_MS = 250;

export interface DeploymentOptions {
  readonly serverCount: number;
  readonly isSynced: boolean;
  /** The size of the records that test whether the servers are ready. The default is 100. */
  readonly recordBytes?: number;
  /** Tests whether the first server is ready, instead of an append by the generator. It throws if not. */
  readonly probe?: (address: string) => Promise<void>;
}

/** The servers of one system, on loopback and with a directory each. */
export class Deployment {
  readonly system: InstalledSystem;
  readonly dir: string;
  readonly addresses: Addresses[] = [];
  readonly servers: ServerProcess[] = [];
  readonly #discarded = new AbortController();

  private constructor(bench: Bench, system: InstalledSystem) {
    this.system = system;
    this.dir = mkdtempSync(bench.directory(`${system.name}-`));
    bench.onEnd(() => this.discard());
  }

  /** Resolves when the servers have accepted an append. If it throws, no server is left running. */
  static async start(
    bench: Bench,
    system: InstalledSystem,
    { serverCount, isSynced, recordBytes = 100, probe }: DeploymentOptions,
  ): Promise<Deployment> {
    const deployment = new Deployment(bench, system);
    const all = deployment.addresses;
    try {
      while (all.length < serverCount) all.push(await reserveAddresses());
      for (const [index, own] of all.entries()) {
        deployment.#launch((dir) =>
          system.configure({ dir, index, own, all, isSynced }, system.program),
        );
      }
      if (probe !== undefined) await deployment.#retry(() => probe(deployment.clientAddress(0)));
      else await deployment.#retry(() => deployment.load({ mode: "fill", size: recordBytes }, 0));
      await deployment.leader();
    } catch (error) {
      await deployment.discard();
      throw error;
    }
    return deployment;
  }

  /** Adds a server to a deployment of proglog, and does not wait for it. */
  async addServer(): Promise<void> {
    const own = await reserveAddresses();
    const index = this.addresses.push(own) - 1;
    const { configure, program } = this.system;
    this.#launch((dir) => [
      ...configure({ dir, index, own, all: [own], isSynced: true }, program),
      ...["--join", this.clientAddress(0)],
    ]);
  }

  /** Kills the servers, starts them again, and waits until `probe` succeeds for the first one. */
  async restart(probe: (address: string) => Promise<void>): Promise<void> {
    await Promise.all(this.servers.map((server) => server.kill()));
    for (const server of this.servers) server.launch();
    await this.#retry(() => probe(this.clientAddress(0)));
  }

  get pids(): number[] {
    return this.servers.map(({ pid }) => pid);
  }

  clientAddress(index: number): string {
    return this.addresses[index]?.client ?? "";
  }

  /** Waits until a server leads the log. @returns its index */
  async leader(): Promise<number> {
    const { findLeader } = this.system;
    if (findLeader === undefined || this.servers.length === 1) return 0;
    return await this.#retry(async () => {
      const index = await findLeader(this.addresses);
      if (index < 0) throw new Error("The log has no leader, or is not replicated on all servers");
      return index;
    });
  }

  /** Runs the generator. It calls the server `first`, which is the leader by default. */
  async load(flags: Flags, first?: number, signal?: AbortSignal): Promise<Sample> {
    const start = first ?? (await this.leader());
    const clients = this.addresses.map(({ client }) => client);
    const target = {
      system: this.system.client ?? this.system.name,
      addr: [...clients.slice(start), ...clients.slice(0, start)].join(","),
      pids: this.pids.join(","),
    };
    const signals = [this.#discarded.signal, ...(signal === undefined ? [] : [signal])];
    return await runGenerator({ ...target, ...flags }, AbortSignal.any(signals));
  }

  /** Runs another generator, which finds the leaders itself. */
  async run(generator: string, flags: Flags): Promise<Sample> {
    const addr = this.addresses.map(({ client }) => client).join(",");
    const target = { addr, pids: this.pids.join(",") };
    return await runGenerator({ ...target, ...flags }, this.#discarded.signal, generator);
  }

  /** Appends at least this many records, as fast as possible. */
  async fill(records: number, size: number): Promise<void> {
    const batch = this.system.fillBatch ?? 1_000;
    await this.load({ mode: "fill", records, size, batch, inflight: 4 });
  }

  /** Kills the servers and their generators, and deletes the data. */
  async discard(): Promise<void> {
    this.#discarded.abort();
    await Promise.all(this.servers.map((server) => server.kill()));
    rmSync(this.dir, { recursive: true, force: true });
  }

  #launch(configure: (dir: string) => readonly string[]): void {
    this.#discarded.signal.throwIfAborted();
    const dir = join(this.dir, `${this.servers.length}`);
    mkdirSync(dir);
    const server = new ServerProcess(this.system.program, configure(dir), dir);
    this.servers.push(server);
    server.launch();
  }

  async #retry<Result>(attempt: () => Promise<Result>): Promise<Result> {
    const deadline = performance.now() + READY_MS_MAX;
    for (;;) {
      this.#discarded.signal.throwIfAborted();
      try {
        return await attempt();
      } catch (error) {
        for (const server of this.servers) server.assertRunning();
        if (performance.now() > deadline) throw error;
        await sleep(RETRY_MS);
      }
    }
  }
}
