// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Log, type Schema, SchemaError } from "proglog";
import { createAdmin } from "proglog/admin";
import * as v from "valibot";
import { z } from "zod";
import { textsOf, useServer } from "./support.ts";

// Goal: no value passes a schema unchecked in either direction, and no invalid record is passed over silently. The type
// checker tests the types: it fails on a `@ts-expect-error` without an error.

let log: Log;
useServer((client) => {
  log = client;
});

const zod = z.object({ count: z.number(), at: z.string().transform((text) => new Date(text)) });
const valibot = v.object({
  count: v.number(),
  at: v.pipe(
    v.string(),
    v.transform((text) => new Date(text)),
  ),
});
const AT = "2026-01-02T00:00:00.000Z";
const GOOD = { count: 1, at: AT };

const schemas: Record<string, Schema<typeof GOOD, { count: number; at: Date }>> = { zod, valibot };
for (const [name, schema] of Object.entries(schemas)) {
  test(`${name} validates every way to append, and gives readers its output`, async () => {
    await log.createTopic(name);
    const topic = log.topic(name, { schema });
    const bad = { key: "k", value: { count: "1", at: AT } } as never;
    const refused = { name: "SchemaError", message: /schema \(count: /, record: undefined };
    await assert.rejects(topic.append(bad), refused);
    await assert.rejects(topic.appendAll([bad]), refused);
    await assert.rejects(
      topic.transact(["k"], () => [{ value: GOOD }, bad]),
      refused,
    );

    await topic.appendAll([{ key: "k", value: GOOD, id: "one" }]);
    await topic.transact(["k"], ([last]) => [
      { key: "k", value: { ...GOOD, count: (last?.data?.count ?? 0) + 1 } },
    ]);
    const read = [];
    for await (const record of topic.read()) read.push(record);
    assert.deepEqual(
      read.map(({ data }) => data),
      [1, 2].map((count) => ({ count, at: new Date(AT) })),
    );
    assert.equal((await topic.appendAll(read)).count, 2);
  });
}

test("the types come from the schema", async () => {
  await log.createTopic("types");
  const [first, second] = [
    log.topic("types", { schema: zod }),
    log.topic("types", { schema: valibot }),
  ];
  // @ts-expect-error: count is a number
  await assert.rejects(first.append({ value: { count: "1", at: AT } }), SchemaError);
  // @ts-expect-error: at is missing
  await assert.rejects(second.append({ value: { count: 1 } }), SchemaError);
  await second.append({ key: "k", value: GOOD });
  const times: (Date | undefined)[] = [
    (await first.latest(["k"]))[0]?.data?.at,
    (await second.latest(["k"]))[0]?.data?.at,
  ];
  assert.deepEqual(times, [new Date(AT), new Date(AT)]);
  for (const options of [{ shema: zod }, { schema: {} }, { schema: zod, strict: true }]) {
    assert.throws(
      () => log.topic("types", options as never),
      /expected (one of schema|a Standard Schema)/,
    );
  }
});

test("what is validated is the stored JSON", async () => {
  const plain = await log.createTopic("json");
  const dates = log.topic("json", { schema: z.date() });
  await assert.rejects(dates.append({ value: new Date() }), SchemaError);
  const texts = log.topic("json", { schema: z.string() });
  await texts.append({ key: "k", value: "17" });
  await texts.appendAll([{ value: "18" }, { key: "k", isDeletion: true }]);
  assert.deepEqual(await textsOf(plain.read()), ['"17"', '"18"', ""]);
  const [tombstone] = await texts.latest(["k"]);
  assert.deepEqual([tombstone?.isDeletion, tombstone?.data], [true, undefined]);
});

test("a value that readers would get in another form is refused", async () => {
  const plain = await log.createTopic("changed");
  const append = (at: z.ZodType) => {
    const schema = z.object({ id: z.number().default(Math.random), times: z.array(at) });
    return log.topic("changed", { schema }).append({ value: { times: [new Date(AT)] } });
  };
  for (const at of [z.union([z.date(), z.string()]), z.date().catch(new Date(0))])
    await assert.rejects(append(at), /times\.0: Readers would get another value/);
  for (const at of [z.coerce.date(), z.string(), z.unknown()]) await append(at);
  const reused = new Date(AT);
  const appending = log.topic("changed", { schema: z.coerce.date() }).append({ value: reused });
  reused.setTime(0);
  await appending;
  assert.equal((await textsOf(plain.read())).length, 4);
});

test("appends keep their order although validation is asynchronous", async () => {
  const plain = await log.createTopic("order");
  const second = Promise.withResolvers<boolean>();
  const schema = z.number().refine(async (number) => {
    if (number === 2) second.resolve(true);
    return await second.promise;
  });
  const topic = log.topic("order", { schema });
  await Promise.all([topic.append({ value: 1 }), topic.append({ value: 2 }), plain.append("3")]);
  assert.deepEqual(await textsOf(plain.read()), ["1", "2", "3"]);
});

test("an invalid record stops a reader, unless it asks to be told, and a group dead-letters it", async () => {
  const plain = await log.createTopic("mixed");
  await plain.appendAll(["1", { key: "k", value: "not JSON" }, "true", "4"]);
  const topic = log.topic("mixed", { schema: z.number() });
  await assert.rejects(textsOf(topic.read()), /record at offset 1.*not valid JSON/);
  await assert.rejects(topic.latest(["k"]), SchemaError);
  const skipped: number[] = [];
  const valid = topic.read({ onInvalid: ({ record }) => skipped.push(record.offset) });
  assert.deepEqual(
    [await textsOf(valid), skipped],
    [
      ["1", "4"],
      [1, 2],
    ],
  );

  await createAdmin(log).createGroup("mixed", "g", {
    order: "total",
    continuePastDeadLetters: true,
    decodeGrace: 0,
  });
  const stop = new AbortController();
  const handled: number[] = [];
  await topic.group("g").run(({ data }) => handled.push(Number(data)) === 2 && stop.abort(), {
    signal: stop.signal,
  });
  const letters = await createAdmin(log).listDeadLetters("mixed", "g");
  assert.deepEqual(
    [handled, letters.map(({ offset }) => offset)],
    [
      [1, 4],
      [1, 2],
    ],
  );
  assert.match(letters[1]?.reason ?? "", /expected number/);
});
