// Generated from src/client-core/idempotency-key.ts by "npm run generate -- code". Do not edit.
/**
 * The text that identifies a delivered record. The libraries for Python and Go make the same one, and programs store it, so
 * it never changes.
 *
 * It has the append time where one might expect the topic ID. Both differ in a topic that was created again, but only the
 * time survives a restore, after which records are delivered again.
 *
 * @param name of the record's partition, such as `jobs~2`, or of its topic if that has only one. A response to
 *   Receive may give an `original_name` to use instead
 */
export function idempotencyKeyOf(name, record) {
    return `${name}:${record.offset}:${record.appendTimeUs}`;
}
/** Where the record at an offset was appended. Undefined if that is the partition that has delivered it. */
export function originOf(inherited, offset) {
    return inherited.find(({ endOffset }) => offset < endOffset);
}
