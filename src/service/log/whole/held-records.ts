import { elementAt } from "../../../base/errors.ts";
import type { RecordRun } from "../../../topics/records/reads.ts";
import { packed, singleRun } from "../../../topics/records/runs.ts";
import type { RequestContext } from "../../context.ts";
import { OBJECT_BYTES } from "../../limits.ts";
import type { MeasuredRun, ResponseSizes } from "../slices.ts";

/** The run of a record, its five arrays and its measure. */
const RECORD_OBJECTS_BYTES = 8 * OBJECT_BYTES;

/** One record of a partition, in memory that has nothing else. */
export interface HeldRecord extends MeasuredRun {
  readonly partition: number;
  readonly timeUs: number;
}

/** Counts the records that a request keeps while it reads other partitions. They count until they are dropped, or the request is over. */
export class HeldRecords {
  readonly #context: RequestContext;
  readonly #sizes: ResponseSizes;

  constructor(context: RequestContext, sizes: ResponseSizes) {
    this.#context = context;
    this.#sizes = sizes;
  }

  /** Copies a record out of the response of a partition. @throws RATE_LIMITED */
  hold(source: RecordRun, at: number, partition: number): HeldRecord {
    const run = packed(singleRun(source, at));
    const measure = this.#sizes.measure(run, Number.POSITIVE_INFINITY);
    this.count(RECORD_OBJECTS_BYTES + run.bytes.length);
    return { run, measure, partition, timeUs: elementAt(run.appendTimesUs, 0) };
  }

  /** Counts other memory until the request is over. @throws RATE_LIMITED */
  count(byteCount: number): void {
    const refusal = this.#context.retain(byteCount);
    if (refusal !== undefined) throw refusal;
  }

  drop(record: HeldRecord | undefined): void {
    if (record !== undefined) this.#context.free(RECORD_OBJECTS_BYTES + record.run.bytes.length);
  }
}
