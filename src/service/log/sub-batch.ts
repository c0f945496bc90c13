import type { RecordSpans } from "../../base/bytes.ts";
import { elementAt, ProglogError } from "../../base/errors.ts";
import type { RecordOptions } from "../../topics/records/appends.ts";

interface Batch {
  readonly records: RecordSpans;
  readonly options?: readonly RecordOptions[] | undefined;
}

/** Selects records of a batch, with their options, without copying them. */
export class SubBatches {
  readonly #records: RecordSpans;
  readonly #options: ReadonlyMap<number, RecordOptions>;

  constructor({ options = [], records }: Batch) {
    this.#records = records;
    this.#options = new Map(options.map((one) => [one.index, one]));
  }

  recordAt(index: number): Uint8Array {
    const { bytes, starts, ends } = this.#records;
    return bytes.subarray(starts[index], ends[index]);
  }

  optionsAt(index: number): RecordOptions | undefined {
    return this.#options.get(index);
  }

  of(indexes: readonly number[]): Required<Batch> {
    const { bytes, starts, ends } = this.#records;
    const options = indexes.flatMap((at, index) => {
      const own = this.#options.get(at);
      return own === undefined ? [] : [{ ...own, index }];
    });
    const records = {
      bytes,
      starts: indexes.map((at) => elementAt(starts, at)),
      ends: indexes.map((at) => elementAt(ends, at)),
      count: indexes.length,
    };
    return { records, options: options.length === 0 ? undefined : options };
  }
}

/** The error of a sub-batch, with the number that its record has in the whole batch. */
export function renumbered(thrown: unknown, indexes: readonly number[]): unknown {
  if (!(thrown instanceof ProglogError)) return thrown;
  const recordNumber = indexes[Number(thrown.metadata["recordNumber"])];
  if (recordNumber === undefined) return thrown;
  const message = thrown.message.replace(/\brecord \d+/, `record ${recordNumber}`);
  const metadata = { ...thrown.metadata, recordNumber };
  return new ProglogError(thrown.reason, message, { metadata, cause: thrown });
}

/** The error of a request that has failed after it may have changed some partitions. @param effect a sentence about them */
export function afterSomeParts({ message, metadata, reason }: ProglogError, effect: string) {
  return new ProglogError(reason, `${message}. ${effect}`, {
    metadata: { ...metadata, outcome: "unknown" },
  });
}

/** Whether a write that has thrown this may have taken effect. */
export function mayHaveWritten(thrown: unknown): boolean {
  if (!(thrown instanceof ProglogError)) return true;
  return thrown.metadata["outcome"] === "unknown" || thrown.reason === "INTERNAL";
}
