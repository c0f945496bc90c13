/** What `append` needs only for records with options or a schema. It is loaded on first use. */

import { ByteWriter, concat } from "../../base/bytes.ts";
import { encodeTtl } from "../../client-core/records.ts";
import { contentsOf } from "../../client-core/wire.ts";
import { PRODUCE_REQUEST_RECORDS_TAG } from "../../gen/fields.ts";
import type { RecordOptions, Schema } from "../types.ts";
import { checkParts } from "../values/schema.ts";
import type { RecordParts } from "../values/values.ts";
import { encodeOptions, ttlOf } from "./record-options.ts";
import type { Waiting } from "./waiting.ts";

export { optionFields, resultsOf } from "./record-options.ts";

/**
 * Checks a waiting record, and encodes its options into it.
 * @param given the options of the call
 * @throws {TypeError} for an invalid option @throws {SchemaError}
 */
export async function check(
  one: Waiting,
  parts: RecordParts,
  given: RecordOptions | undefined,
  schema: Schema | undefined,
): Promise<void> {
  one.options = encodeOptions(parts.options, given);
  const ttlMs = ttlOf(parts, given);
  if (ttlMs !== undefined) {
    // The record is not encoded again, because the caller may have reused its buffers.
    const fields = [...contentsOf(one.bytes, PRODUCE_REQUEST_RECORDS_TAG), encodeTtl(ttlMs)];
    one.bytes = new ByteWriter().u8(PRODUCE_REQUEST_RECORDS_TAG).sized(concat(fields)).finish();
  }
  if (schema !== undefined) await checkParts(schema, parts);
}
