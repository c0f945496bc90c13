import { checkNoOptions } from "../base/option-names.ts";
import type { ReadCalls } from "../client-core/reader.ts";
import { checkName } from "./arguments.ts";
import type { QueueArguments } from "./create-queue.ts";
import type { TopicArguments } from "./create-topic.ts";
import { LogError } from "./log-error.ts";
import { OpenTopic } from "./open-topic.ts";
import type { Host, Session } from "./session.ts";
import type { TransactionArguments } from "./transactions/run.ts";
import type { FetchCalls } from "./transport/fetch-calls.ts";
import type { ConnectOptions, Log, Topic, TopicOptions } from "./types.ts";

/** After so many other topics were opened, those are forgotten that nobody uses any more. */
const TOPICS_MIN = 1_000;

export class Connected implements Log, Session {
  declare readonly host: Host;
  declare readonly calls: FetchCalls;
  declare readonly timeoutMs: number;
  declare readonly waitsForServer: boolean;
  readonly #worker: ConnectOptions["worker"];
  /** Those in use, by the program or by their own work: a name has one order of appends. */
  readonly #topics = new Map<string, WeakRef<OpenTopic>>();
  #topicsMax = TOPICS_MIN;
  readonly #stopping = new AbortController();
  readonly stopping: AbortSignal = this.#stopping.signal;
  readonly #closing = new AbortController();
  readonly closing: AbortSignal = this.#closing.signal;
  readonly workers = new Set<Promise<unknown>>();
  readonly commits = new Set<Promise<void>>();
  #following: ReadCalls | undefined;

  constructor(
    calls: FetchCalls,
    timeoutMs: number,
    { worker, waitForServer, logger }: ConnectOptions,
  ) {
    this.host = { logger };
    this.calls = calls;
    this.timeoutMs = timeoutMs;
    this.waitsForServer = Boolean(waitForServer);
    this.#worker = worker;
  }

  readonly topic = ((name: string, options?: TopicOptions): Topic =>
    this.#open(name).with(options)) as Log["topic"];

  #open(name: string): OpenTopic {
    checkName(name, "topic");
    const known = this.#topics.get(name)?.deref();
    if (known !== undefined) return known;
    const topic = new OpenTopic(this, name);
    this.#topics.set(name, new WeakRef(topic));
    if (this.#topics.size > this.#topicsMax) {
      for (const [other, used] of this.#topics) if (!used.deref()) this.#topics.delete(other);
      this.#topicsMax = Math.max(TOPICS_MIN, 2 * this.#topics.size);
    }
    return topic;
  }

  /** The calls of all reads that follow topics. Not every page has some, so they are not in its first bytes. */
  async following(): Promise<ReadCalls> {
    const { followCalls } = await import("./read/follow.ts");
    this.#following ??= followCalls(this, this.#worker);
    return this.#following;
  }

  readonly createTopic = (async (...args: TopicArguments): Promise<Topic> =>
    (await import("./create-topic.ts")).ensureTopic(this, ...args)) as Log["createTopic"];

  readonly createQueue = (async (...args: QueueArguments): Promise<Topic> =>
    (await import("./create-queue.ts")).createQueue(this, ...args)) as Log["createQueue"];

  readonly transaction = (async (...args: TransactionArguments) =>
    (await import("./transactions/run.ts")).run(this, ...args)) as Log["transaction"];

  async close(extra?: unknown): Promise<void> {
    // A listener of a process signal gets its name.
    if (typeof extra !== "string") checkNoOptions(extra);
    this.#stopping.abort(new LogError("The log was closed", { code: "canceled" }));
    // Handlers in progress may still use the client. Without workers, the very next call is refused.
    if (this.workers.size > 0) await Promise.allSettled(this.workers);
    this.#closing.abort(this.stopping.reason);
    await Promise.allSettled(this.commits);
    await Promise.all([...this.#topics.values()].map((topic) => topic.deref()?.whenIdle()));
  }
}
