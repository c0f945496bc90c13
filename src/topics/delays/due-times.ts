import { elementAt, ProglogError } from "../../base/errors.ts";
import { printDuration } from "../../base/units.ts";
import { ENVELOPE_BYTES_MAX } from "../../storage/frame.ts";
import type { RecordOptions } from "../records/appends.ts";
import { DELAYED_TOMBSTONE, isTombstone } from "../records/record.ts";
import { type AnnotatedBatch, COPY_OVERHEAD_BYTES } from "../records/server-headers.ts";

/** Smaller steps back are taken for noise in the measurement of the cluster's clocks. */
const NOISE_US_MAX = 1_000_000;

/** Turns the delays of one topic's appends into due times, on its leader. */
export class DueTimes {
  readonly #topic: string;
  /** The time from which the last delay counted. */
  #lastUs = 0;

  constructor(topic: string) {
    this.#topic = topic;
  }

  /**
   * Returns the options with `notBeforeUs` in place of `delayMs`, and with neither for records that are due already.
   * @param aheadUs see `DelayHost.clusterAheadUs`
   * @throws DELAY_TOO_LONG
   */
  resolve(
    options: readonly RecordOptions[],
    { wallUs, aheadUs }: { readonly wallUs: number; readonly aheadUs: number },
    maxDelayMs: number,
  ): RecordOptions[] {
    const reachedUs = wallUs + Math.min(0, aheadUs);
    const latestUs = wallUs + Math.max(0, aheadUs);
    // Records with equal delays must stay in the order of their appends.
    if (latestUs > this.#lastUs || latestUs < this.#lastUs - NOISE_US_MAX) this.#lastUs = latestUs;
    const nowUs = this.#lastUs;
    return options.map(({ delayMs, notBeforeUs = 0, ...rest }) => {
      const dueUs = delayMs ? nowUs + delayMs * 1_000 : notBeforeUs;
      if (dueUs <= reachedUs) return rest;
      if (dueUs - nowUs <= maxDelayMs * 1_000) return { ...rest, notBeforeUs: dueUs };
      throw this.#tooLong(rest.index, delayMs ?? Math.ceil((dueUs - nowUs) / 1_000), maxDelayMs);
    });
  }

  #tooLong(recordNumber: number, delayMs: number, maxDelayMs: number): ProglogError {
    const limit =
      maxDelayMs === 0
        ? "the topic accepts no delays, because its max_delay is 0"
        : `its delay of ${printDuration(delayMs)} exceeds the topic's max_delay of ${printDuration(maxDelayMs)}`;
    return new ProglogError(
      "DELAY_TOO_LONG",
      `Cannot append record ${recordNumber} to topic "${this.#topic}": ${limit}`,
      { metadata: { topic: this.#topic, recordNumber, delayMs, maxDelayMs } },
    );
  }
}

/** The copy of a delayed record must stay within the topic's limit too. @throws RECORD_TOO_LARGE */
export function checkRoomForCopies(
  { records, annotations }: AnnotatedBatch,
  recordBytesMax: number,
): void {
  for (const { index: recordNumber } of annotations.dueTimes) {
    const stored = elementAt(records.ends, recordNumber) - elementAt(records.starts, recordNumber);
    const recordBytes = stored + ENVELOPE_BYTES_MAX + COPY_OVERHEAD_BYTES;
    if (recordBytes <= recordBytesMax) continue;
    throw new ProglogError(
      "RECORD_TOO_LARGE",
      `Cannot append record ${recordNumber}: its size is ${recordBytes} bytes, including the server's overhead for a delayed record, and the limit is ${recordBytesMax}`,
      { metadata: { recordNumber, recordBytes, recordBytesMax } },
    );
  }
}

/** A delay holds a record back only from consumer groups, so a delayed tombstone would delete its key at once. @throws FIELD_INVALID */
export function refuseDelayedTombstones({ records, annotations }: AnnotatedBatch): void {
  for (const { index } of annotations.dueTimes) {
    if (!isTombstone(records.bytes.subarray(records.starts[index], records.ends[index]))) continue;
    throw new ProglogError("FIELD_INVALID", `Cannot append record ${index}: ${DELAYED_TOMBSTONE}`, {
      metadata: { field: "records" },
    });
  }
}
