/**
 * Tries the routes by which a user of examples/answers could reach the keys of another. Each request that names a key is
 * also sent with the user's own key and must then succeed, so that a malformed request cannot pass as a refusal.
 */
import assert from "node:assert/strict";
import { Code, ConnectError, createClient, type Transport } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { createConnectTransport, createGrpcWebTransport } from "@connectrpc/connect-web";
import { DefaultChatTransport, readUIMessageStream } from "ai";
import type { Page } from "playwright-core";
import { Log } from "../../../../src/gen/log/v1/log_pb.ts";
import { AccessService } from "../../../../src/gen/proglog/v1/access_service_pb.ts";
import { BackupService } from "../../../../src/gen/proglog/v1/backup_service_pb.ts";
import { FollowService } from "../../../../src/gen/proglog/v1/follow_service_pb.ts";
import { GroupService } from "../../../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { collect } from "../../sim/product/collect.ts";
import { fetchIn } from "../browser/page-fetch.ts";

export interface ChatUser {
  readonly name: string;
  readonly page: Page;
  readonly jwt: string;
  /** The ID of the user's question, and of its answer. */
  readonly id: string;
  readonly answer: string;
}

/** The value of every record that a user tries to append to a key of the other. */
export const FORGED = "forged";

/** A consumer group that exists, so that a refusal is not for want of one. */
export const GROUP = "archive";

const topic = "chats";
const bytesOf = (text: string) => new TextEncoder().encode(text);
const headersOf = ({ jwt }: ChatUser) => ({ authorization: `Bearer ${jwt}` });
const answerKeyOf = ({ name, id }: ChatUser) => `${name}/answers/${id}`;
const prefixOf = (key: string) => key.slice(0, key.indexOf("/") + 1);
const isDenied = (error: unknown) => ConnectError.from(error).code === Code.PermissionDenied;

/** Returns the first message that matches, and cancels the call. */
async function first<T>(
  open: (signal: AbortSignal) => AsyncIterable<T>,
  isMatch: (message: T) => boolean = () => true,
): Promise<T> {
  const stop = new AbortController();
  try {
    for await (const message of open(stop.signal)) if (isMatch(message)) return message;
    return assert.fail("The stream ended early");
  } finally {
    stop.abort();
  }
}

export async function checkRpcs(baseUrl: string, user: ChatUser, other: ChatUser): Promise<void> {
  const fetch = fetchIn(user.page);
  const transports = {
    JSON: createConnectTransport({ baseUrl, fetch, useHttpGet: true }),
    binary: createConnectTransport({ baseUrl, fetch, useBinaryFormat: true }),
    "gRPC-Web": createGrpcWebTransport({ baseUrl, fetch }),
  };
  for (const [protocol, transport] of Object.entries(transports)) {
    const { reads, writes, wide } = callsOf(transport, user);
    for (const [name, read] of Object.entries(reads)) {
      assert.ok(await read(answerKeyOf(user)), `${protocol} ${name} finds the user's own answer`);
      await assert.rejects(read(answerKeyOf(other)), isDenied, `${protocol} ${name}`);
      if (name === "GetLatest") continue;
      const code = name === "Consume by prefix" ? Code.InvalidArgument : Code.PermissionDenied;
      await assert.rejects(read(""), { code }, `${protocol} ${name} without a key`);
    }
    for (const [name, write] of Object.entries(writes)) {
      await write(`${user.name}/notes`, "mine");
      await assert.rejects(write(answerKeyOf(other), FORGED), isDenied, `${protocol} ${name}`);
    }
    for (const [name, call] of Object.entries(wide)) {
      await assert.rejects(call(), isDenied, `${protocol} ${name}`);
    }
  }
  // A browser cannot stream requests, but a user can copy the JWT out of it.
  const log = createClient(LogService, createGrpcTransport({ baseUrl }));
  const stream = (key: string, value: string) => {
    async function* requests() {
      yield { batches: [{ topic, records: [{ key: bytesOf(key), value: bytesOf(value) }] }] };
    }
    return collect(log.produceStream(requests(), { headers: headersOf(user) }));
  };
  assert.equal((await stream(`${user.name}/notes`, "mine")).length, 1);
  await assert.rejects(stream(answerKeyOf(other), FORGED), isDenied, "ProduceStream");
}

