// Generated from src/sdk/append/extras.ts by "npm run generate -- code". Do not edit.
/** What `append` needs only for records with options or a schema. It is loaded on first use. */
import { ByteWriter, concat } from "../../base/bytes.js";
import { encodeTtl } from "../../client-core/records.js";
import { contentsOf } from "../../client-core/wire.js";
import { checkParts } from "../values/schema.js";
import { encodeOptions, ttlOf } from "./record-options.js";
export { optionFields, resultsOf } from "./record-options.js";
/**
 * Checks a waiting record, and encodes its options into it.
 * @param given the options of the call
 * @throws {TypeError} for an invalid option @throws {SchemaError}
 */
export async function check(one, parts, given, schema) {
    one.options = encodeOptions(parts.options, given);
    const ttlMs = ttlOf(parts, given);
    if (ttlMs !== undefined) {
        // The record is not encoded again, because the caller may have reused its buffers.
        const fields = [...contentsOf(one.bytes, /* PRODUCE_REQUEST_RECORDS_TAG */ 0x12), encodeTtl(ttlMs)];
        one.bytes = new ByteWriter().u8(/* PRODUCE_REQUEST_RECORDS_TAG */ 0x12).sized(concat(fields)).finish();
    }
    if (schema !== undefined)
        await checkParts(schema, parts);
}
