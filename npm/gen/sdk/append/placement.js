// Generated from src/sdk/append/placement.ts by "npm run generate". Do not edit.
/** Finds the partition of a record in its encoding. */
import { partitionOfId, partitionOfKey } from "../../base/partitions.js";
import { FieldCursor } from "../../client-core/wire.js";
/** Shared by all calls, which are synchronous. */
const field = new FieldCursor();
const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });
/** The partition of a record's key, or else that of its ID. Undefined if it has neither. */
export function placeOf({ bytes, options }, count) {
    field.reset(bytes);
    field.next();
    field.reset(bytes, field.start, field.end);
    // The client writes the key and the ID as the first fields of their messages.
    if (field.next() && field.tag === /* RECORD_KEY_TAG */ 0x0a) {
        return placeOfKey(bytes.subarray(field.start, field.end), count);
    }
    if (options === undefined)
        return undefined;
    field.reset(options);
    if (!field.next() || field.tag !== /* RECORD_OPTIONS_ID_TAG */ 0x12)
        return undefined;
    const selector = UTF8.decode(options.subarray(field.start, field.end));
    return { selector, partition: partitionOfId(selector, count) };
}
export function placeOfKey(selector, count) {
    const partition = partitionOfKey(selector, count);
    return partition === undefined ? undefined : { selector, partition };
}
