// @tiers fast ci
// @runtimes bun

// Goal: a transaction takes effect once or not at all, and its errors never claim more than is known. What all libraries
// share is in test/system/clients/scenarios/cases/transactions.ts.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import {
  addMiddleware,
  type BatchHandler,
  connect,
  type Handler,
  type Log,
  SchemaError,
  type Transaction,
  type TransactionHandler,
} from "proglog";
import { createAdmin } from "proglog/admin";
import { testJob } from "proglog/test-helpers";
import { simulate } from "proglog/testing";
import { z } from "zod";
import { ErrorInfoSchema } from "../../src/gen/google/rpc/error_details_pb.ts";
import {
  type CommitRequest,
  CommitRequestSchema,
} from "../../src/gen/proglog/v1/transaction_service_pb.ts";
import { connect as connectWith } from "../../src/sdk/index.ts";
import { LogError, toReport } from "../../src/sdk/log-error.ts";
import { fromTier } from "../support/tier.ts";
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

const SILENT = { logger: { warn() {}, error() {} } };

type Fault = (send: () => Promise<Response>, signal: AbortSignal) => Promise<Response>;

/** A client whose commits meet these faults in turn. */
function faulty(...faults: Fault[]) {
  const commits: CommitRequest[] = [];
  const client = connectWith(address, SILENT, (url, init) => {
    const send = () => fetch(url, init);
    if (!url.endsWith("/Commit")) return send();
    commits.push(fromBinary(CommitRequestSchema, init.body));
    return faults.shift()?.(send, init.signal) ?? send();
  });
  return { client, commits };
}

const loseResponse: Fault = async (send) => {
  await send();
  throw new Error("connection reset");
};

function refusal(code: string, reason: string, outcome = "none") {
  const info = toBinary(
    ErrorInfoSchema,
    create(ErrorInfoSchema, { reason, metadata: { outcome } }),
  );
  const details = [{ type: "google.rpc.ErrorInfo", value: Buffer.from(info).toString("base64") }];
  return async () => Response.json({ code, details }, { status: 400 });
}

const pending = refusal("unavailable", "TRANSACTION_PENDING");

/** Runs a worker on one new record until its handler has been called `count` times. @returns the attempt of each call */
async function attemptsOf(client: Log, name: string, count: number, handle: TransactionHandler) {
  await (await log.createQueue(name, "g")).append("input");
  const stop = new AbortController();
  const attempts: number[] = [];
  await client
    .topic(name)
    .group("g")
    .run(
      (record, delivery) => {
        if (attempts.push(delivery.attempt) === count) stop.abort();
        return handle(record, delivery);
      },
      { signal: stop.signal },
    );
  return attempts;
}

