import { setTimeout as pause } from "node:timers/promises";
import type { BudgetUse } from "../../../../src/base/budget-table.ts";
import { KIB, MIB, printSize } from "../../../../src/base/units.ts";
import { isPublic } from "../../../../src/service/access/rules.ts";
import { isAtLeast } from "../../../support/tier.ts";
import { faultsOfOutcomes, isServed } from "./outcomes.ts";
import type { Measurement } from "./probe.ts";
import type { ProbedServer } from "./probed-server.ts";
import { type Caller, type Flood, MANNERS, type Manner, type Row, type Sender } from "./row.ts";
import { STRANGER } from "./scene.ts";

/** The server may retain this many times what its budgets count: a message has a few copies. */
const COPIES_MAX = 3;

/** It may retain this much more, for its connections and for what the runtime compiles meanwhile. */
const SLACK_BYTES = 1.5 * MIB;

/**
 * For a repeated measurement. The buffers of responses that the kernel has taken can survive two major collections, whereas
 * what a request still holds survives all.
 */
const MAJOR_COLLECTIONS_MAX = 4;

/** A budget counts a message before it refuses the next one, and a single message may be larger than a budget. */
const MESSAGE_BYTES_MAX = 2 * MIB;

/** A budget for responses refuses those that had no reservation when it is overdrawn by this factor. */
const OVERDRAFT = 4;

/** A smaller request that is sent slowly costs no more than any other call. */
const LARGE_REQUEST_BYTES = 16 * KIB;

const RETAINS = /the server retains/;

/** Only a failing test waits this long. */
const PATIENCE_MS = 30_000;

/**
 * Anonymous callers and end users are charged by the same code as a token, but to other budgets. In CI they send
 * only these rows, which cover the requests and responses of each protocol. A stranger and a token send every row.
 */
export const ROWS_WITH_ALL_CALLERS = [
  "proglog.v1.LogService/Produce",
  "proglog.v1.LogService/Consume",
  "proglog.v1.LogService/ConsumeStream",
  "proglog.v1.FollowService/Follow",
  "POST /streams with bytes",
  "GET /streams",
  "kafka/Produce with large batches",
  "kafka/Fetch of large records",
];

/** Floods that run together: one for each caller and manner. */
interface Cell {
  readonly callers: readonly Caller[];
  readonly manners: readonly Manner[];
  readonly count: number;
}

/**
 * A caller sends the row's full count, by itself, in the manners that make the server hold the row's cost. Otherwise all
 * callers together send each encoding once in each manner, which is much cheaper.
 */
function cellsOf(
  { count, entrances, waits }: Row,
  { encodingCount, requestBytes = Number.POSITIVE_INFINITY }: Sender,
  callers: readonly Caller[],
  manners: readonly Manner[],
): Cell[] {
  const isCostly = (manner: Manner) =>
    manner === "slowly"
      ? requestBytes > LARGE_REQUEST_BYTES
      : manner === "unread" || waits === true;
  const cellsFor = (some: readonly Caller[], isServed: boolean): Cell[] => {
    const costly = count !== undefined && isServed ? manners.filter(isCostly) : [];
    const others = manners.filter((manner) => !costly.includes(manner));
    const few = Math.min(count ?? encodingCount, encodingCount);
    // Large requests that are slow or unread would make the others wait for their reservations.
    const isSmall = !isServed || requestBytes <= LARGE_REQUEST_BYTES || entrances.some(isKafka);
    const together = isSmall ? [others] : others.map((manner) => [manner]);
    return [
      ...together
        .filter(({ length }) => length > 0)
        .map((group) => ({ callers: some, manners: group, count: few })),
      ...costly.flatMap((manner) =>
        some.map((caller) => ({ callers: [caller], manners: [manner], count: count ?? few })),
      ),
    ];
  };
  // Only Kafka's front end reads the body of a request that it refuses.
  const servesStrangers = entrances.some((name) => isPublic(name) || isKafka(name));
  return [...cellsFor([STRANGER], servesStrangers), ...cellsFor(callers, true)];
}

