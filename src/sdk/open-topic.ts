import { checkKnown } from "../base/option-names.ts";
import { Appender } from "./append/appender.ts";
import { BatchSender } from "./append/batch-sender.ts";
import { checkGroup, READ_OPTIONS, schemaOf, toKeys } from "./arguments.ts";
import type * as Control from "./jobs/control.ts";
import type { JobRef } from "./jobs/types.ts";
import { readMessages } from "./read/messages.ts";
import type { Session, TopicCall, TopicInternals } from "./session.ts";
import type {
  AnyRecord,
  Appended,
  AppendedAll,
  AppendOptions,
  Group,
  LogRecord,
  ReadOptions,
  Resumable,
  RunOptions,
  Schema,
  Topic,
  TopicOptions,
  TransactionBatchHandler,
  TransactionHandler,
  TransactOptions,
  TypedReadOptions,
} from "./types.ts";

/** A handle to a topic. Only `append` and `read` are here. The code of the other methods is loaded on first use. */
export class OpenTopic implements Topic, TopicInternals {
  declare readonly name: string;
  readonly #log: Session;
  readonly #schema: Schema | undefined;
  readonly #appender: Appender;
  readonly #runs: Set<Promise<unknown>>;

  /** @param plain the handle without a schema, whose appends in middleware this one shares */
  constructor(log: Session, name: string, appender?: Appender, schema?: Schema, plain?: OpenTopic) {
    this.name = name;
    this.#log = log;
    this.#schema = schema;
    this.#appender = appender ?? new Appender(new BatchSender(log.calls, this, log.timeoutMs));
    this.#runs = plain ? plain.#runs : new Set();
  }

  /** The handle for these options of `Log.topic`. */
  with(options: TopicOptions | undefined): OpenTopic {
    const schema = schemaOf(options);
    return schema ? new OpenTopic(this.#log, this.name, this.#appender, schema, this) : this;
  }

  internals(): [Session, Schema | undefined] {
    return [this.#log, this.#schema];
  }

  async whenIdle(): Promise<void> {
    await Promise.allSettled(this.#runs);
    await this.#appender.whenIdle();
  }

  append(record: AnyRecord, options: AppendOptions = {}): Promise<Appended> {
    // Not an async function, whose frame would take more memory than a short record.
    try {
      this.#log.closing.throwIfAborted();
      const send = (one: AnyRecord) => this.#appender.append(one, options, this.#schema);
      const wrapped = this.#log.host.aroundAppend?.(this.name, (change) => send(change(record)));
      return wrapped ? this.#track(wrapped) : send(record);
    } catch (thrown) {
      return Promise.reject(thrown);
    }
  }

  /** Makes `close` wait for it. The result has no handler, so that a failure that nobody awaits is reported. */
  #track<T>(running: Promise<T>, runs = this.#runs): Promise<T> {
    runs.add(running);
    return running.finally(() => runs.delete(running));
  }

  appendAll(
    records: Iterable<AnyRecord> | AsyncIterable<AnyRecord>,
    options: TransactOptions = {},
  ): Promise<AppendedAll> {
    return this.later(
      () => import("./append/bulk.ts"),
      options,
      (bulk, call) => bulk.appendAll(call, records),
    );
  }

  async latest(
    keys: readonly (string | Uint8Array)[],
    options: TransactOptions = {},
  ): Promise<readonly (LogRecord | undefined)[]> {
    const wanted = toKeys(keys);
    return await this.later(loadKeys, options, ({ latest }, call) => latest(call, wanted));
  }

  async transact(
    keys: readonly (string | Uint8Array)[],
    decide: Parameters<Topic["transact"]>[1],
    options: TransactOptions = {},
  ): Promise<AppendedAll> {
    const wanted = toKeys(keys);
    return await this.later(loadKeys, options, ({ transact }, call) =>
      transact(call, wanted, decide),
    );
  }

  read(options?: TypedReadOptions): AsyncGenerator<LogRecord & Resumable, undefined>;
  read(options: TypedReadOptions = {}): AsyncGenerator<LogRecord, undefined> {
    const [schema, records] = [this.#schema, this.#read(options)];
    if (schema === undefined) return records;
    return (async function* () {
      return yield* (await import("./values/schema.ts")).matching(
        schema,
        records,
        options.onInvalid,
      );
    })();
  }

  async *#read(options: ReadOptions): AsyncGenerator<LogRecord, undefined> {
    checkKnown(options, READ_OPTIONS);
    let { onCaughtUp } = options;
    const ending = options.follow ? this.#log.stopping : this.#log.closing;
    const stopping = either(ending, options.signal);
    const messages = readMessages(this.#log, this.name, options, stopping);
    try {
      for await (const { records, isCaughtUp } of messages) {
        for (const one of records) {
          stopping.throwIfAborted();
          yield one;
        }
        if (!isCaughtUp || !onCaughtUp) continue;
        stopping.throwIfAborted();
        await onCaughtUp();
        onCaughtUp = undefined;
      }
    } catch (thrown) {
      // What follows a topic has no end that it could miss.
      if (!options.follow || thrown !== ending.reason) throw thrown;
    }
    return undefined;
  }

  group(name: string, extra?: unknown): Group {
    checkGroup(name, extra);
    const runner =
      (isBatch: boolean) =>
      (handle: TransactionHandler | TransactionBatchHandler, options: RunOptions = {}) =>
        this.#track(
          this.later(
            () => import("./groups/group.ts"),
            options,
            (group, call) => group.run(call, name, handle, isBatch),
            this.#log.stopping,
          ),
          this.#log.workers,
        );
    const control =
      <Name extends keyof typeof Control>(method: Name, job?: JobRef) =>
      (options = {}) =>
        this.later(
          () => import("./jobs/control.ts"),
          options,
          (methods, call): Promise<unknown> => methods[method](call, name, job as JobRef),
        ) as ReturnType<(typeof Control)[Name]>;
    return {
      name,
      run: runner(false),
      runBatches: runner(true),
      pause: control("pause"),
      resume: control("resume"),
      job: (job) => ({
        status: control("status", job),
        wait: control("wait", job),
        cancel: control("cancel", job),
        reschedule: control("reschedule", job),
      }),
    };
  }

  async later<Module, Options extends TransactOptions, Result>(
    load: () => Promise<Module>,
    options: Options,
    work: (module: Module, call: TopicCall<Options>) => Promise<Result>,
    ending = this.#log.closing,
  ): Promise<Result> {
    const log = this.#log;
    ending.throwIfAborted();
    const [appender, signal] = [this.#appender, either(ending, options.signal)];
    const { sender } = appender;
    return work(await load(), { log, appender, sender, schema: this.#schema, options, signal });
  }
}

function either(ending: AbortSignal, signal: AbortSignal | undefined): AbortSignal {
  return signal ? AbortSignal.any([ending, signal]) : ending;
}

/** Each `import` of a loaded module costs Node.js more than the rest of a look-up. */
let loadedKeys: typeof import("./keys/keys.ts") | undefined;
const loadKeys = async () => (loadedKeys ??= await import("./keys/keys.ts"));
