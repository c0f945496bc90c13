/** The driver of the TypeScript client. README.md describes the protocol. */

import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setImmediate as nextTurn, setTimeout as pause } from "node:timers/promises";
import { z } from "zod";
import { createAdmin } from "../../../../src/sdk/admin.ts";
import { schedule } from "../../../../src/sdk/cron.ts";
import type { JobStatus } from "../../../../src/sdk/jobs/types.ts";
import type { Middleware } from "../../../../src/sdk/middleware-types.ts";
import {
  addMiddleware,
  connect,
  cursorCovers,
  deleteKeys,
  JobCanceledError,
  jobId,
  jobIdentity,
  LogError,
  listKeys,
  PermanentError,
  readBatches,
  readPage,
  UnknownJobError,
} from "../../../../src/sdk/node.ts";
import { CronTimes } from "../../../../src/sdk/schedules/cron-times.ts";
import type { Fetch } from "../../../../src/sdk/transport/fetch-calls.ts";
import type {
  AnyRecord,
  DeleteKeysOptions,
  Delivery,
  Group,
  Job,
  Log,
  LogRecord,
  RecordBatch,
  Staged,
  Topic,
  Transaction,
} from "../../../../src/sdk/types.ts";
import { ENTRY_REQUESTS } from "./typescript-entries.ts";
import { performOthers, takeCensus } from "./typescript-leaks.ts";

// biome-ignore lint/suspicious/noExplicitAny: a driver passes its input on unchecked, so that the library judges it.
type Json = any;
type Emit = (event: object) => void;

const logs = new Map<string, Log>();
/** A client forgets the producers of a topic to which nothing refers, so the driver keeps the one that each used last. */
const lastTopics = new Map<string, Topic>();
const tokens = new Map<string, string>();
const cancels = new Map<number, AbortController>();
const replies = new Map<number, (reply: Json) => void>();
const logged = new Map<string, object[]>();
const [context, via] = [new AsyncLocalStorage<string>(), new AsyncLocalStorage<string>()];
const processSignal = new AbortController().signal;
let callCount = 0;

const TYPED = { schema: z.object({ id: z.int() }) };

const text = (bytes: Uint8Array) => new TextDecoder().decode(bytes);

function defined(fields: object): Json {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined));
}

