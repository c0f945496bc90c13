import type { Failure } from "../../client-core/failure.ts";
import { layoutOf, type PartitionLayout } from "../../client-core/partition-layout.ts";
import { WriteError } from "../client/pipelined-writer.ts";
import {
  type InputRecord,
  PartitionsError,
  TopicWriter,
  type TopicWriterOptions,
} from "./topic-writer.ts";

type Summary = TopicWriter["summaries"][number];
type LayoutOptions = Omit<TopicWriterOptions, "onFailed">;

/** The options for a topic that has grown. Undefined if the run cannot continue in it. */
type Regrow = (layout: PartitionLayout) => LayoutOptions | undefined;

/**
 * A {@link TopicWriter} that outlasts the growth of its topic. The writer for the earlier layout finishes first, so the server
 * has acknowledged or refused each of its batches. A new one then takes the refused records, before any later record.
 */
export class GrowingWriter {
  readonly #regrow: Regrow;
  readonly #onFailed: () => void;
  #writer: TopicWriter;
  #topicId: number;
  /** What the writers for earlier layouts have appended. */
  #earlier: readonly Summary[] = [];
  /** The change of writers that is in progress, or has failed. */
  #change: Promise<void> | undefined;
  #isPaused = false;

  constructor(options: LayoutOptions, regrow: Regrow, onFailed: () => void) {
    this.#regrow = regrow;
    this.#onFailed = onFailed;
    this.#topicId = options.layout.topicId;
    this.#writer = this.#create(options);
  }

  get recordCount(): number {
    return this.#writer.recordCount;
  }

  get acknowledgedCount(): number {
    return this.summaries.reduce((sum, { records }) => sum + records, 0);
  }

  get summaries(): readonly Summary[] {
    if (this.#earlier.length === 0) return this.#writer.summaries;
    const all = [...this.#earlier, ...this.#writer.summaries];
    const byPartition = Map.groupBy(all, ({ partition = 0 }) => partition);
    return [...byPartition].map(([partition, own]) => ({ ...own.reduce(joined), partition }));
  }

  checkKey(key: Uint8Array): void {
    this.#writer.checkKey(key);
  }

  /** As {@link TopicWriter.add}. */
  add(record: InputRecord): Promise<void> | undefined {
    if (this.#change !== undefined) return this.#change.then(() => this.add(record));
    const writer = this.#writer;
    return writer
      .add(record)
      ?.catch((thrown) => this.#retry(writer, thrown, () => this.add(record)));
  }

  pause(): void {
    this.#isPaused = true;
    if (this.#change === undefined) this.#writer.pause();
  }

  resume(): void {
    this.#isPaused = false;
    this.#writer.resume();
  }

  /** As {@link TopicWriter.finish}. */
  async finish(): Promise<void> {
    await this.#change;
    const writer = this.#writer;
    await writer.finish().catch((thrown) => this.#retry(writer, thrown, () => this.finish()));
  }

  /** Repeats a step that has failed, if its writer is being replaced. */
  async #retry(writer: TopicWriter, thrown: unknown, step: () => Promise<void> | undefined) {
    if (writer === this.#writer && this.#change === undefined) throw thrown;
    await step();
  }

  #create(options: LayoutOptions): TopicWriter {
    return new TopicWriter({ ...options, onFailed: (failure) => this.#noteFailure(failure) });
  }

  #noteFailure(failure: Failure): void {
    if (this.#isGrowth(failure)) {
      this.#change ??= this.#replaceWriter(layoutOf(failure.metadata));
      // The next step of the caller gets the error.
      this.#change.catch(this.#onFailed);
    } else this.#onFailed();
  }

  #isGrowth({ metadata }: Failure): boolean {
    return metadata["grownFrom"] === `${this.#topicId}`;
  }

  /** @throws the error of the present writer, unless all of its unacknowledged records can be appended again */
  async #replaceWriter(layout: PartitionLayout): Promise<void> {
    const old = this.#writer;
    const error = await old.finish().catch((thrown: unknown) => thrown);
    const options = this.#wasRefused(error) ? this.#regrow(layout) : undefined;
    if (options === undefined) throw error;
    const next = this.#create(options);
    if (!next.takeOver(old)) throw error;
    this.#earlier = [...this.#earlier, ...old.summaries];
    this.#writer = next;
    this.#topicId = layout.topicId;
    this.#change = undefined;
    if (this.#isPaused) next.pause();
  }

  /** True if the growth is the only cause of the error, and none of the unacknowledged records can have been appended. */
  #wasRefused(error: unknown): boolean {
    if (error instanceof WriteError) return this.#isGrowth(error.failure) && !error.unknown;
    return (
      error instanceof PartitionsError &&
      error.failed.every(({ failure, unknown }) => this.#isGrowth(failure) && unknown.length === 0)
    );
  }
}

function joined(earlier: Summary, later: Summary): Summary {
  const repeated = later.duplicates ?? earlier.duplicates;
  const count = (earlier.duplicates?.count ?? 0) + (later.duplicates?.count ?? 0);
  return {
    records: earlier.records + later.records,
    firstOffset: earlier.firstOffset ?? later.firstOffset,
    lastOffset: (later.firstOffset === undefined ? earlier : later).lastOffset,
    ...(repeated && { duplicates: { ...repeated, count } }),
  };
}
