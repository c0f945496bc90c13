import assert from "node:assert/strict";
import type { Log, Transaction } from "proglog";
import type { NodeClients } from "../../../support/child-process/cluster-node.ts";

const ACCOUNT_TOPICS = ["checking", "savings"];
/** Each of these must get exactly one record for each transfer. */
export const BOOKS = ["journal", "debits", "credits"];
export const TOPICS = ["requests", ...ACCOUNT_TOPICS, ...BOOKS];
export const COMPACTED_TOPIC = "savings";
export const GROUP = "tellers";
export const PARTITIONS = 3;

/** Money moves only within a branch, so that an audit of one has a chance to meet no conflict. */
export const BRANCHES = 12;
export const ACCOUNTS_OF_BRANCH = 4;

/** Small, so that compaction removes balances within seconds. */
const COMPACTED = {
  compaction: true,
  compactionMaxLag: { seconds: 2n },
  conflictWindowRecords: 8,
  maxSegmentRecords: 16,
};

export interface Transfer {
  readonly from: number;
  readonly to: number;
  readonly amount: number;
}

export async function createBank({ groups, topics }: NodeClients): Promise<void> {
  for (const topic of TOPICS) {
    const settings = { partitions: PARTITIONS, ...(topic === COMPACTED_TOPIC && COMPACTED) };
    await topics.createTopic({ topic, settings });
  }
  const settings = { lease: { seconds: 5n }, maxAttempts: 100, retryDelay: { nanos: 100e6 } };
  await groups.createGroup({ topic: "requests", group: GROUP, settings });
}

/** Runs until `log` is closed. For each request, one transaction settles it, changes two balances and writes to the journal. */
export function runTeller(
  log: Log,
  requested: readonly Transfer[],
  onAttempt = () => {},
): Promise<void> {
  const transfer = async (id: string, transaction: Transaction) => {
    const { from, to, amount } = requested[Number(id)] ?? assert.fail(id);
    onAttempt();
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
  return group.run((record, { transaction }) => transfer(record.text(), transaction), {
    concurrency: 2,
  });
}

/** Balances begin at 0, so those of a branch must always add up to 0. @returns the balances */
export async function audit(log: Log, branch: number): Promise<number[]> {
  const balances = await log.transaction((transaction) =>
    Promise.all(accountsOf(branch).map((account) => balanceOf(log, transaction, account))),
  );
  assert.equal(
    balances.reduce((sum, one) => sum + one),
    0,
    `The accounts of branch ${branch} have ${balances}`,
  );
  return balances;
}

/** The numbers of the transfers in a topic, rising. */
export async function readTransfers(log: Log, topic: string): Promise<number[]> {
  const numbers: number[] = [];
  for await (const record of log.topic(topic).read({ from: "start" }))
    numbers.push(Number(record.text()));
  return numbers.sort((left, right) => left - right);
}

/** Asserts that all books and balances have exactly the transfers with these numbers. */
export async function verifyBooks(
  log: Log,
  requested: readonly Transfer[],
  numbers: readonly number[],
): Promise<void> {
  for (const book of BOOKS)
    assert.deepEqual(
      await readTransfers(log, book),
      numbers,
      `The transfers in ${book} differ from the requests`,
    );
  const made = numbers.map((number) => requested[number] ?? assert.fail());
  const expectedOf = (account: number) =>
    made.reduce(
      (sum, { from, to, amount }) =>
        sum + amount * (Number(to === account) - Number(from === account)),
      0,
    );
  for (let branch = 0; branch < BRANCHES; branch += 1)
    assert.deepEqual(
      await audit(log, branch),
      accountsOf(branch).map(expectedOf),
      `The accounts of branch ${branch} have wrong balances`,
    );
}

function accountsOf(branch: number): number[] {
  return Array.from({ length: ACCOUNTS_OF_BRANCH }, (_, at) => branch * ACCOUNTS_OF_BRANCH + at);
}

function topicOf(log: Log, account: number) {
  return log.topic(ACCOUNT_TOPICS[account % ACCOUNT_TOPICS.length] ?? "");
}

async function balanceOf(log: Log, transaction: Transaction, account: number): Promise<number> {
  const [record] = await transaction.latest(topicOf(log, account), [`${account}`]);
  return Number(record?.text() ?? 0);
}
