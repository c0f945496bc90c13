/* An import assigns new append times. A key keeps its deadline if its latest record gets the time that remains as its `ttl`. */

import { ABSENT, LatestOffsets } from "../../topics/cleanup/latest-offsets.ts";
import { findKey, type RecordKey } from "../../topics/records/key-hash.ts";
import { ttlMsOf, withOtherTtl } from "../../topics/records/ttl.ts";

export class ImportedDeadlines {
  /** Of the keys that have had a `ttl`. */
  readonly #latest = new LatestOffsets(Number.POSITIVE_INFINITY, 0);
  readonly #key: RecordKey = { start: 0, end: 0, isDeletion: false };

  /** Must see the committed records in order, before any is imported. */
  note(body: Uint8Array, offset: number): void {
    const [key, latest] = [this.#key, this.#latest];
    if (!findKey(body, 0, body.length, key)) return;
    if (ttlMsOf(body) || (latest.count > 0 && latest.get(body, key) !== ABSENT))
      latest.set(body, key, offset);
  }

  /** An earlier record keeps its `ttl`. Otherwise its key would expire, and lose its history, before the renewal is imported. */
  translate(body: Uint8Array, offset: number, appendTimeUs: number): Uint8Array {
    const ttlMs = ttlMsOf(body);
    if (!ttlMs || !findKey(body, 0, body.length, this.#key)) return body;
    if (this.#latest.get(body, this.#key) > offset) return body;
    const leftMs = Math.ceil(appendTimeUs / 1_000 + ttlMs - Date.now());
    return leftMs < ttlMs ? withOtherTtl(body, Math.max(1, leftMs)) : body;
  }
}
