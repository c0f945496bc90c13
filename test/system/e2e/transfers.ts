import { setTimeout as pause } from "node:timers/promises";
import type { ClusterNode, NodeClients } from "../../support/child-process/cluster-node.ts";
import { integerFrom } from "../../support/prng.ts";
import { Targets, writeFailureOf } from "./checker-targets.ts";

const CALL_MS_MAX = 5_000;
const FIRST_BALANCE = 1_000;

export interface BankOptions {
  readonly nodes: () => readonly ClusterNode[];
  readonly topic: string;
  readonly accounts: number;
  readonly random: () => number;
  /** False: appends without a condition, to see that the sum then changes. */
  readonly hasConditions?: boolean;
}

/** What was done, and what the topic holds afterwards. */
export interface BankReport {
  readonly acknowledged: number;
  /** Attempts that read again, because somebody else had changed one of the accounts. */
  readonly conflicts: number;
  /** Calls whose outcome was unknown, and that were repeated. */
  readonly repeated: number;
  readonly sum: number;
  readonly wantedSum: number;
  /** Transfers that the topic has not exactly once, or that it has and nobody was told of. */
  readonly wrong: readonly string[];
}

/**
 * Accounts as keys of one topic, whose last record has the balance. A transfer reads two of them, and appends two new
 * balances if neither has changed. It is what docs/reference/client-protocol.md describes.
 */
export class Bank {
  readonly #options: BankOptions;
  /** Transfers that a program was told of. */
  readonly acknowledged = new Set<string>();
  #conflicts = 0;
  #repeated = 0;
  #isStopped = false;

  constructor(options: BankOptions) {
    this.#options = options;
  }

  async open(): Promise<void> {
    const { accounts, nodes, topic } = this.#options;
    const records = Array.from({ length: accounts }, (_, account) =>
      recordOf(keyOf(account), FIRST_BALANCE, "opened"),
    );
    await nodes()[0]?.calls.log.produce({ topic, records, expectedNextOffset: 0n });
  }

  /** Ends all programs, when a test has failed. */
  stop(): void {
    this.#isStopped = true;
  }

  /** One program: makes `count` transfers in each of `loops` loops. */
  async run(name: string, loops: number, count: number): Promise<void> {
    const ids = Array.from({ length: loops }, (_, loop) => `${name}-${loop}`);
    await Promise.all(ids.map((id) => this.#transfer(id, count)));
  }

  async #transfer(name: string, count: number): Promise<void> {
    const { nodes, random, topic } = this.#options;
    const targets = new Targets(nodes, random);
    const insist = async <T>(call: (clients: NodeClients) => Promise<T>): Promise<T> => {
      for (;;) {
        try {
          return await call(targets.clients);
        } catch (error) {
          if (isDecided(error) || this.#isStopped) throw error;
          this.#repeated += 1;
          await targets.next();
        }
      }
    };
    const timeout = { timeoutMs: CALL_MS_MAX };
    const { epoch } = await insist(({ log }) =>
      log.openProducer({ topic, producerId: name }, timeout),
    );
    for (let sequence = 0; sequence < count && !this.#isStopped;) {
      const id = `${name}-${sequence}`;
      const keys = this.#twoAccounts();
      const read = await insist(({ log }) => log.getLatest({ topic, keys }, timeout));
      const [from = 0, to = 0] = read.results.map(({ record }) => balanceOf(record?.record?.value));
      const amount = integerFrom(random, 1, 100);
      const [first = keyOf(0), second = keyOf(0)] = keys;
      const hasConditions = this.#options.hasConditions !== false;
      const request = {
        topic,
        topicId: read.topicId,
        ...(hasConditions && { unchangedKeys: keys, unchangedSince: read.readOffset }),
        producer: { id: name, epoch, sequence: BigInt(sequence) },
        records: [recordOf(first, from - amount, id), recordOf(second, to + amount, id)],
      };
      try {
        await insist(({ log }) => log.produce(request, timeout));
        this.acknowledged.add(id);
        sequence += 1;
      } catch (error) {
        const { reason } = writeFailureOf(error);
        if (reason !== "KEY_CHANGED" && reason !== "CONDITION_EXPIRED") throw error;
        this.#conflicts += 1;
        await pause(integerFrom(random, 0, 3)); // so that two of them do not go on hindering each other
      }
    }
  }

  /** Reads the topic from its beginning. */
  async report(): Promise<BankReport> {
    const { accounts, nodes, topic } = this.#options;
    const balances = new Map<string, number>();
    const counts = new Map<string, number>();
    const [node] = nodes();
    const clients = node?.calls ?? undefined;
    const end = await clients?.topics.getTopic({ topic });
    const endOffset = end?.status?.nextOffset ?? 0n;
    for await (const { records } of clients?.log.consumeStream({ topic, endOffset }) ?? []) {
      for (const { record } of records) {
        const { key = new Uint8Array(), value, headers = [] } = record ?? {};
        balances.set(textOf(key), balanceOf(value));
        const id = textOf(headers[0]?.value);
        counts.set(id, (counts.get(id) ?? 0) + 1);
      }
    }
    counts.delete("opened");
    const wrong = [...counts].filter(([id, count]) => count !== 2 || !this.acknowledged.has(id));
    const missing = [...this.acknowledged].filter((id) => !counts.has(id));
    return {
      acknowledged: this.acknowledged.size,
      conflicts: this.#conflicts,
      repeated: this.#repeated,
      sum: [...balances.values()].reduce((sum, balance) => sum + balance, 0),
      wantedSum: accounts * FIRST_BALANCE,
      wrong: [...wrong.map(([id, count]) => `${id} ${count} times`), ...missing],
    };
  }

  #twoAccounts(): Uint8Array[] {
    const { accounts, random } = this.#options;
    const first = integerFrom(random, 0, accounts - 1);
    const second = (first + integerFrom(random, 1, accounts - 1)) % accounts;
    return [keyOf(first), keyOf(second)];
  }
}

/** True when another try would get the same answer. */
function isDecided(error: unknown): boolean {
  const { isRefusal, isRetryable } = writeFailureOf(error);
  return isRefusal && !isRetryable;
}

const keyOf = (account: number): Uint8Array => new TextEncoder().encode(`account-${account}`);
const textOf = (bytes: Uint8Array | undefined): string => new TextDecoder().decode(bytes);
const balanceOf = (value: Uint8Array | undefined): number => Number(textOf(value));

function recordOf(key: Uint8Array, balance: number, transfer: string) {
  const value = new TextEncoder().encode(`${balance}`);
  return { key, value, headers: [{ name: "transfer", value: new TextEncoder().encode(transfer) }] };
}
