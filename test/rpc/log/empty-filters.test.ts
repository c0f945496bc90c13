// @tiers fast ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { clientsOf, collect, failsWith, text, WAYS } from "../../support/in-process/api.ts";
import { startNodeApi } from "../../support/in-process/node-api.ts";
import { envelope } from "../../support/raw-calls.ts";

// Goal: a filter whose variable has no value never selects the records of all keys.

const topic = "default";
const records = ["ann/1", "ben/1"].map((key) => ({ key: text(key), value: text("private") }));

for (const way of WAYS) {
  test(`a read, a deletion or a list of deletable keys needs its prefix (${way.name})`, async (t) => {
    const { log } = clientsOf((await startNodeApi(t)).port, way);
    await log.produce({ topic, records });
    const read = { topic, keyIsPrefix: true };
    await failsWith(log.consume(read), "FIELD_INVALID");
    await failsWith(collect(log.consumeStream({ ...read, endOffset: 2n })), "FIELD_INVALID");
    await failsWith(log.listKeys({ topic, deletable: true }), "FIELD_INVALID");
    await failsWith(log.deleteKeys({ topic }), "FIELD_INVALID");
    assert.equal((await log.consume({ topic })).records.length, 2);
    assert.equal((await log.listKeys({ topic })).records.length, 2);
  });
}

test("a request in JSON may omit a filter, but not leave it empty", async (t) => {
  const { port } = await startNodeApi(t);
  await clientsOf(port).log.produce({ topic, records });
  /** Returns the first part of the response. */
  const call = async (method: string, request: object) => {
    const json = JSON.stringify(request);
    const isStream = /Stream|Follow/.test(method);
    const response = await fetch(`http://127.0.0.1:${port}/proglog.v1.${method}`, {
      method: "POST",
      headers: { "content-type": isStream ? "application/connect+json" : "application/json" },
      body: isStream ? envelope(text(json)) : json,
    });
    let body = "";
    for await (const chunk of response.body ?? []) {
      body += Buffer.from(chunk).toString();
      if (/invalid_argument|FIELD_INVALID|"record"/.test(body)) break;
    }
    return body;
  };
  const follow = (read: object) => ({ subscriptions: [{ id: 1, read: { topic, ...read } }] });
  for (const empty of ["", null]) {
    for (const [method, request] of [
      ["LogService/Consume", { topic, key: empty }],
      ["LogService/ConsumeStream", { topic, key: empty }],
      ["LogService/ListKeys", { topic, key: empty }],
      ["LogService/ListKeys", { topic, keyPrefix: empty }],
      ["LogService/ListKeys", { topic, key_prefix: empty }],
      ["FollowService/Follow", follow({ key: empty })],
    ] as const)
      assert.match(await call(method, request), /it is empty; to select all keys, omit/, method);
  }
  const followed = await call("FollowService/Follow", follow({ keyIsPrefix: true }));
  assert.match(followed, /a value is required when key_is_prefix is set/);
  const listed = await call("LogService/ListKeys", { topic, key: "", keyPrefix: btoa("ann/") });
  assert.equal(JSON.parse(listed).records.length, 1);
});
