// @runtimes bun

import assert from "node:assert/strict";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { type CallOptions, type Client, createClient } from "@connectrpc/connect";
import {
  type FollowRequestSchema,
  type FollowResponse,
  FollowService,
} from "../../../src/gen/proglog/v1/follow_service_pb.ts";
import { recordOfValue } from "../../../src/topics/records/record.ts";
import { eventually } from "../../support/eventually.ts";
import {
  bodies,
  clientsOf,
  failsWith,
  startApi,
  text,
  WAYS,
  type Way,
} from "../../support/in-process/api.ts";
import { startPair } from "../../support/in-process/fake-cluster-api.ts";

// Goal: one stream carries many reads that come and go, and none of them is in the way of another. Method: the
// API over topics in memory, by each way that a client may speak.

/** A stream as a client has it. */
class Followed {
  readonly #messages: AsyncIterator<FollowResponse>;
  readonly #client: Client<typeof FollowService>;
  readonly #gone = new AbortController();
  id = "";

  constructor(
    port: number,
    request: MessageInitShape<typeof FollowRequestSchema> = {},
    { way, ...options }: CallOptions & { way?: Way } = {},
  ) {
    this.#client = createClient(FollowService, clientsOf(port, way).transport);
    const { signal } = this.#gone;
    this.#messages = this.#client.follow(request, { ...options, signal })[Symbol.asyncIterator]();
  }

  async next(): Promise<FollowResponse> {
    const { done, value } = await this.#messages.next();
    assert.ok(done !== true, "the stream has ended");
    this.id ||= value.streamId;
    return value;
  }

  /** The next message as text: the id, the values of its records, and why it ended. */
  async nextText(): Promise<string> {
    const { end, read, subscriptionId } = await this.next();
    const values = read?.records.map(({ record }) => new TextDecoder().decode(record?.value));
    return [subscriptionId, ...(values ?? []), ...(end ? [`end ${end.reason}`] : [])].join(" ");
  }

  change(
    ended: readonly number[],
    added: MessageInitShape<typeof FollowRequestSchema>["subscriptions"] = [],
    client = this.#client,
  ): Promise<unknown> {
    return client.changeSubscriptions({ streamId: this.id, endedIds: ended.map(BigInt), added });
  }

  close(): void {
    this.#gone.abort();
  }
}

const of = (id: number, topic: string, more: object = {}) => ({
  id: BigInt(id),
  read: { topic, ...more },
});
const record = (value: string) => recordOfValue(text(value));

for (const way of WAYS) {
  test(`reads come and go in one stream, and one that fails ends alone (${way.name})`, async (t) => {
    const { port, topics } = await startApi(t);
    await topics.create("other", {});
    topics.topic("default").append(record("a"), record("b"));
    const stream = new Followed(port, { subscriptions: [of(1, "default")] }, { way });
    const first = await stream.next();
    assert.equal(first.heartbeatInterval?.seconds, 4n);
    const { subscriptionId, read } = await stream.next();
    assert.deepEqual([subscriptionId, read?.records.length, read?.topicId], [1n, 2, 1n]);
    assert.deepEqual([read?.resumeOffset, read?.highWatermark], [2n, 2n]);
    await stream.change([], [of(2, "missing"), of(3, "other"), of(1, "other")]);
    const answers = [await stream.nextText(), await stream.nextText()];
    assert.deepEqual(answers.toSorted(), ["2 end TOPIC_NOT_FOUND", "3"]);
    topics.topic("other").append(record("c"));
    assert.equal(await stream.nextText(), "3 c");
    await stream.change([1]);
    await eventually("no reader to wait", () => topics.topic("default").openWaits, { is: 0 });
    topics.topic("default").append(record("unseen"));
    await topics.delete("other");
    assert.equal(await stream.nextText(), "3 end TOPIC_NOT_FOUND");
    await stream.change([1, 2, 3], [of(4, "default", { endOffset: 1n })]);
    assert.deepEqual([await stream.nextText(), await stream.nextText()], ["4 a", "4 end "]);
    stream.close();
  });
}

