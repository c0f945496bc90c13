import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import { connect, type Log, LogError, type Transaction } from "proglog";
import { eventually } from "../../../support/eventually.ts";
import { integerFrom } from "../../../support/prng.ts";

const ACCOUNT_TOPICS = ["checking", "savings"];
/** Each of these must get exactly one record for each transfer. */
const BOOKS = ["journal", "debits", "credits"];
export const TOPICS = ["requests", ...ACCOUNT_TOPICS, ...BOOKS];
export const GROUP = "tellers";

/** Money moves only within a branch, so that an audit of one has a chance to meet no conflict. */
const BRANCHES = 12;
const ACCOUNTS_OF_BRANCH = 4;
const REQUEST_PAUSE_MS = 100;
const AUDIT_PAUSE_MS = 500;
/** Customers wait while this many transfers are not booked, so that the rate suits the machine. */
const BACKLOG_MAX = 60;
/** Only turns a hang into a failure. */
export const WAIT_MS_MAX = 300_000;

interface Transfer {
  readonly from: number;
  readonly to: number;
  readonly amount: number;
}

/**
 * Customers request transfers. For each, a teller settles the request, changes two balances and writes to the journal in
 * one native transaction. Balances begin at 0, so those of a branch must always add up to 0.
 */
export class Workload {
  readonly #logs: readonly Log[];
  readonly #random: () => number;
  readonly #count: (what: string) => void;
  readonly #requested: Transfer[] = [];
  /** The numbers of the transfers that a tail of each book has seen. */
  readonly #followed = new Map(BOOKS.map((book) => [book, new Set<number>()]));
  readonly #failures: unknown[] = [];
  #isRequesting = true;
  #isClosed = false;

  constructor(urls: readonly string[], random: () => number, count: (what: string) => void) {
    // Each client prefers another server.
    this.#logs = urls.map((_, at) => connect([...urls.slice(at), ...urls.slice(0, at)]));
    this.#random = random;
    this.#count = count;
    const loops = this.#logs.flatMap((log, at) => [
      this.#work(log),
      this.#follow(log, BOOKS[at] ?? ""),
    ]);
    for (const loop of [...loops, this.#request(), this.#audit()])
      loop.catch((error: unknown) => this.#failures.push(error));
  }

  /** Waits until all books have grown. */
  async whenProgressing(): Promise<void> {
    await this.#whenBooked(this.#bookedCount + 1);
  }

  /** Ends the requests, and compares all books and balances with them. */
  async verify(): Promise<void> {
    this.#isRequesting = false;
    await this.#whenBooked(this.#requested.length);
    for (const book of BOOKS) {
      const numbers: number[] = [];
      for await (const record of this.#log.topic(book).read({ from: "start" }))
        numbers.push(Number(record.text()));
      assert.deepEqual(
        numbers.sort((left, right) => left - right),
        [...this.#requested.keys()],
        book,
      );
    }
    for (let account = 0; account < BRANCHES * ACCOUNTS_OF_BRANCH; account += 1) {
      const expected = this.#requested.reduce(
        (sum, { from, to, amount }) =>
          sum + amount * (Number(to === account) - Number(from === account)),
        0,
      );
      const [record] = await topicOf(this.#log, account).latest([`${account}`]);
      assert.equal(Number(record?.text() ?? 0), expected, `The balance of account ${account}`);
    }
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

  get #bookedCount(): number {
    return Math.min(...Array.from(this.#followed.values(), ({ size }) => size));
  }

  #below(end: number): number {
    return integerFrom(this.#random, 0, end - 1);
  }

  async #whenBooked(count: number): Promise<void> {
    const check = async () => this.#failures.length > 0 || this.#bookedCount >= count;
    await eventually(`${count} transfers in all books`, check, { deadlineMs: WAIT_MS_MAX });
    assert.deepEqual(this.#failures, []);
  }

  async #request(): Promise<void> {
    for (; this.#isRequesting; await pause(REQUEST_PAUSE_MS)) {
      if (this.#requested.length >= this.#bookedCount + BACKLOG_MAX) continue;
      const [first, from] = [
        this.#below(BRANCHES) * ACCOUNTS_OF_BRANCH,
        this.#below(ACCOUNTS_OF_BRANCH),
      ];
      const to = (from + 1 + this.#below(ACCOUNTS_OF_BRANCH - 1)) % ACCOUNTS_OF_BRANCH;
      const id = `${this.#requested.length}`;
      this.#requested.push({ from: first + from, to: first + to, amount: 1 + this.#below(100) });
      await this.#insist(() => this.#log.topic("requests").append({ id, key: id, value: id }));
      this.#count("transfers");
    }
  }

  #work(log: Log): Promise<void> {
    const transfer = async (id: string, transaction: Transaction) => {
      const { from, to, amount } = this.#requested[Number(id)] ?? assert.fail(id);
      this.#count("attempts of tellers");
      for (const [account, change] of [
        [from, -amount],
        [to, amount],
      ] as const) {
        const value = `${(await balanceOf(log, transaction, account)) + change}`;
        transaction.append(topicOf(log, account), { key: `${account}`, value });
      }
      transaction.append(log.topic("journal"), { key: id, value: id });
    };
    const group = log.topic("requests").group(GROUP);
    return this.#insist(() =>
      group.run((record, { transaction }) => transfer(record.text(), transaction), {
        concurrency: 2,
      }),
    );
  }

  /** A transaction that only reads must see no transfer in part. */
  async #audit(): Promise<void> {
    for (; this.#isRequesting; await pause(AUDIT_PAUSE_MS)) {
      const [log, first] = [this.#log, this.#below(BRANCHES) * ACCOUNTS_OF_BRANCH];
      await this.#insist(async () => {
        const balances = await log.transaction((transaction) =>
          Promise.all(
            Array.from({ length: ACCOUNTS_OF_BRANCH }, (_, at) =>
              balanceOf(log, transaction, first + at),
            ),
          ),
        );
        assert.equal(
          balances.reduce((sum, one) => sum + one),
          0,
          `The accounts from ${first} on have ${balances}`,
        );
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

function topicOf(log: Log, account: number) {
  return log.topic(ACCOUNT_TOPICS[account % ACCOUNT_TOPICS.length] ?? "");
}

async function balanceOf(log: Log, transaction: Transaction, account: number): Promise<number> {
  const [record] = await transaction.latest(topicOf(log, account), [`${account}`]);
  return Number(record?.text() ?? 0);
}
