// Generated from src/client-core/append/batch-limits.ts by "npm run generate -- code". Do not edit.
import { ByteWriter, concat } from "../../base/bytes.js";
import { writeOptions } from "../produce-request.js";
import { FieldCursor } from "../wire.js";
import { TOO_MUCH } from "./batch-queue.js";
/** More than the tags, the length and the index around the options of a record. */
const OPTIONS_FRAME_BYTES = 8;
/** The limits that a server has named in its refusals, for writers that encode their batches before they know them. */
export class BatchLimits {
    #recordsMax = Number.POSITIVE_INFINITY;
    #bytesMax = Number.POSITIVE_INFINITY;
    /** @returns true if the failure is about a size, and the batch can be divided to meet the limit */
    learn({ reason, mayBeDone, metadata }, refused) {
        if (mayBeDone || !TOO_MUCH.includes(reason))
            return false;
        const limit = (name) => Number(metadata[name]) || Number.POSITIVE_INFINITY;
        this.#recordsMax = Math.min(this.#recordsMax, limit("recordCountMax"));
        this.#bytesMax = Math.min(this.#bytesMax, limit("batchBytesMax"), limit("requestBytesMax"));
        return this.divide(refused).length > 1;
    }
    /** The same records in batches within the limits. A larger record is alone in its batch. */
    divide(batch) {
        if (batch.recordCount <= this.#recordsMax && batch.bytes.length <= this.#bytesMax)
            return [batch];
        const parts = [];
        let [part, byteCount] = [[], 0];
        for (const record of recordsOf(batch)) {
            const { field, options } = record;
            const bytes = field.length + (options ? options.length + OPTIONS_FRAME_BYTES : 0);
            const isFull = part.length === this.#recordsMax || byteCount + bytes > this.#bytesMax;
            if (isFull)
                [part, byteCount] = [[], 0];
            if (part.push(record) === 1)
                parts.push(part);
            byteCount += bytes;
        }
        return parts.map(batchOf);
    }
}
/** A batch has its records, and then the options of some. Those begin with the index of their record, unless that is 0. */
export function recordsOf({ bytes }) {
    const records = [];
    const [field, first] = [new FieldCursor(), new FieldCursor()];
    field.reset(bytes);
    for (let start = 0; field.next(); start = field.end) {
        if (field.tag === /* PRODUCE_REQUEST_RECORDS_TAG */ 0x12) {
            records.push({ field: bytes.subarray(start, field.end) });
            continue;
        }
        first.reset(bytes, field.start, field.end);
        const hasIndex = first.next() && first.tag === /* RECORD_OPTIONS_INDEX_TAG */ 0x08;
        const record = records[hasIndex ? first.safeInteger() : 0];
        record.options = bytes.subarray(hasIndex ? first.end : field.start, field.end);
    }
    return records;
}
function batchOf(records) {
    const fields = new ByteWriter();
    for (const [index, { options }] of records.entries())
        if (options !== undefined)
            writeOptions(fields, index, options);
    const bytes = concat([...records.map(({ field }) => field), fields.bytes]);
    return { bytes, recordCount: records.length };
}
