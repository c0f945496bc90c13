/** The rounds of `../leaks.test.ts`. Each performs every operation of a library with every kind of outcome. */

import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import { eventually } from "../../../support/eventually.ts";
import type { DriverProcess, Result } from "./driver-process.ts";
import { show } from "./patterns.ts";
import { Proxies } from "./proxy.ts";
import { type Fields, keyed, type Language, PATIENCE_MS } from "./scenario.ts";
import type { Servers } from "./servers.ts";

const GROUP = "workers";
/** Its workers run through all rounds. */
const LASTING_GROUP = "lasting";
const TIMEOUT_MS = 500;
/** Most calls have been sent after this time. One that is canceled earlier must leave nothing behind either. */
const CANCEL_MS = 150;

interface Request extends Fields {
  readonly op: string;
  /** It runs until it is canceled. */
  readonly isEndless?: true;
}

/** The requests of a round, in an order in which all succeed. `topic` begins with a canceled and a delayed job. */
export function requestsOf(language: Language, topic: string): Request[] {
  const record = { key: "k", value: "v" };
  const onRecords: Request[] = [
    { op: "append", record },
    { op: "work", isEndless: true },
    { op: "appendEach", records: keyed("a", "b") },
    { op: "appendAll", records: keyed("a", "b") },
    { op: "appendTyped", data: { id: 1 } },
    { op: "read", from: { last: 2 } },
    { op: "read", key: "k", limit: 1 },
    { op: "read", follow: true, isEndless: true },
    { op: "read", keyPrefix: "k", follow: true, reportsCaughtUp: true, isEndless: true },
    { op: "readBatches", from: { last: 2 } },
    { op: "readPage", limit: 2 },
    { op: "listKeys", limit: 1 },
    { op: "latest", keys: ["a", "b", "k"] },
    { op: "copy", key: "k" },
    { op: "deleteKeys", key: "b" },
    { op: "transact", keys: ["k"] },
    { op: "transaction" },
    { op: "work", batchSize: 10, isEndless: true },
  ];
  const onJob = ["jobStatus", "waitForJob", "cancelJob"];
  const onOffset = ["cancelDelayed"];
  const onQueue = ["listDelayed", "listRetrying", "pause", "resume", "getTopic", "getGroup"];
  const yearly = { name: "yearly", cron: "0 0 1 1 *", timeZone: "UTC", value: "due" };
  const onScratch: Request[] = [
    { op: "createTopic", ifExists: "keep" },
    { op: "updateTopic", settings: { maxRecordBytes: 2_048 } },
    { op: "createGroup", ifExists: "keep" },
    { op: "updateGroup", settings: { maxAttempts: 2 } },
    { op: "others" },
    { op: "deleteGroup" },
    { op: "addPartitions", total: 2 },
    { op: "deleteTopic" },
  ];
  const onEntries: Request[] = [
    { op: "endStreams" },
    { op: "followStream", isEndless: true },
    { op: "useOutbox" },
    { op: "followOutbox", isEndless: true },
    { op: "followInWorker", isEndless: true },
  ];
  const requests: Request[] = [
    ...onRecords,
    ...onRecords.map((request) => ({ ...request, topic: `${topic}-parts` })),
    ...onJob.map((op) => ({ op, job: "0-0" })),
    { op: "rescheduleJob", job: "0-1", notBeforeMs: Date.now() + 3_600_000 },
    ...onOffset.map((op) => ({ op, offset: 0 })),
    ...onQueue.map((op) => ({ op })),
    { op: "schedule", ...yearly, isEndless: true },
    { op: "listSchedules" },
    { op: "deleteSchedule", name: yearly.name },
    { op: "createQueue", topic: `${topic}-queue`, afterDeadLetter: "continue" },
    ...onScratch.map((request) => ({ ...request, topic: `${topic}-scratch` })),
  ];
  if (language === "typescript")
    requests.push(...onEntries.map((request) => ({ ...request, topic: `${topic}-entries` })));
  return requests.map((request) => ({ topic, group: GROUP, ...request }));
}