function callsOf(transport: Transport, user: ChatUser) {
  const options = { headers: headersOf(user) };
  const log = createClient(LogService, transport);
  const follow = createClient(FollowService, transport);
  const groups = createClient(GroupService, transport);
  const start = { case: "offset", value: 0n } as const;
  const readOf = (key: string) => ({ topic, start, key: bytesOf(key) });
  const recordOf = (key: string, value: string) => ({ key: bytesOf(key), value: bytesOf(value) });
  const own = `${user.name}/notes`;
  const group = { topic, group: GROUP };
  const subscribe = async (key: string, isAddedLater: boolean) => {
    const added = [{ id: 1n, read: readOf(key) }];
    async function* open(signal: AbortSignal) {
      const request = { subscriptions: isAddedLater ? [] : added };
      for await (const message of follow.follow(request, { ...options, signal })) {
        const { streamId } = message;
        if (isAddedLater && streamId)
          await follow.changeSubscriptions({ streamId, added }, options);
        yield message;
      }
    }
    const { end, read } = await first(open, ({ end, read }) => Boolean(end ?? read?.records[0]));
    if (end?.reason === "ACCESS_DENIED") throw new ConnectError(end.message, Code.PermissionDenied);
    return read;
  };
  const reads: Record<string, (key: string) => Promise<unknown>> = {
    Consume: async (key) => (await log.consume(readOf(key), options)).records[0],
    ConsumeStream: (key) =>
      first(
        (signal) => log.consumeStream(readOf(key), { ...options, signal }),
        ({ records }) => records.length > 0,
      ),
    Follow: (key) => subscribe(key, false),
    ChangeSubscriptions: (key) => subscribe(key, true),
    "Consume by prefix": async (key) =>
      (await log.consume({ ...readOf(prefixOf(key)), keyIsPrefix: true }, options)).records[0],
    ListKeys: async (key) =>
      (await log.listKeys({ topic, keyPrefix: bytesOf(prefixOf(key)) }, options)).records[0],
    async GetLatest(key) {
      const keys = [own, key].map(bytesOf);
      return (await log.getLatest({ topic, keys }, options)).results[1]?.record;
    },
  };
  const writes: Record<string, (key: string, value: string) => Promise<unknown>> = {
    Produce: (key, value) => log.produce({ topic, records: [recordOf(key, value)] }, options),
    "Produce of two keys": (key, value) =>
      log.produce({ topic, records: [recordOf(own, value), recordOf(key, value)] }, options),
    async "Produce with a condition"(key, value) {
      const { readOffset, topicId } = await log.getLatest({ topic, keys: [bytesOf(own)] }, options);
      const condition = { unchangedKeys: [bytesOf(key)], unchangedSince: readOffset, topicId };
      return await log.produce({ topic, records: [recordOf(own, value)], ...condition }, options);
    },
  };
  const wide: Record<string, () => Promise<unknown>> = {
    CreateGroup: () => groups.createGroup({ topic, group: "mine", start }, options),
    Receive: () => groups.receive({ ...group, member: "me", sequence: 1n }, options),
    ListAside: () => groups.listAside({ ...group, includeRecords: true }, options),
    MoveGroup: () => groups.moveGroup({ ...group, start }, options),
    DeleteTopic: () => createClient(TopicService, transport).deleteTopic({ topic }, options),
    CaptureTopic: () => createClient(BackupService, transport).captureTopic({ topic }, options),
    ListTokens: () => createClient(AccessService, transport).listTokens({}, options),
    "log.v1 Consume": () => createClient(Log, transport).consume({}, options),
  };
  return { reads, writes, wide };
}

