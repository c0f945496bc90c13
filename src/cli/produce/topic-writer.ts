import { BatchEncoder, type RecordFrame } from "../../client-core/records.ts";
import { PipelinedWriter, type PipelinedWriterOptions } from "../client/pipelined-writer.ts";
import { CommandError } from "../errors.ts";
import { BatchOptions, type OptionFields } from "./batch-options.ts";

/** While fewer batches are in flight, a batch is sent before it is full, since input may be slow. */
export const EAGER_BATCHES = 2;

export type BatchLimits = ConstructorParameters<typeof BatchEncoder>[0];

/** A record of the input, whose value is `bytes` from `start` to `end`. */
export interface InputRecord {
  readonly frame: RecordFrame;
  /** The key in `frame`. */
  readonly key: Uint8Array;
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly options: OptionFields | undefined;
}

/** Gathers the records of `produce` into batches, and appends them. Its promises reject when an append has failed. */
export interface TopicWriter {
  /** The records that were added. */
  readonly recordCount: number;
  /** Includes duplicates. */
  readonly acknowledgedCount: number;
  /** @returns a promise if the next record has to wait for it */
  add(record: InputRecord): Promise<void> | undefined;
  /** Called when the input has nothing more for now. What was added must not wait for more. */
  pause(): Promise<void> | undefined;
  /** Called when there is input again. */
  resume(): void;
  /** Appends what was added, and waits for the acknowledgements. */
  finish(): Promise<void>;
}

/** The error for records that do not fit in the one batch of a conditional append. */
export function batchOverflow(recordCount: number): CommandError {
  return new CommandError(
    `Cannot append more than ${recordCount} of these records with --unchanged-since: they must all fit in one batch. Increase --batch-records or --batch-bytes`,
  );
}

/** Appends to a topic with one partition. It fails with a `WriteError`. */
export class SingleWriter implements TopicWriter {
  readonly writer: PipelinedWriter;
  readonly #encoder: BatchEncoder;
  readonly #batch: BatchOptions;
  /** Under a condition, all records are appended or none. */
  readonly #isOneBatch: boolean;
  #isPaused = false;

  constructor(options: PipelinedWriterOptions, limits: BatchLimits) {
    this.#encoder = new BatchEncoder(limits);
    this.#batch = new BatchOptions(this.#encoder);
    this.#isOneBatch = options.unchanged !== undefined;
    // The rest of a burst must not wait for more input. The next send, or the end, reports a failure.
    const onAnswered = () => {
      if (this.#isPaused) this.#sendEagerly().catch(() => {});
    };
    this.writer = new PipelinedWriter({ ...options, onAnswered });
  }

  get recordCount(): number {
    return this.writer.recordCount + this.#encoder.recordCount;
  }

  get acknowledgedCount(): number {
    return this.writer.summary.records;
  }

  add({ frame, bytes, start, end, options }: InputRecord): Promise<void> | undefined {
    const encoder = this.#encoder;
    if (encoder.add(frame, bytes, start, end)) {
      this.#batch.set(options);
      return undefined;
    }
    if (this.#isOneBatch) throw batchOverflow(encoder.recordCount);
    return this.#send().then(() => {
      encoder.add(frame, bytes, start, end);
      this.#batch.set(options);
    });
  }

  async pause(): Promise<void> {
    await this.#sendEagerly();
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
  }

  async finish(): Promise<void> {
    this.#isPaused = false;
    await this.#send();
    await this.writer.finish();
  }

  async #sendEagerly(): Promise<void> {
    if (this.writer.inFlight < EAGER_BATCHES && !this.#isOneBatch) await this.#send();
  }

  async #send(): Promise<void> {
    if (this.#encoder.recordCount > 0) await this.writer.send(this.#batch.take());
  }
}
