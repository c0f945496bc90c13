// Generated from src/sdk/append/extras.ts by "npm run generate -- code". Do not edit.
/** What `append` needs only for records with an ID, a due time or a schema. It is loaded on first use. */
import { checkParts } from "../values/schema.js";
import { encodeOptions } from "./record-options.js";
export { optionFields, resultsOf } from "./record-options.js";
/**
 * @param given the options of the call
 * @returns the record's encoded options, if it has any
 * @throws {TypeError} for an invalid option @throws {SchemaError}
 */
export async function check(parts, given, schema) {
    const options = encodeOptions(parts.options, given);
    if (schema !== undefined)
        await checkParts(schema, parts);
    return options;
}
