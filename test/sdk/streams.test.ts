// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type Log } from "proglog";
import { createAdmin } from "proglog/admin";
import { resumeStream, writeStream } from "proglog/streams";
import { CLOCK } from "../../npm/gen/sdk/clock.js";
import { useServer } from "./support.ts";

// Goal: a resumed stream has exactly the bytes that were written, and never ends quietly before its source has.

let log: Log;
let address: string;
useServer((client, server) => {
  [log, address] = [client, server.address];
});

/** A source that the test feeds. */
function source<T = string>() {
  let controller!: ReadableStreamDefaultController<T>;
  const canceled = Promise.withResolvers<unknown>();
  const stream = new ReadableStream<T>({
    start(given) {
      controller = given;
    },
    cancel: canceled.resolve,
  });
  return { stream, controller, canceled: canceled.promise };
}

test("a resumed stream forbids transformation, and keeps the caller's directives", async () => {
  const topic = await log.createTopic("untransformed");
  await (await writeStream(topic, "k", new Blob(["text"]).stream())).finished;
  const directivesOf = async (headers: Record<string, string>) => {
    const response = await resumeStream(topic, "k", { headers });
    await response.text();
    return response.headers.get("cache-control");
  };
  assert.equal(await directivesOf({}), "no-store, no-transform");
  assert.equal(await directivesOf({ "Cache-Control": "no-cache" }), "no-cache, no-transform");
  assert.equal(await directivesOf({ "cache-control": "no-transform" }), "no-transform");
});

test("a stream adapts its records to a low limit of the topic", async () => {
  const topic = await log.createTopic("small-records", { maxRecordBytes: 1_024 });
  const text = Array.from({ length: 3_000 }, (_, at) => `${at}é`).join();
  await (await writeStream(topic, "k", new Blob([text]).stream())).finished;
  assert.equal(await (await resumeStream(topic, "k")).text(), text);
});

test("a stream is refused in a compacted topic, and its key keeps its record", async () => {
  for (const partitions of [1, 2]) {
    const topic = await log.createTopic(`compacted-${partitions}`, {
      compaction: true,
      partitions,
    });
    await topic.append({ key: "k", value: "kept" });
    const { stream, canceled } = source();
    const refusal = { reason: "TOPIC_COMPACTED", message: /"compacted-\d": it is compacted/ };
    await assert.rejects(writeStream(topic, "k", stream), refusal);
    assert.ok((await canceled) instanceof Error);
    assert.equal((await topic.latest(["k"]))[0]?.text(), "kept");
  }
});

test("readers that join at any time get the whole stream", async () => {
  const topic = await log.createTopic("joined");
  const { stream, controller } = source();
  const { finished } = await writeStream(topic, "u/1", stream);
  const early = await resumeStream(topic, "u/1", { headers: { "content-type": "text/x" } });
  const leaving = (await resumeStream(topic, "u/1")).body?.getReader();
  controller.enqueue("Hello \ud83d");
  assert.equal(new TextDecoder().decode((await leaving?.read())?.value), "Hello ");
  await leaving?.cancel();
  const late = await resumeStream(topic, "u/1", { skipBytes: 3, onlyActive: true });
  controller.enqueue("\ude00 world");
  controller.close();
  await finished;
  assert.equal(early.headers.get("content-type"), "text/x");
  assert.equal(await early.text(), "Hello 😀 world");
  assert.equal(await late.text(), "lo 😀 world");
  assert.equal(await (await resumeStream(topic, "u/1")).text(), "Hello 😀 world");
  assert.equal((await resumeStream(topic, "u/1", { onlyActive: true })).status, 204);
  assert.equal((await resumeStream(topic, "u/2")).status, 204);
});

test("a key serves its latest stream, whose chunks may be larger than a record", async () => {
  const topic = await log.createTopic("large");
  const bytes = Uint8Array.from({ length: 1_200_000 }, (_, at) => at % 251);
  for (const content of [bytes.subarray(5, 9), bytes]) {
    await (await writeStream(topic, "k", new Blob([content]).stream())).finished;
    assert.deepEqual(await (await resumeStream(topic, "k")).bytes(), new Uint8Array(content));
  }
});

