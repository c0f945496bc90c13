import { setTimeout as pause } from "node:timers/promises";
import { MIB, printSize } from "../../../src/base/units.ts";
import type { BudgetUse } from "../../../src/service/admission/budget-use.ts";
import { faultsOfOutcomes, isServed } from "./outcomes.ts";
import type { Measurement } from "./probe.ts";
import type { ProbedServer } from "./probed-server.ts";
import { type Caller, type Flood, MANNERS, type Manner, type Row, type Sender } from "./row.ts";
import { STRANGER } from "./scene.ts";

/** The server may retain this many times what its budgets count: a message has a few copies. */
const COPIES_MAX = 3;

/** It may retain this much more, for its connections and for what the runtime compiles meanwhile. */
const SLACK_BYTES = 1.5 * MIB;

/** A budget counts a message before it refuses the next one, and a single message may be larger than a budget. */
const MESSAGE_BYTES_MAX = 2 * MIB;

/** A budget for responses refuses those that had no reservation when it is overdrawn by this factor. */
const OVERDRAFT = 4;

/** Only a failing test waits this long. */
const PATIENCE_MS = 30_000;

/** Compares what a server's budgets count with what the server retains. */
export class Accounting {
  readonly #server: ProbedServer;
  readonly #patienceMs: number;
  /** What the idle server retained when it was last measured. */
  #idleBytes = 0;

  constructor(server: ProbedServer, patienceMs = PATIENCE_MS) {
    this.#server = server;
    this.#patienceMs = patienceMs;
  }

  /** Sends the row's request in every manner. @returns the faults that were found */
  async check(row: Row): Promise<string[]> {
    const { scene } = this.#server;
    const sender = await row.prepare(scene);
    const callers = await scene.callers();
    const groups = row.count === undefined ? [callers] : callers.map((caller) => [caller]);
    const faults: string[] = [];
    for (const group of [[STRANGER], ...groups]) {
      await scene.setAnonymousAccess(!group.includes(STRANGER));
      for (const manner of MANNERS) {
        const cell = `${group.map(({ name }) => name).join(" and ")}, ${manner}`;
        const found = await this.#checkCell(row, sender, group, manner, cell);
        faults.push(...found.map((fault) => `${cell}: ${fault}`));
      }
    }
    return faults;
  }

  async #checkCell(
    row: Row,
    sender: Sender,
    callers: readonly Caller[],
    manner: Manner,
    cell: string,
  ): Promise<string[]> {
    const server = this.#server;
    const count = row.count ?? sender.encodingCount;
    const floods = await Promise.all(callers.map((caller) => sender.send(caller, manner, count)));
    const faults: string[] = [];
    const seen: Measurement[] = [];
    let held: Measurement;
    try {
      const isAnswered = () => floods.every(({ outcomes }) => outcomes.length === count);
      const ends = manner === "at once" && row.waits !== true;
      if (!ends) await this.#settle(floods, seen);
      else if (!(await this.#until(isAnswered))) faults.push("some requests got no response");
      // A collection of the young generation is much cheaper, and nearly always enough to pass.
      held = await server.measure(ends ? "none" : "minor");
      seen.push(held);
      if (!ends && this.#excessOf(held) > 0) held = await server.measure("major");
      if (ends) held = { ...held, retainedBytes: 0 };
      else await server.scene.serveBystander().catch((error) => faults.push(`bystander: ${error}`));
      for (const [at, flood] of manner === "at once" ? floods.entries() : []) {
        const caller = callers[at] as Caller;
        faults.push(...faultsOfOutcomes(row, caller, flood));
        if (caller.name === "token" && !isServed(row, flood, count))
          faults.push(`no request was served: ${JSON.stringify(flood.outcomes[0])}`);
      }
    } finally {
      for (const flood of floods) flood.close();
    }
    faults.push(...(await this.#untilReleased(seen)), ...overdrawnIn(seen));
    // What the server still has now is stored state, a cache or compiled code. The requests did not hold it.
    if (this.#excessOf(held) > 0) this.#idleBytes = (await server.measure("major")).retainedBytes;
    const [retained, counted] = [held.retainedBytes - this.#idleBytes, countedIn(held)];
    const summary = `retains ${printSize(Math.max(0, retained))} and counts ${printSize(counted)}`;
    if (this.#excessOf(held) > 0) faults.push(`the server ${summary}`);
    if (process.env["VERBOSE"] !== undefined)
      process.stderr.write(`${row.name}, ${cell}: ${summary}\n`);
    return faults;
  }

  #excessOf(held: Measurement): number {
    return held.retainedBytes - this.#idleBytes - COPIES_MAX * countedIn(held) - SLACK_BYTES;
  }

  /** Waits until nothing moves. The checks hold at every moment, so an early end only makes them weaker. */
  async #settle(floods: readonly Flood[], seen: Measurement[]): Promise<void> {
    let last = "";
    let stillCount = 0;
    await this.#until(async () => {
      const now = await this.#server.measure("none");
      seen.push(now);
      const state = `${floods.map(({ progress }) => progress)} ${countedIn(now)}`;
      stillCount = state === last && !now.isBusy ? stillCount + 1 : 0;
      last = state;
      return stillCount === 3;
    });
  }

  async #untilReleased(seen: Measurement[]): Promise<string[]> {
    let left: readonly BudgetUse[] = [];
    await this.#until(async () => {
      const now = await this.#server.measure("none");
      seen.push(now);
      left = now.budgets.filter(({ bytes }) => bytes !== 0);
      return left.length === 0;
    });
    return left.map(({ name, bytes }) => `${name} still counts ${bytes} bytes afterwards`);
  }

  /** @returns false if the condition has not become true in time */
  async #until(isSo: () => boolean | Promise<boolean>): Promise<boolean> {
    for (const endMs = performance.now() + this.#patienceMs; !(await isSo()); await pause(1)) {
      if (performance.now() > endMs) return false;
    }
    return true;
  }
}

/** A reservation for a large request is no memory yet. The budget for requests counts the bytes that arrive. */
function countedIn({ budgets }: Measurement): number {
  const holding = budgets.filter(({ name }) => !name.endsWith("large_requests"));
  return holding.reduce((sum, { bytes }) => sum + bytes, 0);
}

function overdrawnIn(seen: readonly Measurement[]): string[] {
  const faults = new Map<string, string>();
  for (const { name, bytes, bytesMax } of seen.flatMap(({ peaks }) => peaks)) {
    const bound = (name.endsWith("responses") ? OVERDRAFT : 1) * bytesMax + MESSAGE_BYTES_MAX;
    if (bytes > bound) faults.set(name, `${name} counted ${bytes} bytes of ${bytesMax}`);
  }
  return [...faults.values()];
}
