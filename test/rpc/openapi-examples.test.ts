// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import type { JsonObject } from "@bufbuild/protobuf";
import { startServer } from "../support/in-process/start-server.ts";
import { type Description, examplesIn, type JsonCall } from "../support/openapi.ts";

// Goal: what the description and the errors tell a user of JSON works as it is written. Method: send the examples to a
// real server, then make mistakes in them, and apply only the words of each error until the call succeeds.

async function start(t: TestContext) {
  const { url } = await startServer(t, () => ({ sync: "none" }));
  const description = (await (await fetch(`${url}/openapi.json`)).json()) as Description;
  const send = async (...[method, request]: JsonCall) => {
    const response = await fetch(`${url}/proglog.v1.${method}`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(request),
    });
    const body = (await response.json()) as JsonObject;
    return { body, error: response.ok ? undefined : `${body["message"]}` };
  };
  const succeed = async (...call: JsonCall) => {
    const { body, error } = await send(...call);
    assert.equal(error, undefined, JSON.stringify(call));
    return body;
  };
  /** Follows the advice of errors until the call succeeds. @returns how many errors it got */
  const follow = async (...[method, first]: JsonCall) => {
    const errors: string[] = [];
    for (let request = first; ;) {
      const { error } = await send(method, request);
      if (error === undefined) return errors.length;
      errors.push(error);
      const next = errors.length <= 3 ? advised(request, error) : undefined;
      request = next ?? assert.fail([method, JSON.stringify(first), ...errors].join("\n"));
    }
  };
  return { description, succeed, follow };
}

type Advice = (request: JsonObject, ...words: string[]) => JsonObject;

const replaced: Advice = (request, wrong = "", right = "") =>
  JSON.parse(JSON.stringify(request).replace(wrong, right));

/** The sentences of errors, and what a reader does with the words in them. */
const ADVICE: readonly (readonly [RegExp, Advice])[] = [
  [
    /(?:[Nn]ame a partition, from|Name|name the topic) "(.+?)"/,
    (one, topic) => ({ ...one, topic }),
  ],
  [/Set (\w+) to true/, (one, field) => ({ ...one, [field]: true })],
  [/set (\w+) to (\d+)/, (one, field, value) => ({ ...one, [field]: value })],
  [/\((\w+_groups) in the API\)/, (one, field) => ({ ...one, [field]: !one[field] })],
  [
    /the (order) per key \((\w+) in/,
    (one, field, value) => ({ ...one, settings: { [field]: value } }),
  ],
  [/Omit (\w+) and (\w+),/, (one, ...fields) => without(one, ...fields)],
  [/name the whole topic/, (one) => ({ ...one, topic: "example" })],
  [/got (".+"); send (".+")$/, replaced],
  [/the name "(.+)"; in JSON, send "(.+)"$/, replaced],
];

function advised(request: JsonObject, error: string): JsonObject | undefined {
  for (const [sentence, apply] of ADVICE) {
    const words = sentence.exec(error)?.slice(1);
    if (words !== undefined) return apply(request, ...words);
  }
  return undefined;
}

function without(request: JsonObject, ...fields: string[]): JsonObject {
  return Object.fromEntries(Object.entries(request).filter(([name]) => !fields.includes(name)));
}

for (const kind of ["plain", "partitioned"] as const) {
  test(`every example of the description works for a ${kind} topic`, async (t) => {
    const { description, succeed } = await start(t);
    for (const [method, request] of examplesIn(description, kind)) {
      const body = await succeed(method, request);
      if (/\/(?:Consume|GetLatest|ListKeys|Receive)$/.test(method)) {
        assert.match(JSON.stringify(body), /"value":"aGVsbG8="/, method);
      }
    }
  });
}

for (const topic of ["example", "example~0"]) {
  test(`errors lead to a working request if each example names ${topic}`, async (t) => {
    const { description, follow, succeed } = await start(t);
    const [creation = assert.fail(), ...examples] = examplesIn(description, "partitioned");
    await succeed(...creation);
    // The examples have an offset in whichever partition is named.
    await succeed("LogService/Produce", { topic: "example~0", records: [{}] });
    let errorCount = 0;
    for (const [method, request] of examples.filter(([, one]) => "topic" in one)) {
      errorCount += await follow(method, { ...request, topic });
    }
    assert.ok(errorCount >= 5, `only ${errorCount} errors`);
  });
}

test("the advice about values, offsets, groups and growth works", async (t) => {
  const { follow, succeed } = await start(t);
  const topic = "example";
  const records = [{ key: btoa("order-1") }];
  await succeed("TopicService/CreateTopic", { topic, settings: { partitions: 3 } });
  const { partition } = await succeed("LogService/Produce", {
    topic,
    records,
    recordOptions: [{ delay: "3600s" }],
  });
  const small = await succeed("TopicService/CreateTopic", { topic: "small" });
  const topicId = (small["topic"] as JsonObject)["id"] ?? assert.fail();
  const mistakes: JsonCall[] = [
    ["GroupService/CreateGroup", { topic, group: "a", offset: "0" }],
    ["GroupService/CreateGroup", { topic: "example~1", group: "b", last_records: "1" }],
    ["GroupService/CreateGroup", { topic, group: "c", settings: { order: "GROUP_ORDER_TOTAL" } }],
    ["GroupService/MoveGroup", { topic, group: "a", offset: "0" }],
    ["GroupService/CancelJob", { topic: `example~${partition}`, group: "a", offset: "0" }],
    ["LogService/Consume", { topic, offset: "0" }],
    ["LogService/Consume", { topic: "small", wait: "1ms" }],
    ["LogService/Produce", { topic, records, fencingToken: "1" }],
    ["TopicService/UpdateTopic", { topic, settings: { retentionAge: "7d" } }],
    ["TopicService/UpdateTopic", { topic, settings: { retentionAge: "0" } }],
    ["TopicService/UpdateTopic", { topic, updateMask: "retention_age,max_record_bytes" }],
  ];
  for (const call of mistakes) assert.notEqual(await follow(...call), 0, JSON.stringify(call));
  await succeed("TopicService/AddPartitions", { topic: "small", partitions: 2 });
  const outdated = { topic: "small", topic_id: topicId };
  await succeed("LogService/Produce", { ...outdated, records: [{}] });
  assert.notEqual(await follow("LogService/Consume", outdated), 0);
});
