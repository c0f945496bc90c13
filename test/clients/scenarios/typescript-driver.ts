/** The driver of the TypeScript client. README.md describes the protocol. */

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setImmediate as nextTurn, setTimeout as pause } from "node:timers/promises";
import { createAdmin } from "../../../src/sdk/admin.ts";
import { connect, LogError } from "../../../src/sdk/node.ts";
import type { Fetch } from "../../../src/sdk/transport/fetch-calls.ts";
import type { AnyRecord, Log, LogRecord } from "../../../src/sdk/types.ts";

// biome-ignore lint/suspicious/noExplicitAny: a driver passes its input on unchecked, so that the library judges it.
type Json = any;
type Emit = (event: object) => void;

const logs = new Map<string, Log>();
const tokens = new Map<string, string>();
const cancels = new Map<number, AbortController>();
const replies = new Map<number, (reply: Json) => void>();
let callCount = 0;

const text = (bytes: Uint8Array) => new TextDecoder().decode(bytes);

function defined(fields: object): Json {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined));
}

function toRecord({ value, size, delayMs, notBeforeMs, ...rest }: Json): AnyRecord {
  const notBefore = notBeforeMs === undefined ? undefined : new Date(notBeforeMs);
  return defined({ ...rest, value: value?.padEnd(size ?? 0, "."), delay: delayMs, notBefore });
}

function fromRecord(record: LogRecord): object {
  const { offset, partition, isDeletion, id, originalOffset, writer, cursor } = record;
  const headers = Object.entries(record.headers).map(([name, value]) => [name, text(value)]);
  return {
    offset,
    partition,
    isDeletion,
    id,
    originalOffset,
    writer,
    cursor,
    key: text(record.key),
    value: record.text(),
    headers: Object.fromEntries(headers),
    timeMs: record.time.getTime(),
    notBeforeMs: record.notBefore?.getTime(),
  };
}

const fromLatest = (records: readonly (LogRecord | undefined)[]) =>
  records.map((record) => record && fromRecord(record));

function toPosition(from: Json): Json {
  if (typeof from !== "object") return from;
  if (from.timeMs !== undefined) return new Date(from.timeMs);
  return from.cursor ?? from.offset ?? -from.last;
}

function toSettings({ ifExists, from, settings = {} }: Json): Json {
  const named = Object.entries(settings).map(([name, value]) => [name.replace(/Ms$/, ""), value]);
  return defined({ ...Object.fromEntries(named), ifExists, from: toPosition(from) });
}

function fromError(error: Json): object {
  const { message } = error;
  if (error instanceof LogError) return { ...error, kind: "log", message };
  if (error instanceof TypeError) return { kind: "argument", message };
  return { kind: error.name === "AbortError" ? "canceled" : "other", message };
}

function settle(result: Promise<unknown>): Promise<object> {
  return result.then(
    (ok) => ({ ok: ok ?? {} }),
    (error) => ({ error: fromError(error) }),
  );
}

/** The client refuses an append within the same turn of the event loop. */
async function reportTaken(result: Promise<object>, report: () => void): Promise<void> {
  const early = await Promise.race([result, nextTurn({})]);
  if (!("error" in early)) report();
}

/** Lets the runner decide what a callback does. */
async function ask(emit: Emit, event: object): Promise<Json> {
  callCount += 1;
  const call = callCount;
  const reply = await new Promise<Json>((resolve) => {
    replies.set(call, resolve);
    emit({ call, ...event });
  });
  replies.delete(call);
  if (reply.blockMs) await pause(reply.blockMs);
  if (reply.fail) throw new Error(reply.fail);
  return reply;
}

/** The client leaves TLS to `fetch`, which takes certificates from an agent of undici. Node.js does not export that class. */
async function fetchWith({ caFile, certFile, keyFile }: Json): Promise<Fetch> {
  await fetch("data:,");
  const Agent = Reflect.get(globalThis, Symbol.for("undici.globalDispatcher.1")).constructor;
  const [ca, cert, key] = [caFile, certFile, keyFile].map((file) => file && readFileSync(file));
  const dispatcher = new Agent({ connect: { ca, cert, key } });
  return (url, init) => fetch(url, { ...init, dispatcher } as RequestInit);
}

