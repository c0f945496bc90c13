// Generated from src/sdk/arguments.ts by "npm run generate -- code". Do not edit.
/** Reads the arguments of the methods that every page loads. `input.ts` has the checks of the others. */
import { BOOLEAN, checkKnown, checkNoOptions, FUNCTION, SIGNAL, wrongKind, } from "../base/option-names.js";
import { EVERYTHING } from "../client-core/reader.js";
import { toBytes } from "./values/values.js";
export const READ_OPTIONS = {
    from: 1,
    until: 1,
    key: 1,
    keyPrefix: 1,
    partition: 1,
    follow: BOOLEAN,
    signal: SIGNAL,
    onCaughtUp: FUNCTION,
    onInvalid: FUNCTION,
};
/** @throws {TypeError} */
export function checkName(name, what) {
    if (typeof name !== "string" || name === "") {
        throw new TypeError(`Cannot use a ${what} without a name`);
    }
}
export const GROUP_SETTINGS_ADVICE = "To configure the group, use createQueue or updateGroup";
/** Checks the arguments of `Topic.group`. @throws {TypeError} */
export function checkGroup(name, extra) {
    checkName(name, "consumer group");
    checkNoOptions(extra, GROUP_SETTINGS_ADVICE);
}
/** @param options may also be the index that `Array.map` passes @throws {TypeError} */
export function schemaOf(options = 0) {
    if (typeof options === "number")
        return undefined;
    checkKnown(options, { schema: 1 });
    if (!("schema" in options) || options.schema?.["~standard"])
        return options.schema;
    throw wrongKind(options.schema, "schema", "a Standard Schema");
}
/** @throws {TypeError} */
export function toKey(key) {
    const bytes = toBytes(key, "key");
    if (bytes.length > 0)
        return bytes;
    throw new TypeError("Cannot read by key: the key is empty");
}
/** @throws {TypeError} */
export function toKeys(keys) {
    if (Array.isArray(keys))
        return keys.map(toKey);
    throw wrongKind(keys, "keys", "an array");
}
const PREFIX_BYTES_MAX = 1_024;
/** A filter that is empty or undefined is refused, so that a missing value does not select all records. @throws {TypeError} */
export function selectionOf(options) {
    const hasKey = "key" in options;
    if (!("keyPrefix" in options))
        return hasKey ? { ...EVERYTHING, key: toKey(options.key) } : EVERYTHING;
    if (hasKey)
        throw new TypeError("Cannot use a keyPrefix with a key");
    const prefix = toBytes(options.keyPrefix, "keyPrefix");
    if (prefix.length === 0 || prefix.length > PREFIX_BYTES_MAX) {
        throw new TypeError(`Cannot use the keyPrefix: expected 1 to ${PREFIX_BYTES_MAX} bytes`);
    }
    return { ...EVERYTHING, key: prefix, isPrefix: true };
}
/** @throws {TypeError} */
export function readEnd({ until, follow }) {
    if (until === undefined)
        return undefined;
    if (follow)
        throw new TypeError("Cannot use until with follow");
    if (until instanceof Date ? !Number.isNaN(+until) : Number.isSafeInteger(until) && until >= 0)
        return readStart(until);
    throw new TypeError(`Cannot read until ${until}: expected an offset or a Date`);
}
/** @throws {TypeError} */
export function readStart(from) {
    if (from === "start")
        return {};
    if (from === "end")
        return { lastRecords: 0 };
    if (from instanceof Date && Number.isFinite(from.getTime())) {
        return { timeUs: Math.max(0, from.getTime() * 1_000) };
    }
    if (Number.isSafeInteger(from)) {
        const place = from;
        return place < 0 ? { lastRecords: -place } : { offset: place };
    }
    throw new TypeError(`Cannot read from ${from}: expected "start", "end", an offset or a Date`);
}