function isKafka(entrance: string): boolean {
  return entrance.startsWith("kafka/");
}

function nameOf({ callers, manners }: Cell): string {
  return `${callers.map(({ name }) => name).join(" and ")}, ${manners.join(" and ")}`;
}

/** Compares what a server's budgets count with what the server retains. */
export class Accounting {
  readonly #server: ProbedServer;
  readonly #patienceMs: number;
  readonly #repeats: number;
  /** What the idle server retained when it was last measured. */
  #idleBytes = 0;

  constructor(server: ProbedServer, patienceMs = PATIENCE_MS, repeats = 2) {
    this.#repeats = repeats;
    this.#server = server;
    this.#patienceMs = patienceMs;
  }

  /** Sends the row's request as each of its callers. @returns the faults that were found */
  async check(row: Row, manners: readonly Manner[] = MANNERS): Promise<string[]> {
    const { scene } = this.#server;
    const sender = await row.prepare(scene);
    const hasAllCallers = isAtLeast("release") || ROWS_WITH_ALL_CALLERS.includes(row.name);
    const callers = (await scene.callers()).filter(({ name }) => hasAllCallers || name === "token");
    const cells = cellsOf(row, sender, callers, manners);
    // Rows alternate between both orders, which halves the changes of access.
    if (scene.isAnonymousGranted) cells.reverse();
    const faults: string[] = [];
    for (const cell of cells) {
      await scene.setAnonymousAccess(!cell.callers.includes(STRANGER));
      let found = await this.#checkCell(row, sender, cell);
      // A cache or a buffer of the journal may be released between the two measurements. A fault would come again.
      for (let left = this.#repeats; left > 0 && found.some((one) => RETAINS.test(one)); left -= 1)
        found = await this.#checkCell(row, sender, cell, MAJOR_COLLECTIONS_MAX);
      faults.push(...found.map((fault) => `${nameOf(cell)}: ${fault}`));
    }
    return faults;
  }

  async #checkCell(row: Row, sender: Sender, cell: Cell, collectionsMax = 1): Promise<string[]> {
    const server = this.#server;
    const { callers, count, manners } = cell;
    const sent = await Promise.all(
      callers.flatMap((caller) =>
        manners.map(async (manner) => {
          return { caller, manner, flood: await sender.send(caller, manner, count) };
        }),
      ),
    );
    const floods = sent.map(({ flood }) => flood);
    const read = sent.filter(({ manner }) => manner === "at once");
    const faults: string[] = [];
    const seen: Measurement[] = [];
    let held: Measurement;
    try {
      const isAnswered = () => read.every(({ flood }) => flood.outcomes.length === count);
      if (row.waits !== true && !(await this.#until(isAnswered)))
        faults.push("some requests got no response");
      await this.#settle(floods, seen);
      // A collection of the young generation is much cheaper, and often enough to pass.
      held = await server.measure("minor");
      seen.push(held);
      for (let left = collectionsMax; left > 0 && this.#excessOf(held) > 0; left -= 1)
        held = await server.measure("major");
      if (count === row.count)
        await server.scene.serveBystander().catch((error) => faults.push(`bystander: ${error}`));
      for (const { caller, flood } of read) {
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
      process.stderr.write(`${row.name}, ${nameOf(cell)}: ${summary}\n`);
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
      return stillCount === 2;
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
    const startMs = performance.now();
    while (!(await isSo())) {
      const waitedMs = performance.now() - startMs;
      if (waitedMs > this.#patienceMs) return false;
      // The pauses grow, so that a busy machine does not multiply the number of checks.
      await pause(1 + waitedMs / 4);
    }
    return true;
  }
}

/** A reservation for a large request is no memory yet. The budget for requests counts the bytes that arrive, and also what it borrows. */
function countedIn({ budgets }: Measurement): number {
  const holding = budgets.filter(
    ({ name }) => !name.endsWith("large_requests") && name !== "shared",
  );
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
