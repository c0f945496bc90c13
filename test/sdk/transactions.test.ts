// @runtimes bun

// Goal: a transaction takes effect once or not at all, and its errors never claim more than is known. What all libraries
// share is in test/clients/scenarios/cases/transactions.ts.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fromBinary } from "@bufbuild/protobuf";
import {
  addMiddleware,
  connect,
  type Handler,
  type Log,
  SchemaError,
  type Transaction,
} from "proglog";
import { createAdmin } from "proglog/admin";
import { testJob } from "proglog/test-helpers";
import { simulate } from "proglog/testing";
import { z } from "zod";
import {
  type CommitRequest,
  CommitRequestSchema,
} from "../../src/gen/proglog/v1/transaction_service_pb.ts";
import { connect as connectWith } from "../../src/sdk/index.ts";
import { FULL_RUN_ONLY } from "../support/test-scope.ts";
import { textsOf, useServer } from "./support.ts";

let log: Log;
let address: string;
useServer(
  (client, server) => {
    log = client;
    address = server.address;
  },
  { sync: "none" },
);

const NUMBERS = { schema: z.number() };

type Fault = (send: () => Promise<Response>) => Promise<Response>;

/** A client whose commits meet these faults in turn. */
function faulty(...faults: Fault[]) {
  const commits: CommitRequest[] = [];
  const client = connectWith(address, {}, (url, init) => {
    const send = () => fetch(url, init);
    if (!url.endsWith("/Commit")) return send();
    commits.push(fromBinary(CommitRequestSchema, init.body));
    return faults.shift()?.(send) ?? send();
  });
  return { client, commits };
}

const loseResponse: Fault = async (send) => {
  await send();
  throw new Error("connection reset");
};

test(
  "concurrent transfers across partitions keep the total in every snapshot",
  FULL_RUN_ONLY,
  async () => {
    await log.createTopic("accounts", { partitions: 3 });
    const accounts = log.topic("accounts", NUMBERS);
    const names = ["a", "b", "c", "d"];
    const transfer = (from: string, to: string) =>
      log.transaction(async (transaction) => {
        const [source, target] = await transaction.latest(accounts, [from, to]);
        transaction.append(accounts, { key: from, value: (source?.data ?? 0) - 1 });
        transaction.append(accounts, { key: to, value: (target?.data ?? 0) + 1 });
      });
    const balances = async () =>
      (await log.transaction((one) => one.latest(accounts, names))).map((one) => one?.data ?? 0);
    await Promise.all(
      ["b", "c", "d", "b"].map(async (to) => {
        await transfer("a", to);
        assert.equal(
          (await balances()).reduce((sum, one) => sum + one),
          0,
        );
      }),
    );
    assert.deepEqual(await balances(), [-4, 2, 1, 1]);
  },
);

test("a retry is the same request with its age", async () => {
  const { client, commits } = faulty(loseResponse);
  const topic = await client.createTopic("retried");
  await client.transaction((transaction) => transaction.append(topic, "once"));
  const { retryAge, ...retry } = commits[1] as CommitRequest;
  assert.ok(retryAge !== undefined);
  assert.deepEqual(retry, { ...commits[0] });
  assert.deepEqual(await textsOf(topic.read()), ["once"]);
});

test("a canceled commit has an unknown outcome, and an older server is named", async () => {
  const stop = new AbortController();
  const { client } = faulty(
    (send) => {
      stop.abort();
      return send();
    },
    async () => Response.json({ code: "unimplemented" }, { status: 501 }),
  );
  const topic = await client.createTopic("canceled");
  const work = (transaction: Transaction) => transaction.append(topic, "maybe");
  const options = { signal: stop.signal };
  await assert.rejects(client.transaction(work, options), { code: "canceled", mayBeDone: true });
  await assert.rejects(client.transaction(work, options), { code: "canceled", mayBeDone: false });
  await assert.rejects(client.transaction(work), { message: /0\.11\.0/, mayBeDone: false });
});

