// @tiers ci
// @runtimes bun

// Goal: clients that outlive their topic store what they acknowledge, and continue. Method: a server and its commands.

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { connect, type Log } from "proglog";
import { partitionOfKey } from "../../src/base/partitions.ts";
import {
  OpenProducerResponseSchema,
  ProduceResponseSchema,
} from "../../src/gen/proglog/v1/log_service_pb.ts";
import { SystemClock } from "../../src/platform/runtime.ts";
import { BatchSender } from "../../src/sdk/append/batch-sender.ts";
import type { Connected } from "../../src/sdk/connected.ts";
import { connect as connectSource } from "../../src/sdk/index.ts";
import { LogError } from "../../src/sdk/log-error.ts";
import { resumePoint, startSending, toKept } from "../../src/sdk/outbox/sender.ts";
import type { KeptBatch, OutboxStore } from "../../src/sdk/outbox/store.ts";
import type { FetchCalls } from "../../src/sdk/transport/fetch-calls.ts";
import { SeededRandom } from "../../src/testing/random.ts";
import { CliProcess, killLeftovers } from "../support/child-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { textsOf } from "./support.ts";

let dir = "";
let server: LocalServer;
let log: Log;
before(async () => {
  dir = makeDirectory();
  server = await LocalServer.start(join(dir, "data"));
  log = connect(`http://${server.address}`);
});
after(async () => {
  killLeftovers();
  await log.close();
  await server.stop();
  removeDirectory(dir);
});

async function run(...args: string[]): Promise<void> {
  const { code, stderr } = await server.run(args);
  assert.equal(code, 0, stderr);
}

test("the client appends to a topic that was created again, and then restored", async () => {
  const topic = await log.createTopic("client");
  for (let at = 0; at < 3; at += 1) await topic.append("same");
  await run("backup", join(dir, "client"), "client");
  await run("topic", "delete", "client", "--yes");
  await log.createTopic("client");
  assert.equal((await topic.append("between")).offset, 0);
  await run("topic", "delete", "client", "--yes");
  await run("restore", join(dir, "client"), "client");
  assert.equal((await topic.append("same")).offset, 3);
  assert.deepEqual(await textsOf(topic.read()), ["same", "same", "same", "same"]);
});

test("a reader of an outbox continues by time when the topic has other records", async () => {
  const topic = await log.createTopic("reader");
  const timeMs = (await topic.append("seen")).time.getTime();
  assert.equal(await resumePoint(topic, 1, timeMs), 1);
  await run("topic", "delete", "reader", "--yes");
  await log.createTopic("reader");
  await topic.appendAll(["a", "b"]);
  const from = await resumePoint(topic, 1, timeMs);
  assert.deepEqual(await textsOf(topic.read({ from })), ["a", "b"]);
  assert.equal(await resumePoint(topic, 1, undefined), 1);
});

for (const rule of ["client", "key"]) {
  const flags = rule === "client" ? ["--partitioning=client"] : [];
  const grow = (topic: string) => run("topic", "add-partitions", topic, "--total=2", ...flags);

  test(`a reader of an outbox continues within a batch when the topic has grown by ${rule}`, async () => {
    const topic = await log.createTopic(`grown-reader-${rule}`);
    const [seen] = await Promise.all([topic.append("seen"), topic.append("unseen")]);
    await grow(topic.name);
    await topic.append("new", { partition: 1 });
    const from = await resumePoint(topic, 1, seen.time.getTime());
    assert.deepEqual((await textsOf(topic.read({ from }))).sort(), ["new", "unseen"]);
  });

  test(`an outbox finds the batch that it has sent before the topic grew by ${rule}`, async () => {
    const topic = await log.createTopic(`grown-outbox-${rule}`);
    const keys = [..."abcdefgh"];
    await topic.appendAll(
      keys.map((key, at) => ({ key, value: "", headers: { "outbox-id": `box-${at}` } })),
    );
    await grow(topic.name);
    const [numbers, records] = [
      [...keys.keys()],
      keys.map((key) => toKept(topic.name, { key, value: "" })),
    ];
    const found = Promise.withResolvers<readonly number[]>();
    const store = {
      id: "box",
      oldest: async () => ({ topic: topic.name, numbers, records }),
      lease: async () => "mine",
      unsure: async () => numbers.at(-1),
      setUnsure: async () => found.resolve([]),
      endOf: async () => 0,
      sent: async (batch: KeptBatch) => found.resolve(batch.numbers),
      release: async () => {},
    };
    const source = connectSource(`http://${server.address}`) as Connected;
    const sender = startSending(source, store as unknown as OutboxStore, "page", () => false);
    assert.deepEqual(await found.promise.finally(sender.close), numbers);
  });
}

