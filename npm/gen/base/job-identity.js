// Generated from src/base/job-identity.ts by "npm run generate -- code". Do not edit.
/**
 * The tag of the append time that the copy of a delayed record gets from its original: field 8, a varint. The protos do not
 * declare it, because a stored record may have an unknown field of that number and another type, which decoders would then fail on.
 */
export const ORIGINAL_TIME_TAG = 8 << 3;
/** The start of the relay's producer IDs. The server does not free the record IDs of such a producer when a job is canceled. */
export const RELAY_PRODUCER_PREFIX = "proglog-relay-";
/**
 * Returns the identity of a job: `PARTITION-OFFSET`, with the offset that its append returned.
 * @param headers those of the job's record. A delayed job is delivered as a copy, whose header has that offset
 */
export function printJobId(partition, offset, headers = []) {
    return `${partition ?? 0}-${originalOffsetOf(offset, headers)}`;
}
/** The offset that the append of a record returned. */
export function originalOffsetOf(offset, headers = []) {
    const header = headers.findLast(({ name }) => name === "proglog-original-offset");
    const original = header ? new TextDecoder().decode(header.value) : "";
    return /^\d{1,16}$/.test(original) ? BigInt(original) : offset;
}