export async function checkStreams(server: string, user: ChatUser, other: ChatUser): Promise<void> {
  const fetch = fetchIn(user.page);
  const headers = headersOf(user);
  const urlOf = (key: string) => `${server}/streams/${topic}/${key}`;
  const statusOf = async (method: string, url: string, init: RequestInit = { headers }) => {
    const body = /^P/.test(method) ? FORGED : null;
    const response = await fetch(url, { method, body, ...init });
    await response.body?.cancel();
    return response.status;
  };
  const [own, others] = [urlOf(answerKeyOf(user)), urlOf(answerKeyOf(other))];

  for (const query of ["", "?offset=-1&live=long-poll", "?offset=-1&live=sse"]) {
    assert.equal(await statusOf("GET", own + query), 200, query);
    assert.equal(await statusOf("GET", others + query), 403, query);
  }
  assert.equal(await statusOf("POST", urlOf(`${user.name}/notes`), { headers, body: "mine" }), 204);
  for (const method of ["HEAD", "POST", "PUT", "DELETE"]) {
    assert.equal(await statusOf(method, others), 403, method);
  }
  assert.equal(await statusOf("GET", others, {}), 401);

  const access = createClient(AccessService, createConnectTransport({ baseUrl: server, fetch }));
  const ticketFor = (key: string) => access.createTicket({ topic, key }, { headers });
  await assert.rejects(ticketFor(answerKeyOf(other)), isDenied);
  const { ticket } = await ticketFor(answerKeyOf(user));
  const listen = (url: string) =>
    user.page.evaluate((source) => {
      const events = new EventSource(source);
      return new Promise<string>((resolve) => {
        events.addEventListener("data", ({ type }) => resolve(type));
        events.addEventListener("error", ({ type }) => resolve(type));
      }).finally(() => events.close());
    }, `${url}?offset=-1&live=sse&ticket=${ticket}`);
  assert.deepEqual([await listen(own), await listen(others)], ["data", "error"]);
  for (const method of ["GET", "POST"]) {
    const status = await statusOf(method, `${others}?ticket=${ticket}`, {});
    assert.ok(status === 401 || status === 403, `${method} with a ticket: ${status}`);
  }
}

export async function checkBackend(origin: string, user: ChatUser, other: ChatUser): Promise<void> {
  const fetch = fetchIn(user.page);
  const api = `${origin}/api/chat`;
  const headers = headersOf(user);

  // This is the transport of `useChat`.
  const transport = new DefaultChatTransport({ api, fetch, headers });
  const stream = await transport.reconnectToStream({ chatId: user.id });
  assert.ok(stream);
  const message = (await collect(readUIMessageStream({ stream }))).at(-1);
  assert.equal(message?.parts.find((part) => part.type === "text")?.text, user.answer);
  assert.equal(await transport.reconnectToStream({ chatId: other.id }), null);

  const messages = [{ id: "1", role: "user", parts: [{ type: "text", text: FORGED }] }];
  const post = async (id: string, headers: Record<string, string>) =>
    (await fetch(api, { method: "POST", headers, body: JSON.stringify({ id, messages }) })).status;
  const get = async (id: string, headers: Record<string, string>) =>
    (await fetch(`${api}/${encodeURIComponent(id)}/stream`, { headers })).status;
  const path = `../../${answerKeyOf(other)}`;
  assert.deepEqual([await get(path, headers), await post(path, headers)], [404, 400]);

  const [head, , signature] = user.jwt.split(".");
  const altered = { authorization: `Bearer ${head}.${other.jwt.split(".")[1]}.${signature}` };
  for (const wrong of [{}, altered]) {
    assert.deepEqual([await get(other.id, wrong), await post(other.id, wrong)], [401, 401]);
  }
  const body = new URLSearchParams({ user: other.name, password: "guess" });
  assert.equal((await fetch(`${origin}/sign-in`, { method: "POST", body })).status, 401);
}