function toRecord(fields: Json): AnyRecord {
  const { value, size, delayMs, notBeforeMs, clientTimeMs, ttlMs, ...rest } = fields;
  rest.ttl = ttlMs;
  if (clientTimeMs !== undefined) rest.clientTime = new Date(clientTimeMs);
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
    isExpiry: record.isExpiry,
    ttlMs: record.ttl,
    expiresAfterMs: record.expiryTime && +record.expiryTime - +record.time,
    notBeforeMs: record.notBefore?.getTime(),
    clientTimeMs: record.clientTime?.getTime(),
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
async function ask(
  emit: Emit,
  event: object,
  within?: [Log, Transaction, Staged[]?],
): Promise<Json> {
  callCount += 1;
  const call = callCount;
  const reply = await new Promise<Json>((resolve) => {
    replies.set(call, resolve);
    emit({ call, ...event });
  });
  replies.delete(call);
  if (within) {
    const [log, transaction, staged = []] = within;
    for (const { topic, record, partition } of reply.stage ?? [])
      staged.push(transaction.append(log.topic(topic), toRecord(record), { partition }));
    if (reply.expect) {
      const { topic, key, lastOffset } = reply.expect;
      transaction.expect(log.topic(topic), { key, lastOffset });
    }
    if (reply.skipsDuplicates) transaction.skipDuplicates();
    if (reply.read) {
      const { topic, keys, key, from, partition } = reply.read;
      const records = await (keys
        ? transaction.latest(log.topic(topic), keys, { partition })
        : transaction.read(log.topic(topic), { key, from, partition }));
      return await ask(emit, { records: fromLatest(records) }, within);
    }
  }
  if (reply.blockMs) await pause(reply.blockMs);
  const cause = reply.cause && new Error(reply.cause);
  if (reply.isUnknown) throw new UnknownJobError(reply.fail);
  if (reply.fail) throw new (reply.isPermanent ? PermanentError : Error)(reply.fail, { cause });
  return reply;
}

/** The client leaves TLS to `fetch`, which takes certificates from an agent of undici. Node.js does not export that class. */
async function fetchWith({ caFile, certFile, keyFile }: Json): Promise<Fetch> {
  await fetch("data:,");
  const Agent = Reflect.get(globalThis, Symbol.for("undici.globalDispatcher.2")).constructor;
  const [ca, cert, key] = [caFile, certFile, keyFile].map((file) => file && readFileSync(file));
  const dispatcher = new Agent({ connect: { ca, cert, key } });
  return (url, init) => fetch(url, { ...init, dispatcher } as RequestInit);
}

function middlewareOf(name: string): Middleware {
  return {
    append: (_, next) =>
      next((record) => {
        const headers = new Map(record.headers);
        return {
          ...record,
          headers: [...headers.set("via", `${headers.get("via") ?? ""}${name}`)],
        };
      }),
    handle: (_, next) => via.run(`${via.getStore() ?? ""}${name}`, next),
  };
}

function work(group: Group, request: Json, emit: Emit, signal: AbortSignal): Promise<void> {
  const { concurrency, batchSize, rateLimit } = request;
  const options = defined({
    concurrency,
    batchSize,
    signal,
    handlerTimeout: request.handlerTimeoutMs,
    shutdownTimeout: request.shutdownMs,
    rateLimit: rateLimit && { records: rateLimit.records, per: rateLimit.periodMs },
  });
  const fromJob = (record: Json, { attempt, isLastAttempt, idempotencyKey }: Delivery) => ({
    job: jobId(record),
    identity: jobIdentity(record),
    isLastAttempt,
    record: fromRecord(record),
    data: record.data,
    attempt,
    idempotencyKey,
  });
  const handle = async (
    event: object,
    given: Pick<Job, "signal"> & { transaction: Transaction },
  ) => {
    const found = { context: context.getStore(), via: via.getStore() };
    if (found.context) context.enterWith("of a handler");
    const reply = await ask(emit, { ...event, ...found }, [
      logs.get(request.client) as Log,
      given.transaction,
    ]);
    if ((reply.awaitsLeaseLoss || reply.awaitsCancel) && !given.signal.aborted)
      await once(given.signal, "abort");
    if (reply.reportsCancel) {
      const { reason } = given.signal;
      return await ask(emit, { canceledJobs: reason instanceof JobCanceledError && reason.jobs });
    }
    if (reply.awaitsCancel) throw given.signal.reason;
    return reply;
  };
  if (batchSize !== undefined) {
    return group.runBatches(async (jobs, batch) => {
      const { failAt = [] } = await handle(
        { batch: jobs.map((job) => fromJob(job.record, job)) },
        batch,
      );
      for (const at of failAt) jobs[at]?.fail(new Error("This record has failed"));
    }, options);
  }
  return group.run(async (record, delivery) => {
    const { retryAfterMs } = await handle(fromJob(record, delivery), delivery);
    if (retryAfterMs !== undefined) delivery.retryAfter(retryAfterMs);
  }, options);
}

async function emitRecords(records: AsyncIterable<LogRecord>, request: Json, emit: Emit) {
  let count = 0;
  for await (const record of records) {
    if (!request.counts) emit({ record: fromRecord(record) });
    count += 1;
    if (count === request.limit) break;
  }
  return count;
}

async function emitBatches(batches: AsyncIterable<RecordBatch>, request: Json, emit: Emit) {
  const result = { count: 0, sizes: [] as number[], cursor: "", isCaughtUp: false };
  for await (const { records, cursor, isCaughtUp } of batches) {
    for (const record of request.counts ? [] : records) emit({ record: fromRecord(record) });
    if (request.follow && isCaughtUp && !result.isCaughtUp) emit({ isCaughtUp, cursor });
    result.sizes.push(records.length);
    Object.assign(result, { count: result.count + records.length, cursor, isCaughtUp });
  }
  return result;
}

async function open(request: Json): Promise<void> {
  const { client, urls, timeoutMs, waitForServer, token, isTokenFunction, direct, tls } = request;
  tokens.set(client, token);
  logged.set(client, []);
  const logAs = (level: string) => (message: string, details: object) =>
    logged.get(client)?.push({ level, text: `${message} ${JSON.stringify(details)}` });
  const options = defined({
    logger: { warn: logAs("warning"), error: logAs("error") },
    timeoutMs,
    waitForServer,
    token: isTokenFunction ? () => tokens.get(client) : token,
    direct: Array.isArray(direct) ? (url: string) => direct.includes(url) : direct,
  });
  const log = connect(urls, options, tls && (await fetchWith(tls)));
  logs.set(client, addMiddleware(log, ...(request.middleware ?? []).map(middlewareOf)));
}

async function perform(request: Json, emit: Emit, signal: AbortSignal): Promise<unknown> {
  const { op, client, group, keys, partition, ifNextOffset } = request;
  if (op === "connect") return await open(request);
  if (op === "setToken") return void tokens.set(client, request.token);
  if (op === "cancel") return cancels.get(request.target)?.abort();
  if (op === "reply") return replies.get(request.call)?.(request);
  if (op === "census") {
    for (const entries of logged.values()) entries.length = 0;
    return { counts: await takeCensus() };
  }
  const log = logs.get(client) as Log;
  if (op === "close") return await log.close().finally(() => lastTopics.delete(client));
  const onEntry = ENTRY_REQUESTS[op];
  if (onEntry) return await onEntry(log, request.topic, signal, () => emit({}));
  const topic = log.topic(request.topic);
  lastTopics.set(client, topic);
  const from = toPosition(request.from);
  const given = request.lifetime && { signal };
  const selection = defined({ key: request.key, keyPrefix: request.keyPrefix, partition, signal });
  if (request.isFilterMissing) selection[op.endsWith("Keys") ? "keyPrefix" : "key"] = undefined;
  switch (op) {
    case "copy": {
      const [record] = (await topic.latest([request.key])) as [LogRecord];
      const options = request.keepsId ? { id: record.id } : {};
      if (request.isStaged)
        return await log.transaction((tx) => void tx.append(topic, record, options));
      return void (await topic.append(record, options));
    }
    case "append": {
      const result = await topic.append(
        toRecord(request.record),
        defined({ ifNextOffset, partition, ...given }),
      );
      return { ...result, job: jobId(result), identity: jobIdentity(result) };
    }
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
      return await topic.appendAll(records, { partition, ...given });
    }
    case "read":
    case "readBatches": {
      const until = toPosition(request.until);
      const onCaughtUp = request.reportsCaughtUp && (() => emit({ isCaughtUp: true }));
      const options = {
        ...selection,
        ...defined({ from, until, follow: request.follow, onCaughtUp }),
      };
      if (op === "readBatches")
        return await emitBatches(readBatches(topic, options), request, emit);
      return { count: await emitRecords(topic.read(options), request, emit) };
    }
    case "readPage": {
      const { before, limit } = request;
      const { records, ...positions } = await readPage(topic, { ...selection, before, limit });
      for (const record of records) emit({ record: fromRecord(record) });
      return positions;
    }
    case "listKeys": {
      const { omitValues, pageSize: limit, pageToken, order, startAfter } = request;
      const list = await listKeys(topic, {
        ...selection,
        omitValues,
        limit,
        pageToken,
        order,
        startAfter,
      });
      const { cursor, nextPageToken } = list;
      if (request.pauses) await ask(emit, { cursor });
      return { count: await emitRecords(list, request, emit), cursor, nextPageToken };
    }
    case "deleteKeys":
      return await deleteKeys(topic, { ...selection, erase: request.erase } as DeleteKeysOptions);
    case "latest":
      return { records: fromLatest(await topic.latest(keys, given)) };
    case "transact":
      return await topic.transact(
        keys,
        async (records) =>
          (await ask(emit, { records: fromLatest(records) })).records?.map(toRecord),
        given,
      );
    case "transaction": {
      const results = await log.transaction(async (transaction) => {
        const staged: Staged[] = [];
        await ask(emit, {}, [log, transaction, staged]);
        return staged;
      }, given);
      const staged = results.map((one) => ({
        offset: one.offset ?? -1,
        partition: one.partition ?? 0,
        isDuplicate: one.isDuplicate ?? false,
        ...(request.cursor && { isCovered: cursorCovers(request.cursor, one) }),
      }));
      return { staged };
    }
    case "work": {
      const handle = (request.isTyped ? log.topic(topic.name, TYPED) : topic).group(group);
      if (request.from !== undefined) {
        const from = toPosition(request.from);
        await createAdmin(log).createGroup(request.topic, request.group, {
          from,
          ifExists: "keep",
        });
      }
      return await context.run(request.context, () => work(handle, request, emit, signal));
    }
    case "createQueue": {
      const options = defined({
        retryFor: request.retryForMs,
        partitions: request.partitions,
        afterDeadLetter: request.afterDeadLetter,
        lease: request.leaseMs,
        retention: request.retentionMs,
        decodeGrace: request.decodeGraceMs,
        maxConcurrency: request.maxConcurrency,
        maxRate: request.maxRate,
        ratePeriod: request.ratePeriodMs,
      });
      return void (await log.createQueue(topic.name, group, options));
    }
    case "others":
      return { failures: await performOthers(log, topic.name, group) };
    case "logs":
      return { entries: logged.get(client) };
    case "appendTyped":
      return await log.topic(topic.name, TYPED).append({ value: request.data });
    case "schedule": {
      const { name, cron, timeZone, value, coalesce } = request;
      return await schedule(topic, { name, cron, timeZone, value, coalesce, signal });
    }
    default:
      return await control(log, request, given);
  }
}

