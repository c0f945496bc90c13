// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Log } from "proglog";
import { ByteWriter } from "../../src/base/bytes.ts";
import { ConsumedRecord } from "../../src/client-core/consumed-record.ts";
import { ReadMessage } from "../../src/client-core/reader.ts";
import { CONSUME_REQUEST_TOPIC_TAG } from "../../src/gen/fields.ts";
import { CLOCK } from "../../src/sdk/clock.ts";
import { Backlog } from "../../src/sdk/read/backlog.ts";
import { type Fetch, FetchCalls } from "../../src/sdk/transport/fetch-calls.ts";
import { useServer } from "./support.ts";

// The client's clock moves only by a fixed time for each call and record, so the counts do not depend on the machine.

/** 40 MB, which are 82 pages of the first size. */
const RECORD_COUNT = 4_000;

let log: Log;
let url: string;
let filling: Promise<unknown> | undefined;
useServer((client, server) => {
  log = client;
  url = server.address;
});

/** Checks that every record arrives once and in order. @returns the methods that were called */
async function catchUp({ callMs = 60, recordMs = 0, send = fetch as Fetch }): Promise<string[]> {
  filling ??= log.topic("default").appendAll(Array(RECORD_COUNT).fill("x".repeat(10_000)));
  await filling;
  let [nowMs, count] = [0, 0];
  const methods: string[] = [];
  const counting: Fetch = (target, init) => {
    nowMs += callMs;
    methods.push(target.split("/").at(-1) ?? "");
    return send(target, init);
  };
  const clock = { ...CLOCK, monotonicMs: () => nowMs, schedule: () => () => {} };
  const calls = new FetchCalls([url], undefined, counting, clock);
  const request = new ByteWriter().u8(CONSUME_REQUEST_TOPIC_TAG).text("default").finish();
  for await (const fields of new Backlog(calls, request, new AbortController().signal).catchUp()) {
    new ReadMessage(fields).forEachRecord(new ConsumedRecord(), ({ offset }) => {
      assert.equal(offset, count++);
      nowMs += recordMs;
      return true;
    });
  }
  assert.equal(count, RECORD_COUNT);
  return methods;
}

test("a distant reader catches up in few round trips", async () => {
  const { length } = await catchUp({});
  assert.ok(length <= 9, `${length} calls`);
});

for (const [name, options] of Object.entries({
  "a near server": { callMs: 1 },
  "a slow link": { callMs: 2_000 },
  "a slow loop": { recordMs: 50 },
})) {
  test(`${name} keeps the window small`, async () => {
    const { length } = await catchUp(options);
    assert.ok(length >= 80, `${length} calls`);
  });
}

test("a range that is cut off continues with a page", async () => {
  const send: Fetch = async (target, init) => {
    const response = await fetch(target, init);
    if (!target.endsWith("Stream")) return response;
    return new Response((await response.arrayBuffer()).slice(0, 1_000_000), response);
  };
  const methods = `${await catchUp({ send })},`;
  assert.match(methods, /ConsumeStream,Consume,/);
  assert.doesNotMatch(methods, /ConsumeStream,ConsumeStream/);
});