test("an invalid output fails the whole transaction, and one that has ended is refused", async () => {
  const topic = await log.createTopic("checked");
  const typed = log.topic("checked", NUMBERS);
  const cases: [(transaction: Transaction) => void, object][] = [
    // @ts-expect-error
    [(one) => one.append(typed, { value: "text" }), SchemaError],
    [(one) => one.append(topic, "x", { delay: 1 } as never), /option "delay"/],
    [(one) => one.append(connect(address).topic("checked"), "x"), /transaction's client/],
  ];
  for (const [stage, expected] of cases) {
    const result = log.transaction((transaction) => {
      transaction.append(topic, "valid");
      stage(transaction);
    });
    await assert.rejects(result, expected);
  }
  const ended = await log.transaction((transaction) => transaction);
  assert.throws(() => ended.append(topic, "late"), /has ended/);
  assert.deepEqual(await textsOf(topic.read()), []);
});

test("a delivery is committed after its topic has grown, but not in a new topic of its name", async () => {
  const admin = createAdmin(log);
  const output = await log.createTopic("results");
  const runOnce = async (name: string, meanwhile: (transaction: Transaction) => Promise<void>) => {
    const topic = await log.createQueue(name, "g");
    await topic.append("input");
    const stop = new AbortController();
    const handle: Handler = (_, { transaction }) => {
      stop.abort();
      return meanwhile(transaction);
    };
    await topic.group("g").run(handle, { signal: stop.signal });
  };
  await runOnce("growing", async (transaction) => {
    await admin.addPartitions("growing", 2, { partitioning: "client" });
    transaction.append(output, "grown");
  });
  await runOnce("replaced", async (transaction) => {
    await admin.deleteTopic("replaced");
    // This leaves an unfinished record with the same offset and delivery ID.
    await runOnce("replaced", () => Promise.reject(new Error("not now")));
    transaction.append(output, "replaced");
  });
  assert.deepEqual(await textsOf(output.read()), ["grown"]);
});

test("a test job shows what its handler has staged", async () => {
  const job = await testJob("input");
  job.transaction.append(log.topic("absent", NUMBERS), { value: 7 });
  const staged = (await job.staged()).map(({ topic, record }) => [topic, record.json()]);
  assert.deepEqual(staged, [["absent", 7]]);
});

test(
  "a worker commits only the outputs of calls that succeed in time, in the order of their key",
  FULL_RUN_ONLY,
  () =>
    simulate({ servers: 1 }, async (simulation) => {
      const logged: string[] = [];
      const write = (message: string) => void logged.push(message);
      const client = simulation.connect({ logger: { warn: write, error: write } });
      addMiddleware(client, { handle: (_, next) => next().catch(next) });
      const [input, output] = [
        await client.createQueue("in", "g"),
        await client.createTopic("out"),
      ];
      await input.appendAll(Array.from({ length: 9 }, (_, value) => ({ key: "k", value })));
      const stop = new AbortController();
      const calls: number[] = [];
      await input.group("g").run(
        async ({ offset }, { transaction, signal }) => {
          const isFirst = !calls.includes(offset);
          calls.push(offset);
          // The other records are acknowledged without a transaction.
          if (offset % 2 === 0) transaction.append(output, `${offset}`);
          if (offset === 4 && isFirst) throw new Error("The middleware retries this");
          if (offset === 8 && isFirst)
            await new Promise((end) => signal.addEventListener("abort", end));
          else if (offset === 8) stop.abort();
        },
        { handlerTimeout: "1s", signal: stop.signal },
      );
      assert.deepEqual(calls, [0, 1, 2, 3, 4, 4, 5, 6, 7, 8, 8]);
      assert.deepEqual(await textsOf(output.read()), ["0", "2", "4", "6", "8"]);
      assert.equal((await createAdmin(client).getGroup("in", "g")).lag, 0);
      assert.equal(logged.length, 1);
    }),
);
