/**
 * The client as Cloudflare's workerd loads it. One client at module scope serves many requests there, but a request cannot use
 * the connections and timers of another, and its unfinished work is dropped when it ends. So this client keeps only plain
 * data, and all work belongs to the request that started it: requests share no batch, stream, promise or signal.
 */

import { checkNoOptions } from "../base/option-names.ts";
import type { ReadCalls } from "../client-core/reader.ts";
import { Appender } from "./append/appender.ts";
import { BatchSender } from "./append/batch-sender.ts";
import { checkGroup, checkName, schemaOf } from "./arguments.ts";
import { createQueue, type QueueArguments } from "./create-queue.ts";
import { ensureTopic, type TopicArguments } from "./create-topic.ts";
import { LogError } from "./log-error.ts";
import { OpenTopic } from "./open-topic.ts";
import { readOptions } from "./options.ts";
import { followCalls } from "./read/follow.ts";
import type { Host, Session, TopicInternals } from "./session.ts";
import { run, type TransactionArguments } from "./transactions/run.ts";
import { FetchCalls, type Platform } from "./transport/fetch-calls.ts";
import { watchHealth } from "./transport/health-checks.ts";
import type { ConnectOptions, Log, Topic, TopicOptions } from "./types.ts";

export { JobCanceledError, PermanentError, UnknownJobError } from "./groups/handler-errors.ts";
export { jobId, jobIdentity } from "./jobs/job-id.ts";
export { LogError } from "./log-error.ts";
export { addMiddleware } from "./middleware.ts";
export { cursorCovers } from "./read/cursor-covers.ts";
export { deleteKeys, listKeys, readBatches, readPage } from "./read/lists-and-pages.ts";
export { SchemaError } from "./values/schema-error.ts";

declare const WebSocketPair: new () => { readonly 0: { readonly readyState: number } };

/** Nothing tells when a request has ended, so the client forgets the oldest scopes beyond this number. */
const SCOPES_MAX = 1_000;
const IDLE_PRODUCERS_MAX = 100;

/** See `index.ts`, which has the declarations. */
export function connect(
  url: string | readonly string[],
  options: ConnectOptions = {},
  ...platform: Platform
): Log {
  const [urls, timeoutMs] = readOptions(url, options);
  const calls = new FetchCalls(urls, options.token, ...platform);
  return new WorkerdLog(watchHealth(calls, options.logger), timeoutMs, options);
}

/** The calls that one request has in progress on one topic, or one of its transactions. */
class Scope implements Session {
  readonly host: Host;
  readonly calls: FetchCalls;
  readonly timeoutMs: number;
  readonly waitsForServer: boolean;
  readonly stop = new AbortController();
  readonly stopping: AbortSignal = this.stop.signal;
  readonly close = new AbortController();
  readonly closing: AbortSignal = this.close.signal;
  readonly workers = new Set<Promise<unknown>>();
  readonly commits = new Set<Promise<void>>();
  readonly appender: Appender;
  readonly topic: OpenTopic;
  callCount = 0;
  /** The client waits for the scope to become idle. One wait serves all calls, because it lasts while appends follow. */
  isLeaving = false;
  /** The deadline of the latest append, in monotonic time. */
  endMs = 0;
  /** An I/O object that is never used. workerd has no other way to tell requests apart than to refuse access to one. */
  readonly #socket = new WebSocketPair()[0];

  constructor(log: WorkerdLog, name: string, appender?: Appender) {
    this.host = log.host;
    this.calls = log.calls;
    this.timeoutMs = log.timeoutMs;
    this.waitsForServer = log.waitsForServer;
    this.appender = appender ?? new Appender(new BatchSender(log.calls, { name }, log.timeoutMs));
    this.topic = new OpenTopic(this, name, this.appender);
  }

  get isOfThisRequest(): boolean {
    try {
      return this.#socket.readyState >= 0;
    } catch {
      return false;
    }
  }

  async following(): Promise<ReadCalls> {
    return followCalls(this, undefined);
  }
}

class WorkerdLog implements Log, Session {
  readonly host: Host;
  readonly calls: FetchCalls;
  readonly timeoutMs: number;
  readonly waitsForServer: boolean;
  /** The scopes with calls in progress, oldest first, which `close` stops. */
  readonly #scopes = new Set<Scope>();
  /** Those with appends. Further appends of the same request join them, and so keep their order. */
  readonly #writing = new Set<Scope>();
  /** Producers without a batch in flight. Reusing one saves a round trip, and spares the server a producer per request. */
  readonly #idle: Appender[] = [];
  #stopped: LogError | undefined;
  #closed: LogError | undefined;

  constructor(calls: FetchCalls, timeoutMs: number, { logger, waitForServer }: ConnectOptions) {
    this.host = { logger };
    this.calls = calls;
    this.timeoutMs = timeoutMs;
    this.waitsForServer = Boolean(waitForServer);
  }

  /** A new signal each time. */
  get stopping(): AbortSignal {
    return this.#stopped ? AbortSignal.abort(this.#stopped) : new AbortController().signal;
  }

  /** A new signal each time. */
  get closing(): AbortSignal {
    return this.#closed ? AbortSignal.abort(this.#closed) : new AbortController().signal;
  }

  async following(): Promise<ReadCalls> {
    return followCalls(this, undefined);
  }