test("the body fails if the source fails, the writer is silent, or records are missing", async () => {
  const topic = await log.createTopic("broken");
  const readAll = async (key: string, options = {}) => {
    for await (const _ of (await resumeStream(topic, key, options)).body ?? []);
  };
  const failing = source();
  const { finished } = await writeStream(topic, "failed", failing.stream);
  failing.controller.error(new Error("secret"));
  await assert.rejects(finished, /secret/);
  await assert.rejects(readAll("failed"), { code: "aborted", message: /its writer has failed$/ });

  await topic.append({ key: "silent", value: "", headers: { "body-part": "start" } });
  await assert.rejects(readAll("silent", { idleTimeout: 20 }), { code: "deadline_exceeded" });

  await (await writeStream(topic, "trimmed", new Blob(["abc"]).stream())).finished;
  await createAdmin(log).trimTopic("broken", -1);
  await assert.rejects(readAll("trimmed"), { reason: "OFFSET_OUT_OF_RANGE" });

  await topic.append({ key: "other", value: "x" });
  await assert.rejects(readAll("other"), /not part of a stream/);
  await assert.rejects(readAll("other", { skip: 1 }), /option "skip"/);
});

test("an idle writer appends heartbeats, which readers do not see", async () => {
  const topic = await log.createTopic("idle");
  const { stream, controller } = source();
  const { schedule } = CLOCK;
  CLOCK.schedule = (delayMs, callback) => schedule(delayMs === 15_000 ? 1 : delayMs, callback);
  try {
    await writeStream(topic, "k", stream);
    for await (const { offset } of topic.read({ follow: true })) if (offset === 2) break;
  } finally {
    CLOCK.schedule = schedule;
  }
  controller.enqueue("at last");
  controller.close();
  assert.equal(await (await resumeStream(topic, "k")).text(), "at last");
});

test("a writer that cannot append cancels its source", async () => {
  const missing = source();
  const reason = "TOPIC_NOT_FOUND";
  await assert.rejects(writeStream(log.topic("missing"), "k", missing.stream), { reason });
  await missing.canceled;

  const closing = connect(address);
  const { stream, controller, canceled } = source();
  const { finished } = await writeStream(await closing.createTopic("closed"), "k", stream);
  await closing.close();
  controller.enqueue("late");
  await assert.rejects(finished, /closed/);
  await canceled;
});

test("a writer stops when its key is deleted, even if another stream has begun since", async () => {
  const topic = await log.createTopic("deleted", { eraseDeletedKeys: false });
  const write = async (key: string) =>
    (await writeStream(topic, key, new Blob(["new"]).stream())).finished;
  for (const key of ["deleted", "reused"]) {
    const { stream, controller, canceled } = source();
    const { finished } = await writeStream(topic, key, stream);
    await topic.append({ key, isDeletion: true });
    if (key === "reused") await write(key);
    controller.enqueue("late");
    await assert.rejects(finished, { code: "not_found", message: /its key was deleted/ });
    await canceled;
    assert.equal(await (await resumeStream(topic, key)).text(), key === "reused" ? "new" : "");
  }
  const { stream, controller } = source();
  const { finished } = await writeStream(topic, "shared", stream);
  await write("shared");
  controller.close();
  await finished;
});

test("a writer needs no option in a topic that is partitioned by client", async () => {
  const topic = await log.createTopic("placed", { partitions: 3, partitioning: "client" });
  await (await writeStream(topic, "k", new Blob(["text"]).stream())).finished;
  assert.equal(await (await resumeStream(topic, "k")).text(), "text");
});

test("a failed stream is logged unless the program has taken its promise", async () => {
  const logged = Promise.withResolvers<unknown>();
  const errors: unknown[] = [];
  const note = (_: string, { error }: { error?: unknown }) => logged.resolve(errors.push(error));
  const client = connect(address, { logger: { warn: note, error: note } });
  const topic = await client.createTopic("unwatched");
  const [watched, ignored] = [source(), source()];
  const { finished } = await writeStream(topic, "a", watched.stream);
  await writeStream(topic, "b", ignored.stream);
  watched.controller.error(new Error("watched"));
  await assert.rejects(finished, /watched/);
  const error = new Error("ignored");
  ignored.controller.error(error);
  await logged.promise;
  await client.close();
  assert.deepEqual(errors, [error]);
});
