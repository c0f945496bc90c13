// Generated from src/sdk/append/placement.ts by "npm run generate -- code". Do not edit.
/** Finds the partition of a record in its encoding. */
import { partitionOfId, partitionOfKey } from "../../base/partitions.js";
import { FieldCursor } from "../../client-core/wire.js";
import { noSuchPartition, partitionRequired, wrongPartition, } from "../partition-errors.js";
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
function placeOfKey(selector, count) {
    const partition = partitionOfKey(selector, count);
    return partition === undefined ? undefined : { selector, partition };
}
/** Why a topic with this layout cannot take the record, if it cannot. */
export function refusalOf(name, layout, one) {
    const { partitionCount, isByKey } = layout;
    const { partition } = one;
    if (partition === undefined) {
        if (one.nextOffset === undefined || partitionCount === 1)
            return undefined;
        return partitionRequired(name, layout, "append with ifNextOffset");
    }
    if (partition >= partitionCount)
        return noSuchPartition(name, partition, partitionCount);
    const placed = isByKey ? placeOf(one, partitionCount) : undefined;
    // The server would refuse the whole batch, with the records of other callers.
    const isWrong = placed?.selector instanceof Uint8Array && placed.partition !== partition;
    return isWrong ? wrongPartition(name, placed, partition) : undefined;
}
