// @runtimes bun node

// Goal: after a client has closed its side of the connection, every front end answers its requests, and waits for nothing.

import assert from "node:assert/strict";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { batchOf, fetchFrom, produce } from "../kafka/support/batches.ts";
import { startKafka } from "../kafka/support/server.ts";
import { eventually } from "../support/eventually.ts";
import { startServer } from "../support/in-process/start-server.ts";

const topic = "default";
const NOT_WAITING = /Cannot wait: the client has closed its side of the connection/;

function ask(port: number, line: string, body = "", type = "text/plain"): Promise<string> {
  const socket = connect({ host: "127.0.0.1", port, allowHalfOpen: true });
  const fields = `Host: 127.0.0.1\r\nContent-Type: ${type}\r\nContent-Length: ${body.length}`;
  return text(socket.end(`${line} HTTP/1.1\r\n${fields}\r\n\r\n${body}`, "latin1"));
}

const call = (port: number, method: string, request: object) =>
  ask(port, `POST /proglog.v1.${method}`, JSON.stringify(request), "application/json");

function stream(port: number, method: string, request: object): Promise<string> {
  const json = JSON.stringify(request);
  const envelope = `\0\0\0\0${String.fromCharCode(json.length)}${json}`;
  return ask(port, `POST /${method}`, envelope, "application/connect+json");
}

test("appends, reads and pages are answered after a half-close", async (t) => {
  const { port } = await startServer(t);
  assert.match(await ask(port, "GET /metrics"), /^HTTP\/1.1 200.*proglog_connections/s);
  assert.match(await ask(port, "POST /streams/default/chat", "hello"), /^HTTP\/1.1 204/);
  assert.match(await ask(port, "GET /streams/default/chat"), /hello$/);
  const records = [{ value: btoa("second") }];
  assert.match(await call(port, "LogService/Produce", { topic, records }), /^HTTP\/1.1 200/);
  const found = await call(port, "LogService/Consume", { topic, offset: 0, wait: "20s" });
  assert.ok(found.includes(btoa("second")), found);
});

test("tails and long polls end at a half-close, and release their budgets", async (t) => {
  const { port, server, call: callFully } = await startServer(t);
  await ask(port, "POST /streams/default/chat", "hello");
  const events = await ask(port, "GET /streams/default/chat?live=sse&offset=-1");
  assert.ok(events.includes(btoa("hello")), events);
  assert.match(await ask(port, "GET /streams/default/chat?live=long-poll&offset=now"), NOT_WAITING);
  const poll = { topic, lastRecords: 0, wait: "20s" };
  assert.match(await call(port, "LogService/Consume", poll), NOT_WAITING);
  assert.match(await stream(port, "proglog.v1.LogService/ConsumeStream", { topic }), NOT_WAITING);
  assert.match(await stream(port, "proglog.v1.FollowService/Follow", {}), NOT_WAITING);
  assert.match(await stream(port, "grpc.health.v1.Health/Watch", {}), NOT_WAITING);

  await callFully("TopicService/CreateTopic", { topic: "jobs" });
  const group = { topic: "jobs", group: "workers" };
  assert.equal((await callFully("GroupService/CreateGroup", group)).outcome, "ok");
  const receive = { ...group, member: "gone", wait: "20s" };
  assert.match(await call(port, "GroupService/Receive", receive), NOT_WAITING);
  await callFully("LogService/Produce", { topic: "jobs", records: [{ value: btoa("job") }] });
  const job = { ...group, offset: 0, wait: "20s" };
  assert.match(await call(port, "GroupService/GetJob", job), /JOB_STATE_QUEUED/);
  const { body } = await callFully("GroupService/Receive", { ...receive, member: "present" });
  assert.ok(JSON.stringify(body).includes(btoa("job")));
  await eventually("empty budgets", () => server.budgets.every(({ bytes }) => bytes === 0));
});

test("Kafka's requests are answered after a half-close, and a Fetch does not wait", async (t) => {
  const kafka = await startKafka(t);
  const client = await kafka.connect();
  const produced = produce(client, "default", batchOf(["one"]));
  const waiting = { maxWaitMs: 600_000, minBytes: 1_000_000 };
  const fetched = fetchFrom(client, "default", 0, waiting);
  client.socket.end();
  assert.equal((await produced).errorCode, 0);
  assert.equal((await fetched).highWatermark, 1);
  await client.closed;
});