test("produce continues with standard input in a topic that was created again", async () => {
  const topic = await log.createTopic("lines");
  const args = ["produce", "lines", "--producer-id", "p", "--server", server.address];
  const producing = new CliProcess(args);
  producing.write("old\n");
  for await (const _ of topic.read({ follow: true })) break;
  await run("topic", "delete", "lines", "--yes");
  await log.createTopic("lines");
  const { code, stderr } = await producing.end("a\nb\n");
  assert.equal(code, 0, stderr);
  assert.match(stderr, /Topic lines was restored or created again/);
  assert.deepEqual(await textsOf(topic.read()), ["a", "b"]);
});

/** Runs `produce` on a line, replaces its topic, and gives it the `rest` of its input. */
async function produceAcross(
  name: string,
  flags: { old: string[]; new: string[]; own: string[] },
  rest: string,
) {
  await run("topic", "create", name, ...flags.old);
  const producing = new CliProcess([
    "produce",
    name,
    "--key-separator",
    " ",
    ...flags.own,
    "--server",
    server.address,
  ]);
  producing.write("a old\n");
  for await (const _ of log.topic(name).read({ follow: true })) break;
  await run("topic", "delete", name, "--yes");
  await run("topic", "create", name, ...flags.new);
  return await producing.end(rest);
}

test("produce does not refuse a line by the size limit of a deleted topic", async () => {
  const flags = { old: ["--max-record-bytes", "1KiB"], new: [], own: [] };
  const { code, stderr } = await produceAcross("grown", flags, `a ${"x".repeat(2_000)}\n`);
  assert.equal(code, 0, stderr);
  assert.deepEqual(await textsOf(log.topic("grown").read()), ["x".repeat(2_000)]);
});

test("produce does not blame a key for the partitions of a deleted topic", async () => {
  const homeOf = (key: string) => partitionOfKey(new TextEncoder().encode(key), 2);
  const other = [..."bcdefg"].find((key) => homeOf(key) !== homeOf("a"));
  const old = ["--partitions", "2"];
  const flags = {
    old,
    new: [...old, "--partitioning", "client"],
    own: ["--partition", `${homeOf("a")}`],
  };
  const { code, stderr } = await produceAcross("unkeyed", flags, `${other} new\n`);
  assert.match(stderr, /the topic was restored or created again with other partitions/);
  assert.equal(code, 3);
});

/** A sender whose second batch gets `second`, as from a server of 0.2.0 after a restore. */
function senderWith(second: Uint8Array | LogError, id?: string) {
  const methods: string[] = [];
  const calls = {
    clock: new SystemClock(),
    random: new SeededRandom(1),
    failureOf: (thrown: LogError) => thrown,
    async callOnce(method: string) {
      const count = methods.push(method.replace("LogService/", ""));
      if (method.endsWith("OpenProducer")) {
        return toBinary(OpenProducerResponseSchema, create(OpenProducerResponseSchema));
      }
      if (count !== 3) return acknowledgement(count, 2_000);
      if (second instanceof LogError) throw second;
      return second;
    },
  };
  const sender = new BatchSender(calls as unknown as FetchCalls, { name: "t" }, 60_000, id);
  return { methods, send: () => sender.send(new Uint8Array(0)) };
}

function acknowledgement(offset: number, timeUs: number, duplicate = false): Uint8Array {
  const fields = { firstOffset: BigInt(offset), appendTimeUnixUs: BigInt(timeUs), duplicate };
  return toBinary(ProduceResponseSchema, create(ProduceResponseSchema, fields));
}

const refused = (reason: string) => new LogError(reason, { code: "aborted", reason });

test("the client opens its producer again when an older server confuses two topics", async () => {
  const refusals = ["PRODUCER_FENCED", "SEQUENCE_GAP", "SEQUENCE_TOO_OLD"].map(refused);
  for (const second of [acknowledgement(1, 1_000, true), ...refusals]) {
    const { methods, send } = senderWith(second);
    await send();
    assert.equal((await send()).firstOffset, 5);
    assert.equal(methods.join(" "), "OpenProducer Produce Produce OpenProducer Produce");
  }
});

test("a duplicate that a proxy has caused is acknowledged, and a shared producer stays fenced", async () => {
  const repeated = senderWith(acknowledgement(3, 2_000, true));
  await repeated.send();
  assert.equal((await repeated.send()).firstOffset, 3);
  const shared = senderWith(refused("PRODUCER_FENCED"), "outbox");
  await shared.send();
  await assert.rejects(shared.send(), { reason: "PRODUCER_FENCED" });
});
