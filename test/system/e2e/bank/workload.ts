import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import { connect, type Log, LogError } from "proglog";
import { eventually } from "../../../support/eventually.ts";
import { integerFrom } from "../../../support/prng.ts";
import {
  ACCOUNTS_OF_BRANCH,
  audit,
  BOOKS,
  BRANCHES,
  runTeller,
  type Transfer,
  verifyBooks,
} from "./books.ts";

const REQUEST_PAUSE_MS = 100;
const AUDIT_PAUSE_MS = 500;
/** Only turns a hang into a failure. */
export const WAIT_MS_MAX = 300_000;

/** Customers request transfers, tellers make them, and auditors and tails check the results meanwhile. */
export class Workload {
  readonly #logs: readonly Log[];
  readonly #random: () => number;
  readonly #count: (what: string) => void;
  readonly requested: Transfer[] = [];
  /** The numbers of the transfers that a tail of each book has seen. */
  readonly #followed = new Map(BOOKS.map((book) => [book, new Set<number>()]));
  readonly #failures: unknown[] = [];
  readonly #backlogMax: number;
  #isRequesting = true;
  #isClosed = false;

  /** @param backlogMax customers wait while this many transfers are not booked, so that the rate suits the machine */
  constructor(
    urls: readonly string[],
    random: () => number,
    count: (what: string) => void,
    backlogMax = 60,
  ) {
    // Each client prefers another server.
    this.#logs = urls.map((_, at) => connect([...urls.slice(at), ...urls.slice(0, at)]));
    this.#random = random;
    this.#count = count;
    this.#backlogMax = backlogMax;
    const loops = this.#logs.flatMap((log, at) => [
      this.#work(log),
      this.#follow(log, BOOKS[at] ?? ""),
    ]);
    for (const loop of [...loops, this.#request(), this.#audit()])
      loop.catch((error: unknown) => this.#failures.push(error));
  }

  /** Waits until all books have grown by `count` transfers. */
  async whenProgressing(count = 1): Promise<void> {
    await this.#whenBooked(this.bookedCount + count);
  }

  /** Ends the requests, and compares all books and balances with them. */
  async verify(): Promise<void> {
    this.#isRequesting = false;
    await this.#whenBooked(this.requested.length);
    await verifyBooks(this.#log, this.requested, [...this.requested.keys()]);
    assert.deepEqual(this.#failures, []);
  }

  async close(): Promise<void> {
    this.#isRequesting = false;
    this.#isClosed = true;
    await Promise.all(this.#logs.map((log) => log.close()));
  }

  get #log(): Log {
    return this.#logs[this.#below(this.#logs.length)] ?? assert.fail();
  }

  get bookedCount(): number {
    return Math.min(...Array.from(this.#followed.values(), ({ size }) => size));
  }

  #below(end: number): number {
    return integerFrom(this.#random, 0, end - 1);
  }

  async #whenBooked(count: number): Promise<void> {
    const check = async () => this.#failures.length > 0 || this.bookedCount >= count;
    await eventually(`${count} transfers in all books`, check, { deadlineMs: WAIT_MS_MAX });
    assert.deepEqual(this.#failures, []);
  }

  async #request(): Promise<void> {
    for (; this.#isRequesting; await pause(REQUEST_PAUSE_MS)) {
      if (this.requested.length >= this.bookedCount + this.#backlogMax) continue;
      const [first, from] = [
        this.#below(BRANCHES) * ACCOUNTS_OF_BRANCH,
        this.#below(ACCOUNTS_OF_BRANCH),
      ];
      const to = (from + 1 + this.#below(ACCOUNTS_OF_BRANCH - 1)) % ACCOUNTS_OF_BRANCH;
      const id = `${this.requested.length}`;
      this.requested.push({ from: first + from, to: first + to, amount: 1 + this.#below(100) });
      await this.#insist(() => this.#log.topic("requests").append({ id, key: id, value: id }));
      this.#count("transfers");
    }
  }

  #work(log: Log): Promise<void> {
    return this.#insist(() =>
      runTeller(log, this.requested, () => this.#count("attempts of tellers")),
    );
  }

  /** A transaction that only reads must see no transfer in part. */
  async #audit(): Promise<void> {
    for (; this.#isRequesting; await pause(AUDIT_PAUSE_MS)) {
      const [log, branch] = [this.#log, this.#below(BRANCHES)];
      await this.#insist(async () => {
        await audit(log, branch);
        this.#count("audits");
      });
    }
  }

  async #follow(log: Log, book: string): Promise<void> {
    const seen = this.#followed.get(book) ?? assert.fail(book);
    for await (const record of log.topic(book).read({ from: "start", follow: true })) {
      const text = record.text();
      assert.ok(!seen.has(Number(text)), `A tail of ${book} got transfer ${text} twice`);
      seen.add(Number(text));
    }
  }

  async #insist(call: () => Promise<unknown>): Promise<void> {
    for (; !this.#isClosed; await pause(REQUEST_PAUSE_MS)) {
      try {
        await call();
        return;
      } catch (error) {
        if (!(error instanceof LogError) || error.reason === "INTERNAL") throw error;
        this.#count(`calls that failed with ${error.reason ?? error.code}`);
      }
    }
  }
}
