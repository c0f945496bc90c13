import { expect, test } from "bun:test";
import { DurableStream, IdempotentProducer, stream } from "@durable-streams/client";

// The official client with its defaults. It runs beside the suite: see scripts/suites/streams.ts.

const servers = process.env.PROGLOG_SERVERS.split(",");

function create(contentType, server = servers[0]) {
  const url = `http://${server}/streams/v1/client/${crypto.randomUUID()}`;
  return DurableStream.create({ url, contentType });
}

/** A producer reports its errors to `onError` only. */
function producerOf(handle, id) {
  const errors = [];
  const producer = new IdempotentProducer(handle, id, { onError: (error) => errors.push(error) });
  return { producer, errors };
}

/** The items of a closed stream. */
async function readAll({ url }, method, options = {}) {
  const response = await stream({ url, ...options });
  const items = [];
  for await (const item of response[method]()) items.push(item);
  return items;
}

test("Official client: a producer appends full batches of short messages", async () => {
  // Of three servers, at least one forwards to the leader.
  for (const server of servers.slice(0, 2)) {
    const handle = await create("application/json", server);
    const { producer, errors } = producerOf(handle, "writer");
    const messages = Array.from({ length: 45_000 }, (_, n) => ({ n, token: "hi" }));
    for (const message of messages) producer.append(JSON.stringify(message));
    await producer.close();
    expect(errors).toEqual([]);
    expect(await readAll(handle, "jsonStream")).toEqual(messages);
  }
});

test("Official client: concurrent appends, which it sends as one request", async () => {
  const handle = await create("application/json");
  const numbers = Array.from({ length: 12_000 }, (_, n) => n);
  await Promise.all(numbers.map((n) => handle.append(`${n}`)));
  await handle.close();
  expect(await readAll(handle, "jsonStream")).toEqual(numbers);
});

test("Official client: a producer continues after 70 others", async () => {
  const handle = await create("text/plain");
  const writers = Array.from({ length: 71 }, (_, at) => producerOf(handle, `writer-${at}`));
  for (const { producer } of [...writers, writers[0]]) {
    producer.append("x");
    await producer.flush();
  }
  await handle.close();
  expect(writers.flatMap(({ errors }) => errors)).toEqual([]);
  expect((await readAll(handle, "textStream")).join("")).toBe("x".repeat(72));
});

test("Official client: a producer learns that its stream was closed", async () => {
  const handle = await create("text/plain");
  const { producer, errors } = producerOf(handle, "writer");
  producer.append("a");
  await producer.flush();
  await handle.close();
  producer.append("b");
  await producer.flush();
  expect(errors).toHaveLength(1);
});

test("Official client: a long text is read unchanged", async () => {
  const handle = await create("text/plain; charset=utf-8");
  const text = "€😀".repeat(300_000);
  await handle.append(text);
  await handle.close();
  for (const live of [true, "sse"]) {
    const read = (await readAll(handle, "textStream", { live })).join("");
    expect(read === text).toBe(true);
  }
});
