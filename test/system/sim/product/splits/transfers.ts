import assert from "node:assert/strict";
import type { LogRecord, Transaction } from "proglog";
import { collect } from "../collect.ts";
import { inEachSplitTopic, insistOn } from "./topics.ts";

const ACCOUNTS = Array.from({ length: 8 }, (_, at) => `transfers/${at}`);
const CLIENT_COUNT = 2;

/** A record of an account. Each has the balance and the version that follow from the one before. */
interface Entry {
  readonly transfer: number;
  readonly amount: number;
  readonly balance: number;
  readonly version: number;
}

function entryOf(record: LogRecord | undefined): Entry {
  return record ? JSON.parse(record.text()) : { transfer: -1, amount: 0, balance: 0, version: 0 };
}

/** Moves amounts between keys in native transactions. Each takes effect once or not at all, and all balances add up to 0. */
export const SPLIT_TRANSFERS = inEachSplitTopic(
  ["split: transfer committed", "split: balances compared"],
  (world, { name }) => {
    const host = world.cluster.addHost(`transfers-of-${name}`);
    const log = host.connect(world.cluster.administratorToken);
    const topic = log.topic(name);
    const outcomes: ("committed" | "refused" | "unknown")[] = [];

    const transferOnce = async () => {
      const transfer = outcomes.push("unknown") - 1;
      const from = world.pick(ACCOUNTS);
      const keys = [from, world.pick(ACCOUNTS.filter((key) => key !== from))];
      const move = async (transaction: Transaction) => {
        const before = (await transaction.latest(topic, keys)).map(entryOf);
        // A split often falls between the reads and the commit.
        await world.sleep(0, 1_500);
        return keys.map((key, at) => {
          const { balance, version } = before[at] ?? assert.fail();
          const amount = at === 0 ? -transfer : transfer;
          const entry = { transfer, amount, balance: balance + amount, version: version + 1 };
          transaction.append(topic, { key, value: JSON.stringify(entry) });
          return entry.version;
        });
      };
      const { failure, value: versions } = await world.attempt(() => log.transaction(move));
      if (failure !== undefined) {
        assert.doesNotMatch(`${failure.reason}`, /PARTITION|TOPIC_/, failure.message);
        if (!failure.mayBeDone) outcomes[transfer] = "refused";
        return;
      }
      outcomes[transfer] = "committed";
      world.count("split: transfer committed");
      for (const [at, key] of keys.entries()) {
        const read = await world.attempt(() => topic.latest([key]));
        if (read.value !== undefined && entryOf(read.value[0]).version < (versions[at] ?? 0))
          world.report(`A read of ${key} misses transfer ${transfer}`);
      }
    };
    const compareBalances = async () => {
      const records = await log.transaction((transaction) => transaction.latest(topic, ACCOUNTS));
      const sum = records.reduce((total, record) => total + entryOf(record).balance, 0);
      assert.equal(sum, 0, "A snapshot has a part of a transfer");
      world.count("split: balances compared");
    };

    return {
      async run() {
        await Promise.all([
          ...Array.from({ length: CLIENT_COUNT }, () => world.repeat(300, 2_500, transferOnce)),
          world.repeat(2_000, 8_000, async () => void (await world.attempt(compareBalances))),
        ]);
      },
      async finish() {
        await insistOn(world, `read the balances of ${name}`, compareBalances);
        let records: LogRecord[] = [];
        await insistOn(world, `read ${name}`, async () => {
          records = await collect(topic.read());
        });
        const counts = outcomes.map(() => 0);
        for (const key of ACCOUNTS) {
          let last = entryOf(undefined);
          for (const record of records.filter((one) => `${Buffer.from(one.key)}` === key)) {
            const entry = entryOf(record);
            const expected = { version: last.version + 1, balance: last.balance + entry.amount };
            assert.deepEqual(entry, { ...entry, ...expected }, `An update of ${key} is lost`);
            counts[entry.transfer] = (counts[entry.transfer] ?? 0) + 1;
            last = entry;
          }
        }
        const allowed = { committed: [2], refused: [0], unknown: [0, 2] };
        for (const [transfer, outcome] of outcomes.entries()) {
          const count = counts[transfer] ?? 0;
          const message = `Transfer ${transfer} is ${outcome}, and has ${count} records`;
          assert.ok(allowed[outcome].includes(count), message);
        }
      },
    };
  },
);