async function control(log: Log, request: Json, given: Json): Promise<unknown> {
  const { op, topic, allGroups, notBeforeMs } = request;
  const group = () => log.topic(topic).group(request.group);
  const job = () => group().job(request.job);
  const fromStatus = (status: JobStatus) => ({ ...status, dueMs: status.dueTime?.getTime() });
  switch (op) {
    case "pause":
      return await group().pause();
    case "resume":
      return await group().resume();
    case "jobStatus":
      return fromStatus(await job().status(given));
    case "waitForJob":
      return fromStatus(await job().wait(given));
    case "cancelJob":
      return {
        isInTime: await job().cancel({
          allGroups,
          includeRunning: request.includeRunning,
          ...given,
        }),
      };
    case "rescheduleJob": {
      const due = notBeforeMs === undefined ? { delay: 0 } : { notBefore: new Date(notBeforeMs) };
      return fromStatus(await job().reschedule({ ...due, allGroups, ...given }));
    }
    case "listSchedules":
      return {
        schedules: (await createAdmin(log).listSchedules(topic)).map((one) => ({
          ...one,
          lastRunMs: one.lastRun?.getTime(),
          nextRunMs: one.nextRun?.getTime(),
        })),
      };
    case "deleteSchedule":
      return { isDeleted: await createAdmin(log).deleteSchedule(topic, request.name) };
    case "cronTimes": {
      const times = new CronTimes(request.cron, request.timeZone);
      return { nextMs: request.afterMs.map((timeMs: number) => times.after(timeMs)) };
    }
    default:
      return await administer(log, request);
  }
}

