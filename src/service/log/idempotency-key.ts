import { sha256 } from "../../platform/sha256.ts";
import { idOfRecord } from "../../topics/definitions/names.ts";

/** Keys that are used as they are. They leave room for the number of a record, and cannot contain its separator. */
const PLAIN_KEY = /^[\x21-\x7e]{1,240}$/;

/**
 * The record ID that a value of the header `Idempotency-Key` stands for. Senders add this header on their own, and released
 * versions ignore it, so no value is refused: one that is not {@link PLAIN_KEY} is replaced by its hash.
 */
export function idOfIdempotencyKey(value: string | undefined): string | undefined {
  // The IETF draft defines the value as a quoted string, but most senders omit the quotes.
  const key = value?.replace(/^"(.*)"$/, "$1") ?? "";
  if (key === "") return undefined;
  return PLAIN_KEY.test(key) ? key : `sha256:${Buffer.from(sha256(key)).toString("hex")}`;
}

/** Whether the record at `index` has its ID from the header. Such an ID does not select a partition. */
export function isDerivedId(id: string, sharedId: string | undefined, index: number): boolean {
  return sharedId !== undefined && id === idOfRecord(sharedId, index);
}