test("why a subscription ended is said as an error is", async (t) => {
  const { port, topics } = await startApi(t);
  topics.topic("default").onConfirm = () => {
    throw new Error("a defect");
  };
  const start = { case: "offset", value: 7n } as const;
  const stream = new Followed(port, { subscriptions: [of(1, "missing")] });
  await stream.next();
  const missing = (await stream.next()).end;
  assert.deepEqual([missing?.code, missing?.metadata], ["not_found", { topic: "missing" }]);
  assert.match(missing?.message ?? "", /"missing"/);
  assert.equal(missing?.retryDelay, undefined);
  await stream.change([], [of(2, "default", { start: { case: "lastRecords", value: 1n } })]);
  assert.equal((await stream.next()).end?.code, "internal");
  topics.topic("default").onConfirm = undefined;
  await stream.change([], [of(3, "default", { start })]);
  const { end } = await stream.next();
  assert.deepEqual([end?.reason, end?.metadata["nextOffset"]], ["OFFSET_OUT_OF_RANGE", "0"]);
  stream.close();
});

test("who has much to read leaves room for the others", async (t) => {
  const { port, topics } = await startApi(t);
  await topics.create("large", {});
  topics.topic("large").append(...bodies(50, 200_000));
  const stream = new Followed(port, { subscriptions: [of(1, "large"), of(2, "default")] });
  await stream.next();
  await stream.next();
  topics.topic("default").append(record("a"));
  const seen: string[] = [];
  while (!seen.includes("2 a")) seen.push((await stream.nextText()).slice(0, 3));
  assert.ok(seen.length < 20, `${seen.length} messages came before`);
  stream.close();
});