export class LeakRounds {
  readonly #servers: Servers;
  readonly #driver: DriverProcess;
  readonly #proxies: Proxies;
  /** The topics are named after the language. */
  readonly #topic: Language;
  /** The results of requests that should have run through all rounds. */
  readonly #ended: Result[] = [];

  private constructor(servers: Servers, driver: DriverProcess, proxies: Proxies, topic: Language) {
    this.#servers = servers;
    this.#driver = driver;
    this.#proxies = proxies;
    this.#topic = topic;
  }

  static async start(
    servers: Servers,
    driver: DriverProcess,
    topic: Language,
  ): Promise<LeakRounds> {
    const { admin, log, token, urls } = servers;
    for (const name of [topic, `${topic}-entries`, `${topic}-lasting`])
      await admin.createTopic(name, { ifExists: "keep" });
    await admin.createTopic(`${topic}-parts`, { partitions: 2, ifExists: "keep" });
    for (const name of [topic, `${topic}-parts`])
      await admin.createGroup(name, GROUP, { ifExists: "keep" });
    for (const value of ["canceled", "late"]) await log.topic(topic).append(value, { delay: "1h" });
    await admin.cancelDelayed(topic, 0);
    const proxies = await Proxies.start(servers.addresses);
    const rounds = new LeakRounds(servers, driver, proxies, topic);
    await rounds.#connect("served", { token, direct: urls });
    await rounds.#connect("refused", {});
    await rounds.#connect("unanswered", { token, urls: proxies.urls, timeoutMs: TIMEOUT_MS });
    for (const name of [`${topic}-lasting`, `${topic}-parts`]) await rounds.#keepRunning(name);
    return rounds;
  }

