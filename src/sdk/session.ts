/** What the methods of a topic get from the client that they belong to. */
import type { MemberProcess } from "../base/member-names.ts";
import { type Names, NUMBER, SIGNAL } from "../base/option-names.ts";
import type { ReadCalls } from "../client-core/reader.ts";
import type { Appender } from "./append/appender.ts";
import type { BatchSender } from "./append/batch-sender.ts";
import type { HandlerCall } from "./middleware-types.ts";
import type { FetchCalls } from "./transport/fetch-calls.ts";
import type { AnyRecord, Logger, Schema, TransactOptions } from "./types.ts";

/** What middleware does to each record of an append. */
export type Change = (record: AnyRecord) => AnyRecord;

/** What a client gets from the program and the process in which it runs. */
export interface Host {
  readonly logger: Logger | undefined;
  /** Browsers and simulated clients have none. */
  process?: () => MemberProcess;
  /** These two are set by `addMiddleware`. */
  aroundAppend?: <T>(topic: string, work: (change: Change) => Promise<T>) => Promise<T>;
  aroundHandler?: (call: HandlerCall, work: () => unknown) => unknown;
}

/** What the package's functions need from a topic's handle. */
export interface TopicInternals {
  internals(): [client: Session, schema: Schema | undefined];
  /** Performs a call whose code is loaded on first use. */
  later<Module, Options extends TransactOptions, Result>(
    load: () => Promise<Module>,
    options: Options,
    work: (module: Module, call: TopicCall<Options>) => Promise<Result>,
  ): Promise<Result>;
}

export interface Session {
  readonly host: Host;
  readonly calls: FetchCalls;
  readonly timeoutMs: number;
  readonly waitsForServer: boolean;
  /** Aborted when `close` begins. It ends what would never end by itself: workers, schedules and tails. */
  readonly stopping: AbortSignal;
  /** Aborted with the same reason when the workers have ended. It ends and refuses all other calls. */
  readonly closing: AbortSignal;
  /** The workers for which `close` waits first. */
  readonly workers?: Set<Promise<unknown>>;
  /** The commits for which `close` waits. */
  readonly commits?: Set<Promise<void>>;
  /** The calls of reads that follow topics. */
  following(): Promise<ReadCalls>;
}

/** A call of a method whose code is loaded on first use. */
export interface TopicCall<Options = TransactOptions> {
  readonly log: Session;
  readonly appender: Appender;
  readonly sender: BatchSender;
  readonly schema: Schema | undefined;
  readonly options: Options;
  /** Aborted by the caller's signal, or when the log is closed. */
  readonly signal: AbortSignal;
}

/** Performs an append within the client's middleware. `work` gets no function if there is none. */
export function inMiddleware<T>(
  { log, sender }: TopicCall,
  work: (change?: Change) => Promise<T>,
): Promise<T> {
  return log.host.aroundAppend?.(sender.topic.name, work) ?? work();
}

/** The options of `appendAll`, `latest` and `transact`. */
export const CALL_OPTIONS: Names<TransactOptions> = { partition: NUMBER, signal: SIGNAL };

export const EACH_RECORD_ADVICE = "Set key, headers, id, delay and notBefore on each record";
