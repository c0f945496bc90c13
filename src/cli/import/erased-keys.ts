/* A topic's files keep the records of erased keys until its server has rewritten them. An import must leave those out. */

import { hasReason } from "../../base/errors.ts";
import { toOffset } from "../../base/units.ts";
import { decodeRecord } from "../../storage/frame.ts";
import type { Log } from "../../storage/log.ts";
import { LatestOffsets } from "../../topics/cleanup/latest-offsets.ts";
import { findKey, type RecordKey } from "../../topics/records/key-hash.ts";

interface TombstoneRange {
  readonly from: number;
  readonly before: number;
  isAborted(offset: number): boolean;
  /** The first offset from `from` on that can be read, or `end`. */
  nextReadable(from: number, end: number): Promise<number>;
}

export class ErasedKeys {
  readonly #tombstones = new LatestOffsets(Number.POSITIVE_INFINITY, 0);
  readonly #key: RecordKey = { start: 0, end: 0, isDeletion: false };

  /** Reads the tombstones of a range. It skips corrupt records, which the import itself reports. */
  static async read(log: Log, range: TombstoneRange): Promise<ErasedKeys> {
    const erased = new ErasedKeys();
    for (let next = range.from; next < range.before; ) {
      try {
        for await (const { offset, data } of log.scan(toOffset(next))) {
          if (offset >= range.before) break;
          const record = decodeRecord(data, offset);
          if (record.kind === "record" && !range.isAborted(offset))
            erased.#note(record.body, offset);
          next = offset + 1;
        }
        break;
      } catch (error) {
        if (!hasReason(error, "STORE_CORRUPT")) throw error;
        next = await range.nextReadable(next + 1, range.before);
      }
    }
    return erased;
  }

  #note(body: Uint8Array, offset: number): void {
    const key = this.#key;
    if (findKey(body, 0, body.length, key) && key.isDeletion)
      this.#tombstones.set(body, key, offset);
  }

  erases(body: Uint8Array, offset: number): boolean {
    const key = this.#key;
    return findKey(body, 0, body.length, key) && this.#tombstones.get(body, key) > offset;
  }
}
