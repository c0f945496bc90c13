import { type ChildProcess, spawn } from "node:child_process";
import { appendFileSync, mkdirSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { ClusterNetwork } from "../../test/support/child-process/cluster-network.ts";
import type { Program } from "../compare/install.ts";
import { ServerProcess } from "../compare/server-process.ts";
import type { Addresses, ServerSetup } from "../compare/systems.ts";
import type { Command } from "./applications.ts";

const READY_MS_MAX = 180_000;

export interface Host extends Addresses {
  readonly name: string;
  readonly dir: string;
  readonly server: ServerProcess;
}

/** Three servers, each in its own network namespace, and the processes of their clients. */
export class Testbed {
  readonly dir: string;
  readonly network = ClusterNetwork.make();
  readonly hosts: Host[] = [];
  readonly #clients: ChildProcess[] = [];
  #closed: Promise<void> | undefined;

  /** @param dir is emptied now, and keeps the output of all processes afterwards */
  constructor(dir: string) {
    this.dir = dir;
    rmSync(dir, { recursive: true, force: true });
    mkdirSync(dir, { recursive: true });
  }

  /** @param commandOf returns the complete command line of a server */
  startServers(
    program: Program,
    commandOf: (setup: Omit<ServerSetup, "isSynced">) => readonly string[],
  ): void {
    const all = ["n0", "n1", "n2"].map((name) => {
      const ip = this.network.add(name);
      return { name, client: `${ip}:8400`, peer: `${ip}:8401`, monitor: `${ip}:8402` };
    });
    for (const [index, own] of all.entries()) {
      const dir = join(this.dir, own.name);
      mkdirSync(dir);
      const inNamespace = { ...program, command: this.network.prefixOf(own.name) };
      const server = new ServerProcess(inNamespace, commandOf({ dir, index, own, all }), dir);
      this.hosts.push({ ...own, dir, server });
    }
    for (const { server } of this.hosts) server.launch();
  }

  startClient(
    name: string,
    { command, env }: Command,
    onLine: (line: string) => void,
  ): ChildProcess {
    const [executable = "", ...args] = command;
    const child = spawn(executable, args, { env: { ...process.env, ...env } });
    child.on("error", (error) => this.note(`${name}: ${error.message}`));
    createInterface(child.stdout).on("line", onLine);
    createInterface(child.stderr).on("line", (line) => this.note(`${name}: ${line}`));
    this.#clients.push(child);
    return child;
  }

  note(text: string): void {
    appendFileSync(join(this.dir, "events.log"), `${new Date().toISOString()} ${text}\n`);
  }

  /** Repeats a step of the setup until it succeeds, for as long as all servers run. */
  async retry<Result>(attempt: () => Result | Promise<Result>): Promise<Result> {
    const deadline = performance.now() + READY_MS_MAX;
    let reason = "";
    for (;;) {
      try {
        return await attempt();
      } catch (error) {
        for (const { server } of this.hosts) server.assertRunning();
        if (performance.now() > deadline) throw error;
        if (`${error}` !== reason) this.note(`Waiting: ${error}`);
        reason = `${error}`;
        await sleep(250);
      }
    }
  }

  /** Kills all processes, and removes the network and the servers' data. */
  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    for (const client of this.#clients) client.kill("SIGKILL");
    await Promise.all(this.hosts.map(({ server }) => server.kill()));
    // Without the network, retransmissions of closing connections would follow the default route.
    await sleep(500);
    this.network.close();
    for (const { dir } of this.hosts) {
      const names = readdirSync(dir).filter((name) => name !== "output.log");
      for (const name of names) rmSync(join(dir, name), { recursive: true });
    }
  }
}

export function addressList(hosts: readonly Host[]): string {
  return hosts.map(({ client }) => client).join(",");
}
