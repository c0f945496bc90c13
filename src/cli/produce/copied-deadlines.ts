import type { ParsedRecord } from "./parsed-record.ts";

/**
 * Keeps the deadlines of copied records, which get new append times. A record whose deadline has passed cannot expire at once,
 * because a later line may renew its key, which would then have lost its history. Such a key is deleted after the last line.
 */
export class CopiedDeadlines {
  /** As byte strings. */
  readonly #overdue = new Set<string>();

  /** Must see every record in order. @returns the time to live to send */
  ttlMsOf({ expiryMs, ttlMs }: ParsedRecord, key: Uint8Array): number | undefined {
    if (this.#overdue.size > 0) this.#overdue.delete(nameOf(key));
    if (expiryMs === undefined || ttlMs === undefined) return ttlMs;
    const leftMs = expiryMs - Date.now();
    if (leftMs > 0) return Math.min(ttlMs, leftMs);
    this.#overdue.add(nameOf(key));
    return ttlMs;
  }

  get overdueCount(): number {
    return this.#overdue.size;
  }

  /** The keys whose last records so far had expired. */
  *overdueKeys(): Generator<Uint8Array> {
    for (const name of this.#overdue) yield Buffer.from(name, "latin1");
  }
}

function nameOf({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString("latin1");
}