async function open(request: Json): Promise<void> {
  const { client, urls, timeoutMs, waitForServer, token, isTokenFunction, direct, tls } = request;
  tokens.set(client, token);
  const options = defined({
    timeoutMs,
    waitForServer,
    token: isTokenFunction ? () => tokens.get(client) : token,
    direct: Array.isArray(direct) ? (url: string) => direct.includes(url) : direct,
  });
  logs.set(client, connect(urls, options, tls && (await fetchWith(tls))));
}

async function perform(request: Json, emit: Emit, signal: AbortSignal): Promise<unknown> {
  const { op, client, group, keys, partition, ifNextOffset } = request;
  if (op === "connect") return await open(request);
  if (op === "setToken") return void tokens.set(client, request.token);
  if (op === "cancel") return cancels.get(request.target)?.abort();
  if (op === "reply") return replies.get(request.call)?.(request);
  const log = logs.get(client) as Log;
  if (op === "close") return await log.close();
  const topic = log.topic(request.topic);
  const from = toPosition(request.from);
  switch (op) {
    case "append":
      return await topic.append(toRecord(request.record), defined({ ifNextOffset, partition }));
    case "appendEach": {
      const results = request.records.map((one: Json, at: number) => {
        const result = settle(topic.append(toRecord(one)));
        if (request.reportsTaken) void reportTaken(result, () => emit({ taken: at + 1 }));
        return result;
      });
      return { results: await Promise.all(results) };
    }
    case "appendAll": {
      const records = request.records.values().map((one: Json, at: number) => {
        if (request.reportsTaken) emit({ taken: at + 1 });
        return toRecord(one);
      });
      return await topic.appendAll(records, { partition });
    }
    case "read": {
      const { key, follow, limit } = request;
      let count = 0;
      for await (const record of topic.read(defined({ from, key, partition, follow, signal }))) {
        if (!request.counts) emit({ record: fromRecord(record) });
        count += 1;
        if (count === limit) break;
      }
      return { count };
    }
    case "latest":
      return { records: fromLatest(await topic.latest(keys)) };
    case "transact":
      return await topic.transact(keys, async (records) =>
        (await ask(emit, { records: fromLatest(records) })).records?.map(toRecord),
      );
    case "work":
      return await topic.group(group).run(
        async (record, { attempt, idempotencyKey, retryAfter, signal: lease }) => {
          const reply = await ask(emit, { record: fromRecord(record), attempt, idempotencyKey });
          if (reply.awaitsLeaseLoss && !lease.aborted) await once(lease, "abort");
          if (reply.retryAfterMs !== undefined) retryAfter(reply.retryAfterMs);
        },
        defined({ concurrency: request.concurrency, from, signal }),
      );
    default:
      return await administer(log, request);
  }
}

async function administer(log: Log, request: Json): Promise<unknown> {
  const { op, topic, group } = request;
  const admin = createAdmin(log);
  if (op === "getTopic") {
    const { settings, partitions } = await admin.getTopic(topic);
    return {
      ...settings,
      retentionAgeMs: settings.retentionAge,
      partitions: partitions?.length ?? 1,
    };
  }
  if (op === "getGroup") {
    const { settings, lag, deadLetters } = await admin.getGroup(topic, group);
    const { lease, maxAttempts, retryDelay } = settings;
    return { leaseMs: lease, maxAttempts, retryDelayMs: retryDelay, lag, deadLetters };
  }
  const names = op.endsWith("Group") ? [topic, group] : [topic];
  return void (await (admin as Json)[op](...names, toSettings(request)));
}

for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line);
  const { id } = request;
  const write = (message: object) =>
    process.stdout.write(`${JSON.stringify({ id, ...message })}\n`);
  const canceled = new AbortController();
  cancels.set(id, canceled);
  void settle(perform(request, (event) => write({ event }), canceled.signal)).then((result) => {
    cancels.delete(id);
    write(result);
  });
}
process.exit();