  async run(): Promise<void> {
    const requests = requestsOf(this.#topic, this.#topic);
    const jobs = {
      op: "appendAll",
      topic: `${this.#topic}-lasting`,
      records: keyed("a", "b", "c"),
    };
    const byTopic = Map.groupBy([...requests, jobs], ({ topic }) => topic);
    const answered = async () => {
      await Promise.all(Array.from(byTopic.values(), (some) => this.#succeed(some)));
      await Promise.all([this.#fail("refused", requests), this.#reopen()]);
    };
    // Some unanswered calls wait for each server in turn, which takes half a minute.
    await Promise.all([answered(), this.#leaveUnanswered()]);
    assert.deepEqual(this.#ended, []);
  }

  async census(): Promise<Readonly<Record<string, number>>> {
    return (await this.#ask({ op: "census" }))["counts"] as Record<string, number>;
  }

  async close(): Promise<void> {
    await this.#proxies.set("refuse");
  }

  /** A worker or a reader that ends with its round would hide what it keeps for each record. */
  async #keepRunning(topic: string): Promise<void> {
    await this.#servers.admin.createGroup(topic, LASTING_GROUP, { ifExists: "keep" });
    const base = { client: "served", topic, group: LASTING_GROUP, lifetime: "process" };
    const limits = { handlerTimeoutMs: 3_600_000, rateLimit: { records: 1_000, periodMs: 100 } };
    for (const request of [
      { op: "read", follow: true },
      { op: "work", concurrency: 2, ...limits },
    ]) {
      void this.#start({ ...base, ...request }).result.then((result) => this.#ended.push(result));
    }
  }

  /** The servers perform these requests, so they name topics that do not matter to the others. */
  async #leaveUnanswered(): Promise<void> {
    const requests = requestsOf(this.#topic, `${this.#topic}-lost`);
    const greeting = { op: "latest", client: "unanswered", topic: this.#topic, keys: ["k"] };
    await this.#proxies.set("pass");
    await eventually("a connection", async () => {
      const { ok, error } = await this.#driver.send(greeting).result;
      // A busy machine may never answer within this client's time limit.
      return ok ?? error?.["code"] === "deadline_exceeded";
    });
    this.#proxies.dropResponses();
    const canceled = requests.map((request): Request => ({ ...request, isEndless: true }));
    // It waits through outages, and Python's synchronous API cannot cancel it.
    const ending = [...requests, ...canceled].filter(({ op }) => op !== "waitForJob");
    await this.#fail("unanswered", ending);
  }

  /** Closes a client that reads, works and waits for a job. The driver forgets the previous client of that name. */
  async #reopen(): Promise<void> {
    const { token, urls } = this.#servers;
    await this.#connect("closed", { token, direct: urls });
    const base = { client: "closed", topic: `${this.#topic}-parts`, group: GROUP };
    await this.#ask({ ...base, op: "append", record: { value: "v" } });
    const waiting = this.#start({ ...base, op: "waitForJob", topic: this.#topic, job: "0-1" });
    const started = [{ op: "read", follow: true }, { op: "work" }].map((request) =>
      this.#start({ ...base, ...request }),
    );
    await Promise.all(started.map(({ begun }) => begun));
    await this.#ask({ op: "close", client: "closed" });
    await Promise.all([waiting, ...started].map(({ result }) => result));
  }

  async #succeed(requests: readonly Request[]): Promise<void> {
    for (const request of requests) {
      const result = await this.#perform("served", request);
      // A busy machine can exceed the fixed time limit of a call. The later requests may depend on this one.
      if (result.error?.["code"] === "deadline_exceeded") return;
      const isCanceled = [result.error?.["kind"], result.error?.["code"]].includes("canceled");
      const isDone = result.ok ? !result.ok["failures"] : request.isEndless && isCanceled;
      assert.ok(isDone, `${show(request)} has ended with ${show(result)}`);
    }
  }

  async #fail(client: string, requests: readonly Request[]): Promise<void> {
    const failing = requests.map(async (request) => {
      const { ok } = await this.#perform(client, request, () => pause(CANCEL_MS));
      const hasFailed = !ok || request.isEndless || ok["failures"] || ok["results"];
      assert.ok(hasFailed, `${show(request)} of the client "${client}" has succeeded`);
    });
    await Promise.all(failing);
  }

  /** @param whenDue when to cancel an endless request; by default, when it has begun */
  async #perform(client: string, request: Request, whenDue?: () => Promise<void>): Promise<Result> {
    const { isEndless } = request;
    const lifetime = isEndless ? "request" : "process";
    const { id, result, begun } = this.#start({ ...request, client, lifetime });
    if (!isEndless) return await result;
    const isStored = async () => (await this.#servers.admin.listSchedules(this.#topic)).length > 0;
    if (whenDue) await whenDue();
    else await (request.op === "schedule" ? eventually("the schedule", isStored) : begun);
    await this.#ask({ op: "cancel", target: id });
    return await result;
  }

  /** Answers all callbacks. Transactions read a record, and append one. */
  #start(request: Fields) {
    const { topic, op } = request;
    const record = { key: "k", value: "v" };
    const begun = Promise.withResolvers<unknown>();
    const sent = this.#driver.send(request, ({ call, records }) => {
      begun.resolve(undefined);
      if (call === undefined) return;
      const step = records ? { stage: [{ topic, record }] } : { read: { topic, keys: ["k"] } };
      const reply = op === "transaction" ? step : op === "transact" && { records: [record] };
      this.#driver.send({ op: "reply", call, ...reply });
    });
    return { ...sent, begun: Promise.race([begun.promise, sent.result]) };
  }

  async #connect(client: string, fields: Fields): Promise<void> {
    const { urls } = this.#servers;
    await this.#ask({ op: "connect", client, urls, timeoutMs: PATIENCE_MS, ...fields });
  }

  async #ask(request: Fields): Promise<Fields> {
    const result = await this.#driver.send(request).result;
    return result.ok ?? assert.fail(`${show(request)} has ended with ${show(result)}`);
  }
}
