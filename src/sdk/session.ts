/** What the methods of a topic get from the client that they belong to. */
import type { Names } from "../base/option-names.ts";
import type { ReadCalls } from "../client-core/reader.ts";
import type { Appender } from "./append/appender.ts";
import type { BatchSender } from "./append/batch-sender.ts";
import type { FetchCalls } from "./transport/fetch-calls.ts";
import type { Schema, TransactOptions } from "./types.ts";

export interface Session {
  readonly calls: FetchCalls;
  readonly timeoutMs: number;
  readonly waitsForServer: boolean;
  readonly closing: AbortSignal;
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

/** The options of `appendAll`, `latest` and `transact`. */
export const CALL_OPTIONS: Names<TransactOptions> = { partition: 1, signal: 1 };