// Method: count what is read of two topics when the client of their stream takes nothing, and meanwhile read by another.
test("a client that does not read costs a few messages, and holds up nobody else", async (t) => {
  const { port, topics } = await startApi(t);
  const names = Array.from({ length: 20 }, (_, at) => `large-${at}`);
  const [body = assert.fail()] = bodies(1, 900_000);
  for (const name of names) {
    await topics.create(name, {});
    const topic = topics.topic(name);
    topic.append(...Array.from({ length: 20 }, () => body));
    topic.tailFrom = 20; // all of it is on disk
  }
  const subscriptions = names.map((name, at) => of(at, name));
  const response = await fetch(`http://127.0.0.1:${port}/proglog.v1.FollowService/Follow`, {
    method: "POST",
    headers: { "content-type": "application/connect+json" },
    body: jsonEnvelope({
      subscriptions: subscriptions.map(({ id, read }) => ({ id: `${id}`, read })),
    }),
  });
  const countReads = () => names.reduce((sum, name) => sum + topics.topic(name).readCount, 0);
  let seen = -1;
  while (seen !== countReads()) {
    seen = countReads();
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  assert.ok(seen >= 1 && seen < 20, `${seen} of 400 messages were read`);
  const other = new Followed(port, { subscriptions: subscriptions.slice(0, 2) });
  for (let count = 0; count < 10; count += 1) await other.next();
  other.close();
  await response.body?.cancel();
});

function jsonEnvelope(message: object): Uint8Array<ArrayBuffer> {
  const bytes = new TextEncoder().encode(JSON.stringify(message));
  const envelope = new Uint8Array(5 + bytes.length);
  new DataView(envelope.buffer).setUint32(1, bytes.length);
  envelope.set(bytes, 5);
  return envelope;
}

test("subscriptions are limited, and those that end make room", async (t) => {
  const { port, topics } = await startApi(t, { limits: { streamsMax: 101 } });
  const many = Array.from({ length: 1_000 }, (_, at) => of(at, "default"));
  const stream = new Followed(port, { subscriptions: many });
  await stream.next();
  const { subscriptionCountMax } = await failsWith(
    stream.change([], [of(1_000, "default")]),
    "RATE_LIMITED",
  );
  assert.equal(subscriptionCountMax, "1000");
  await stream.change([0], [of(1_000, "default")]);
  const other = new Followed(port, { subscriptions: many.slice(0, 11) });
  assert.deepEqual(await failsWith(other.next(), "RATE_LIMITED"), { subscriptionCountMax: "1010" });
  stream.close();
  await eventually("no reader to wait", () => topics.topic("default").openWaits, { is: 0 });
  const again = new Followed(port, { subscriptions: many.slice(0, 11) });
  await again.next();
  again.close();
});

// Method: reads that fail at once, while the client takes nothing: a message about each waits for it.
test("subscriptions that have ended count until their client was told", async (t) => {
  const { port } = await startApi(t);
  const stream = new Followed(port);
  await stream.next();
  let added = 0;
  const addMany = async () => {
    for (let round = 0; round < 9; round += 1) {
      const from = 1_000 * round;
      await stream.change(
        [],
        Array.from({ length: 1_000 }, (_, at) => of(from + at, "missing")),
      );
      added += 1_000;
    }
  };
  await failsWith(addMany(), "RATE_LIMITED");
  for (let told = 0; told < added; told += 1) {
    assert.equal((await stream.next()).end?.reason, "TOPIC_NOT_FOUND");
  }
  await stream.change([], [of(9_999, "default")]);
  assert.equal(await stream.nextText(), "9999");
  stream.close();
});

test("any server changes a stream, and topics that others lead are read there", async (t) => {
  const { leader, other } = await startPair(t);
  leader.topics.topic("default").append(record("a"));
  leader.cluster.memberList = other.cluster.memberList = [leader, other].map(
    ({ cluster, address }) => ({
      nodeId: cluster.nodeId,
      address,
      zone: "",
      state: "active",
      isUp: true,
      version: "0",
      featureLevel: 1,
    }),
  );
  const stream = new Followed(other.port);
  await stream.next();
  const elsewhere = createClient(FollowService, leader.clients().transport);
  await stream.change([], [of(1, "default")], elsewhere);
  assert.equal(await stream.nextText(), "1 a");
  leader.topics.topic("default").append(record("b"));
  assert.equal(await stream.nextText(), "1 b");
  await stream.change([1], [], elsewhere);
  await eventually("no reader to wait", () => leader.topics.topic("default").openWaits, { is: 0 });
  await stream.change([], [of(2, "default")], elsewhere);
  await eventually("one reader to wait", () => leader.topics.topic("default").openWaits, { is: 1 });
  stream.close();
  await eventually("no reader to wait", () => leader.topics.topic("default").openWaits, { is: 0 });
  await failsWith(stream.change([], [of(2, "default")], elsewhere), "FOLLOW_NOT_FOUND");
  stream.id = "nobody/0";
  await failsWith(stream.change([]), "FOLLOW_NOT_FOUND");
});

test("a stream without records says that it is alive", async (t) => {
  const { port } = await startApi(t);
  const stream = new Followed(port, { heartbeatInterval: { seconds: 1n } });
  assert.equal((await stream.next()).heartbeatInterval?.seconds, 1n);
  const { end, read, streamId, subscriptionId } = await stream.next();
  assert.deepEqual([end, read, streamId, subscriptionId], [undefined, undefined, "", 0n]);
  stream.close();
});

test("the example of the documentation follows two keys", async (t) => {
  const { port, topics, state } = await startApi(t);
  const { log, transport } = clientsOf(port);
  const document = readFileSync("docs/reference/client-protocol.md", "utf8");
  const [, block = ""] = /```ts\n(import \{ FollowService \}.*?)^```$/ms.exec(document) ?? [];
  const [imported = "", ...lines] = block.replaceAll("console.log(", "printed.push(").split("\n");
  const source = `import { createClient } from "@connectrpc/connect";
${imported.replace('"./gen/', '"../src/gen/')}
export async function run(transport, text, printed) {${lines.join("\n")}}\n`;
  mkdirSync("dist", { recursive: true });
  const program = `dist/follow-${process.pid}.ts`;
  writeFileSync(program, source);
  const { run } = await import(pathToFileURL(program).href).finally(() => rmSync(program));
  const printed: string[] = [];
  const ended = failsWith(run(transport, text, printed), "DRAINING");
  await eventually("the readers to wait", () => topics.topic("default").openWaits, { is: 2 });
  for (const key of ["order-18", "order-19", "order-17"]) {
    await log.produce({ topic: "default", records: [{ key: text(key), value: text(key) }] });
  }
  await eventually("the printed records", () => printed.length, { is: 2 });
  assert.deepEqual(printed.toSorted(), ["1: order-17", "2: order-18"]);
  state.drain();
  await ended;
});

test("a drain ends the stream with its reason, and not each subscription", async (t) => {
  const { port, topics, state } = await startApi(t);
  const stream = new Followed(port, { subscriptions: [of(1, "default")] });
  await stream.next();
  await stream.next();
  await eventually("one reader to wait", () => topics.topic("default").openWaits, { is: 1 });
  const ended = failsWith(stream.next(), "DRAINING");
  state.drain();
  await ended;
});