  readonly topic = ((name: string, options?: TopicOptions): Topic => {
    checkName(name, "topic");
    const schema = schemaOf(options);
    const open = (scope: Scope) => scope.topic.with(schema && { schema });
    const during = <T>(scope: Scope, work: (topic: OpenTopic) => Promise<T>) =>
      this.#during(scope, () => work(open(scope)));
    const write = <T>(work: (topic: OpenTopic) => Promise<T>) => during(this.#writer(name), work);
    const alone = <T>(work: (topic: OpenTopic) => Promise<T>) =>
      during(new Scope(this, name), work);
    const log = this;
    const handle: Topic & TopicInternals = {
      name,
      internals: () => [log, schema],
      append: (...args) => write((topic) => topic.append(...args)),
      appendAll: (...args) => write((topic) => topic.appendAll(...args)),
      transact: (...args) => write((topic) => topic.transact(...args)),
      latest: (...args) => alone((topic) => topic.latest(...args)),
      later: (...args) => alone((topic) => topic.later(...args)),
      async *read(...args) {
        const scope = new Scope(log, name);
        log.#enter(scope);
        try {
          return yield* open(scope).read(...args);
        } finally {
          log.#leave(scope);
        }
      },
      group(group, extra?: unknown) {
        checkGroup(group, extra);
        return {
          name: group,
          run: (...args) => alone((topic) => topic.group(group).run(...args)),
          runBatches: (...args) => alone((topic) => topic.group(group).runBatches(...args)),
          pause: (...args) => alone((topic) => topic.group(group).pause(...args)),
          resume: (...args) => alone((topic) => topic.group(group).resume(...args)),
          job: (job) => ({
            status: (options) => alone((topic) => topic.group(group).job(job).status(options)),
            wait: (options) => alone((topic) => topic.group(group).job(job).wait(options)),
            cancel: (options) => alone((topic) => topic.group(group).job(job).cancel(options)),
            reschedule: (options) =>
              alone((topic) => topic.group(group).job(job).reschedule(options)),
          }),
        };
      },
    };
    return handle;
  }) as Log["topic"];

  readonly createTopic = ((...args: TopicArguments): Promise<Topic> =>
    ensureTopic(this, ...args)) as Log["createTopic"];

  readonly createQueue = ((...args: QueueArguments): Promise<Topic> =>
    createQueue(this, ...args)) as Log["createQueue"];

  readonly transaction = ((...args: TransactionArguments) =>
    this.#during(new Scope(this, ""), (scope) => run(scope, ...args))) as Log["transaction"];

  /** Refuses all later calls, but stops and waits for only those of the current request. */
  async close(extra?: unknown): Promise<void> {
    // A listener of a process signal gets its name.
    if (typeof extra !== "string") checkNoOptions(extra);
    this.#stopped ??= new LogError("The log was closed", { code: "canceled" });
    const ownScopes = () => [...this.#scopes].filter((scope) => scope.isOfThisRequest);
    for (const { stop } of ownScopes()) stop.abort(this.#stopped);
    // Handlers in progress may still use the client, and so add scopes.
    const workers = ownScopes().flatMap((scope) => [...scope.workers]);
    if (workers.length > 0) await Promise.allSettled(workers);
    this.#closed = this.#stopped;
    const own = ownScopes();
    for (const { close } of own) close.abort(this.#closed);
    await Promise.allSettled(own.flatMap(({ commits }) => [...commits]));
    await Promise.all(own.map(({ topic }) => topic.whenIdle()));
  }

  /** The scope for an append of the current request. */
  #writer(name: string): Scope {
    const nowMs = this.calls.clock.monotonicMs();
    // Appends that outlive their deadline belong to a request that has ended.
    for (const old of this.#writing)
      if (old.endMs + this.timeoutMs < nowMs) this.#writing.delete(old);
    let scope = [...this.#writing].findLast(
      (one) => one.topic.name === name && one.isOfThisRequest,
    );
    if (scope === undefined) {
      const at = this.#idle.findLastIndex(({ sender }) => sender.topic.name === name);
      scope = new Scope(this, name, at < 0 ? undefined : this.#idle.splice(at, 1)[0]);
      this.#writing.add(scope);
    }
    scope.endMs = nowMs + this.timeoutMs;
    return scope;
  }

  async #during<T>(scope: Scope, work: (scope: Scope) => Promise<T>): Promise<T> {
    this.#enter(scope);
    try {
      return await work(scope);
    } finally {
      this.#leave(scope);
    }
  }

  #enter(scope: Scope): void {
    if (this.#stopped !== undefined) scope.stop.abort(this.#stopped);
    if (this.#closed !== undefined) scope.close.abort(this.#closed);
    scope.callCount += 1;
    this.#scopes.add(scope);
    for (const oldest of this.#scopes) {
      if (this.#scopes.size <= SCOPES_MAX) break;
      this.#scopes.delete(oldest);
    }
  }

  #leave(scope: Scope): void {
    scope.callCount -= 1;
    if (scope.callCount > 0 || scope.isLeaving) return;
    scope.isLeaving = true;
    // A canceled append returns before its batch has ended.
    void scope.topic.whenIdle().then(() => {
      scope.isLeaving = false;
      const { sender, router } = scope.appender;
      if (scope.callCount > 0 || !sender.isIdle) return;
      this.#scopes.delete(scope);
      if (!this.#writing.delete(scope) || (router.isAssuming && !sender.producer.isOpen)) return;
      if (this.#idle.push(scope.appender) > IDLE_PRODUCERS_MAX) this.#idle.shift();
    });
  }
}
