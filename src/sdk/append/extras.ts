/** What `append` needs only for records with an ID, a due time or a schema. It is loaded on first use. */

import type { RecordOptions, Schema } from "../types.ts";
import { checkParts } from "../values/schema.ts";
import type { RecordParts } from "../values/values.ts";
import { encodeOptions } from "./record-options.ts";

export { optionFields, resultsOf } from "./record-options.ts";

/**
 * @param given the options of the call
 * @returns the record's encoded options, if it has any
 * @throws {TypeError} for an invalid option @throws {SchemaError}
 */
export async function check(
  parts: RecordParts,
  given: RecordOptions | undefined,
  schema: Schema | undefined,
): Promise<Uint8Array | undefined> {
  const options = encodeOptions(parts.options, given);
  if (schema !== undefined) await checkParts(schema, parts);
  return options;
}