async function administer(log: Log, request: Json): Promise<unknown> {
  const { op, topic, group } = request;
  const admin = createAdmin(log);
  if (op === "addPartitions")
    return await admin.addPartitions(
      topic,
      request.total,
      request.splits ? {} : { partitioning: "client" },
    );
  if (request.writesBack)
    return void (await admin.updateTopic(topic, (await admin.getTopic(topic)).settings));
  if (op === "getTopic") {
    const { settings, partitions, keyErasure } = await admin.getTopic(topic);
    return {
      ...settings,
      retentionAgeMs: settings.retentionAge,
      keyTtlMs: settings.keyTtl,
      partitions: partitions?.length ?? 1,
      keyErasure: keyErasure && { ...keyErasure, hasDueTime: keyErasure.dueTime !== undefined },
    };
  }
  if (op === "getGroup") {
    const { settings, lag, deadLetters } = await admin.getGroup(topic, group);
    const { lease, maxAttempts, retryDelay } = settings;
    return { leaseMs: lease, maxAttempts, retryDelayMs: retryDelay, lag, deadLetters };
  }
  if (op === "listDelayed" || op === "listRetrying") {
    const found = await (op === "listDelayed"
      ? admin.listDelayed(topic)
      : admin.listRetrying(topic, group));
    return {
      jobs: found.map(({ record, dueTime, ...job }) => ({
        ...job,
        identity: jobIdentity({ ...job, record }),
        value: record?.text(),
        dueMs: dueTime.getTime(),
      })),
    };
  }
  if (op === "cancelDelayed") return { isInTime: await admin.cancelDelayed(topic, request) };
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
  const signal = request.lifetime === "process" ? processSignal : canceled.signal;
  void settle(perform(request, (event) => write({ event }), signal)).then((result) => {
    cancels.delete(id);
    write(result);
  });
}
process.exit();
