// @runtimes bun

// Goal: only the HTTP front end and backups see the states and closing marks of streams, also those that were appended before
// the upgrade was finalized. Method: a real server, with every kind of reader.

import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { zstdCompressSync } from "node:zlib";
import { batchOf, fetchFrom, produce } from "../kafka/support/batches.ts";
import { startKafka } from "../kafka/support/server.ts";
import { eventually } from "../support/eventually.ts";

const CLOSED = { "stream-closed": "true" };
const INVALID_RECORD = 87;
const WITH_ZSTD = { attributes: 4, compress: (records: Buffer) => zstdCompressSync(records) };

async function start(t: TestContext, flags = {}) {
  let dir = "";
  const kafka = await startKafka(t, (own) => {
    dir = own;
    return flags;
  });
  const run = async (line: string) => {
    const { code, stderr, stdout } = await kafka.server.run(line.split(" "));
    assert.equal(code, 0, `${line}: ${stderr}`);
    return stdout.toString();
  };
  const send = async (method: string, name: string, body = "", more = {}) => {
    const headers = { "content-type": "text/plain", ...more };
    const init = { method, headers, ...(body !== "" && { body }) };
    const response = await fetch(`${kafka.url}/streams/${name}`, init);
    assert.ok(response.ok, `${method} ${name}: ${response.status}`);
    return { text: await response.text(), isClosed: response.headers.has("stream-closed") };
  };
  /** Appends three messages, at the offsets 1, 3 and 5, and nine other records. */
  const writeStreams = async (topic: string, padding = "") => {
    const producer = { "producer-id": "p", "producer-epoch": "0", "producer-seq": "0" };
    await send("PUT", `${topic}/a`);
    await send("POST", `${topic}/a`, `1${padding}`, producer);
    await send("PUT", `${topic}/b`, `2${padding}`);
    await send("POST", `${topic}/a`, `3${padding}`);
    await send("PUT", `${topic}/empty`, "", CLOSED);
    await send("POST", `${topic}/a`, "", CLOSED);
    await send("POST", `${topic}/b`, "", CLOSED);
  };
  const lagOf = async (topic: string) => {
    const { body } = await kafka.call("GroupService/GetGroup", { topic, group: "workers" });
    return Number(/"lagRecords":"(\d+)"/.exec(JSON.stringify(body))?.[1]);
  };
  return { ...kafka, dir, lagOf, run, send, writeStreams };
}

test("readers, lists and workers get only the data of streams", async (t) => {
  const { call, dir, lagOf, run, send, writeStreams } = await start(t);
  await run("queue create orders workers");
  await writeStreams("orders");
  const read = (line: string) => run(`${line} --format %k=%v;`);
  assert.equal(await read("consume orders"), "a=1;b=2;a=3;");
  assert.equal(await read("consume orders --offset -2"), "b=2;a=3;");
  assert.equal(await read("consume orders --newest-first"), "a=3;b=2;a=1;");
  assert.equal(await read("consume orders --key a"), "a=1;a=3;");
  assert.equal(await read("consume orders --key a --offset -1"), "a=3;");
  assert.equal(await read("consume orders --key-prefix b"), "b=2;");
  assert.equal(await read("consume orders --key-prefix $"), "");
  assert.equal(await read("latest orders --key a --key b"), "a=3;b=2;");
  assert.equal(await read("latest orders --all-keys"), "b=2;a=3;");
  assert.match(await read("latest orders --key $stream/a"), /"closed":true/);
  const pages: string[] = [];
  for (let pageToken = ""; pages.length === 0 || pageToken !== "";) {
    const request = { topic: "orders", pageSize: 1, omitValues: true, pageToken };
    const { body } = await call("LogService/ListKeys", request);
    pages.push(JSON.stringify(body["records"]));
    pageToken = `${body["nextPageToken"]}`;
  }
  assert.deepEqual(
    pages
      .join()
      .match(/(?<="key":")[^"]+/g)
      ?.map(atob),
    ["b", "a"],
  );

  assert.equal(await lagOf("orders"), 3);
  await run(`backup ${join(dir, "archive")} orders`);
  await run(`restore ${join(dir, "archive")} orders --as copy`);
  assert.deepEqual(await send("GET", "copy/a"), { text: "13", isClosed: true });
  assert.equal(await read("consume copy"), "a=1;b=2;a=3;");
  assert.equal(await lagOf("copy"), 3);
  const jobs = await read("consume orders --group workers");
  assert.deepEqual(jobs.split(";").sort(), ["", "a=1", "a=3", "b=2"]);
  assert.equal(await lagOf("orders"), 0);
});

test("Kafka's consumers get only the data of streams, also from compressed segments", async (t) => {
  const { connect, run, writeStreams } = await start(t, { "retention-interval": "1s" });
  await run("topic create orders --compression on --max-segment-records 12");
  await writeStreams("orders", " ".repeat(3_000));
  const client = await connect();
  const fetchAll = async () => {
    const { records } = await fetchFrom(client, "orders", 0);
    return records.map(({ key, value }) => `${key}=${value?.trim()}`).slice(0, 4);
  };
  assert.deepEqual(await fetchAll(), ["a=1", "b=2", "a=3"]);
  // After a stored batch, earlier records are no longer read from memory.
  const later = Array(20).fill({ key: "c", value: "4".padEnd(300) });
  assert.equal((await produce(client, "orders", batchOf(later, WITH_ZSTD))).errorCode, 0);
  await eventually("the compression", async () => {
    const { status } = JSON.parse(await run("topic get orders -o json"));
    return Number(status.diskBytes) < 4_000;
  });
  assert.deepEqual(await fetchAll(), ["a=1", "b=2", "a=3", "c=4"]);
});

test("a waiting worker gets the data that is appended together with a state", async (t) => {
  const { call, lagOf, run, send } = await start(t);
  await run("queue create orders workers");
  const request = { topic: "orders", group: "workers", member: "m", wait: "20s" };
  const receiving = call("GroupService/Receive", request);
  await send("PUT", "orders/a");
  await send("POST", "orders/a", "1", CLOSED);
  const values = JSON.stringify((await receiving).body).match(/"key":"[^"]+","value":"[^"]*"/g);
  assert.deepEqual(values, [`"key":"${btoa("a")}","value":"${btoa("1")}"`]);
  assert.equal(await lagOf("orders"), 1);
});

test("a client cannot append a record that nobody would get", async (t) => {
  const { call, connect, run } = await start(t);
  await run("topic create orders --compression on");
  const append = async (record: object) =>
    (await call("LogService/Produce", { topic: "orders", records: [record] })).outcome;
  const headers = [{ name: "stream-closed" }];
  assert.equal(await append({ key: btoa("$stream/a"), value: btoa("{}") }), "RECORD_INVALID");
  assert.equal(await append({ key: btoa("a"), headers }), "RECORD_INVALID");
  const client = await connect();
  const batch = batchOf(Array(20).fill({ key: "$stream/a", value: "x".repeat(300) }), WITH_ZSTD);
  assert.equal((await produce(client, "orders", batch)).errorCode, INVALID_RECORD);

  assert.equal(await append({ key: btoa("$stream/a"), deletion: true }), "ok");
  assert.equal(await append({ key: btoa("$stream"), value: btoa("1") }), "ok");
  assert.equal(await append({ key: btoa("a"), value: btoa("2"), headers }), "ok");
  assert.equal(await run("consume orders --format %k=%v;"), "$stream=1;a=2;");
});