test(
  "concurrent transfers across partitions keep the total in every snapshot",
  fromTier("ci"),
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

test("a retry is the same request with the age of its first unknown outcome", async () => {
  const { client, commits } = faulty(pending, loseResponse);
  const topic = await client.createTopic("retried");
  await client.transaction((transaction) => transaction.append(topic, "once"));
  assert.deepEqual(commits[1], commits[0]);
  const { retryAge, ...retry } = commits[2] as CommitRequest;
  assert.ok(retryAge !== undefined);
  assert.deepEqual(retry, { ...commits[0] });
  assert.deepEqual(await textsOf(topic.read()), ["once"]);
});

test("a canceled commit has an unknown outcome", async () => {
  const stop = new AbortController();
  const { client } = faulty((send) => {
    stop.abort();
    return send();
  });
  const topic = await client.createTopic("canceled");
  const work = (transaction: Transaction) => transaction.append(topic, "maybe");
  const options = { signal: stop.signal };
  await assert.rejects(client.transaction(work, options), { code: "canceled", mayBeDone: true });
  await assert.rejects(client.transaction(work, options), { code: "canceled", mayBeDone: false });
});

test("an invalid output fails the whole transaction, and one that has ended is refused", async () => {
  const topic = await log.createTopic("checked");
  const typed = log.topic("checked", NUMBERS);
  const cases: [(transaction: Transaction) => void, object][] = [
    // @ts-expect-error
    [(one) => one.append(typed, { value: "text" }), SchemaError],
    [(one) => one.append(topic, "x", { ifNextOffset: 1 } as never), /option "ifNextOffset"/],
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
    const topic = await log.createTopic(name);
    await admin.createGroup(name, "g", { order: "none" });
    await topic.append("input");
    const stop = new AbortController();
    const handle: TransactionHandler = (_, { transaction }) => {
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
  fromTier("ci"),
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

test("an expired condition and a forgotten commit use no attempt", async () => {
  const { client } = faulty(
    refusal("aborted", "CONDITION_EXPIRED"),
    refusal("failed_precondition", "COMMIT_UNKNOWN", "unknown"),
  );
  const output = await client.createTopic("remembered");
  const handle: TransactionHandler = (_, { transaction }) => transaction.append(output, "once");
  assert.deepEqual(await attemptsOf(client, "forgotten", 3, handle), [1, 1, 1]);
  assert.deepEqual(await textsOf(output.read()), ["once"]);
});

for (const method of ["GetLatest", "Commit"])
  test(`an error uses no attempt while ${method} cannot tell the state of the keys`, async () => {
    const client = connectWith(address, { ...SILENT, timeoutMs: 1 }, (url, init) =>
      url.endsWith(`/${method}`) ? pending() : fetch(url, init),
    );
    const attempts = await attemptsOf(client, method, 2, async (_, { transaction }) => {
      for (const key of ["a", "b"]) await transaction.latest(client.topic(method), [key]);
      throw new Error("the keys disagree");
    });
    assert.deepEqual(attempts, [1, 1]);
  });

test("the deadline of a shutdown ends the request of a commit, and releases its record", async () => {
  const stop = new AbortController();
  let request: AbortSignal | undefined;
  const { client } = faulty((_, signal) => {
    request = signal;
    stop.abort();
    return new Promise((_, reject) => signal.addEventListener("abort", reject));
  });
  const topic = await client.createQueue("slow", "g");
  await topic.append("input");
  const options = { signal: stop.signal, shutdownTimeout: 1 };
  await topic.group("g").run((_, { transaction }) => transaction.append(topic, "x"), options);
  assert.equal(request?.aborted, true);
  assert.deepEqual(await attemptsOf(log, "slow", 2, () => {}), [1, 1]);
});

test("a handler that uses no transaction can be called without one, and its JSON has none", async () => {
  const job = await testJob("input");
  const { record, attempt, idempotencyKey, signal, retryAfter, fail } = job;
  const delivery = { attempt, idempotencyKey, signal, retryAfter };
  const one: Handler = (_, given) => JSON.stringify(given);
  const batch: BatchHandler = (jobs) => JSON.stringify(jobs);
  const withTransaction = { ...delivery, transaction: job.transaction };
  assert.equal(one(record, withTransaction), one(record, delivery));
  assert.equal(batch([job], job), batch([{ record, ...delivery, fail }], { signal }));
});

test("handlers that contend for a key leave it to each other", fromTier("ci"), () =>
  simulate({ servers: 1, seed: 1 }, async (simulation) => {
    const client = simulation.connect();
    const input = await client.createQueue("in", "g");
    const sums = await client.createTopic("sums");
    await input.appendAll(Array.from({ length: 200 }, () => "input"));
    const stop = new AbortController();
    let calls = 0;
    await input.group("g").run(
      async (_, { transaction }) => {
        calls += 1;
        const sum = (await transaction.latest(sums, ["k"]))[0]?.json<number>() ?? 0;
        await simulation.sleep(20);
        transaction.append(sums, { key: "k", value: sum + 1 });
        if (sum === 20) stop.abort();
      },
      { concurrency: 8, signal: stop.signal },
    );
    assert.ok(calls < 4 * 20, `${calls} calls`);
  }),
);

test("a timeout does not hide why a transaction was held up", () => {
  const { reason, mayBeDone } = toReport(
    new LogError("late", { code: "deadline_exceeded", mayBeDone: true }),
    new LogError("held", { code: "unavailable", reason: "TRANSACTION_PENDING" }),
  );
  assert.deepEqual([reason, mayBeDone], ["TRANSACTION_PENDING", true]);
});

test("invalid arguments of a transaction are explained", async () => {
  const topic = await log.createTopic("arguments");
  const cases: [(transaction: Transaction) => unknown, RegExp][] = [
    ["work" as never, /a transaction.*a function/],
    [
      (one) => one.append(topic, "x", { delay: 1, notBefore: new Date() }),
      /both delay and notBefore/,
    ],
    [(one) => one.latest(topic, Array(1_001).fill("k")), /an array of up to 1000/],
  ];
  for (const [work, message] of cases) await assert.rejects(log.transaction(work), message);
});

test("a transaction reads its own outputs, and keys of several partitions", async () => {
  const topic = await log.createTopic("spread", { partitions: 3 });
  const keys = [..."abcdef"];
  await topic.appendAll(keys.map((key) => ({ key, value: key })));
  const records = await log.transaction((transaction) => {
    transaction.append(topic, { key: "a", value: "staged" });
    return transaction.latest(topic, keys);
  });
  assert.deepEqual(
    records.map((record) => record?.text()),
    ["staged", ..."bcdef"],
  );
});

test("a read searches all partitions if clients choose the partitions of the topic", async () => {
  const topic = await log.createTopic("chosen", { partitions: 2, partitioning: "client" });
  await topic.append({ key: "k", value: "found" }, { partition: 1 });
  const [found] = await log.transaction((one) => one.latest(topic, ["k"]));
  assert.equal(found?.partition, 1);
});

for (const ending of ["returns", "throws"])
  test(`a function that ${ending} after reading an outdated value runs again`, async () => {
    const topic = await log.createTopic(ending);
    await log.transaction(async (transaction) => {
      const [found] = await transaction.latest(topic, ["k"]);
      transaction.append(topic, `saw ${found?.text()}`);
      if (found !== undefined) return;
      await topic.append({ key: "k", value: "new" });
      if (ending === "throws") throw new Error("The key is missing");
    });
    assert.deepEqual(await textsOf(topic.read()), ["new", "saw new"]);
  });

test("no commit is sent for a single read, for an error without reads, or after close()", async () => {
  const { client, commits } = faulty();
  const topic = await client.createTopic("unsent");
  await client.transaction((one) => one.latest(topic, ["k"]));
  await assert.rejects(
    client.transaction(() => Promise.reject(new Error("failed"))),
    /failed/,
  );
  const closed = client.transaction(async (transaction) => {
    transaction.append(topic, "late");
    await client.close();
  });
  await assert.rejects(closed, { code: "canceled", mayBeDone: false });
  assert.deepEqual(commits, []);
});

test("a topic with one partition accepts outputs for partition 0 only", async () => {
  const topic = await log.createTopic("single");
  const appendTo = (partition: number) =>
    log.transaction((one) => one.append(topic, `${partition}`, { partition }));
  await appendTo(0);
  await assert.rejects(appendTo(1), { reason: "TOPIC_NOT_FOUND" });
  assert.deepEqual(await textsOf(topic.read()), ["0"]);
});

test("a conflict proves that an earlier attempt with an unknown outcome had no effect", async () => {
  const { client } = faulty(
    refusal("unavailable", "TRANSACTION_PENDING", "unknown"),
    refusal("aborted", "KEY_CHANGED"),
  );
  const topic = await client.createTopic("concluded");
  let runs = 0;
  await client.transaction((one) => one.append(topic, `run ${++runs}`));
  assert.deepEqual(await textsOf(topic.read()), ["run 2"]);
});

test("outputs keep their order whether they name the partition or only its topic", async () => {
  const topic = await log.createTopic("ordered");
  await log.transaction((transaction) => {
    transaction.append(topic, "a");
    transaction.append(topic, "b", { partition: 0 });
    transaction.append(topic, "c");
  });
  assert.deepEqual(await textsOf(topic.read()), ["a", "b", "c"]);
});
