// Generated from src/sdk/input.ts by "npm run generate". Do not edit.
/** Checks what a program passes to the client. Every function throws a `TypeError` that names the option. */
import { SETTING_SYNONYMS, suggestion } from "../base/option-names.js";
import { parseDuration, parseSize } from "../base/units.js";
/** Refuses options that are not `known`, so that a typing error is not ignored. */
export function checkKnown(options, known) {
    if (typeof options !== "object" || options === null || Symbol.iterator in options) {
        throw new TypeError(`Cannot use ${String(options)} as options: expected an object`);
    }
    const name = Object.keys(options).find((one) => !Object.hasOwn(known, one));
    if (name === undefined)
        return;
    const expected = Object.keys(known).join(", ");
    throw new TypeError(`Cannot use the option "${name}": expected one of ${expected}${suggestion(name, known, SETTING_SYNONYMS)}`);
}
/** Reads milliseconds, or a text such as `10m`. */
export function toMs(value, name) {
    const ms = typeof value === "string" ? parsed(parseDuration, value, name) : value;
    if (typeof ms === "number" && ms >= 0 && ms <= Number.MAX_SAFE_INTEGER)
        return ms;
    throw invalid(value, name, 'milliseconds, or a duration such as "10m"');
}
/** Reads a number of bytes, or a text such as `64MiB`. */
export function toByteCount(value, name) {
    return toCount(typeof value === "string" ? parsed(parseSize, value, name) : value, name);
}
export function toCount(value, name) {
    if (Number.isSafeInteger(value) && value >= 0)
        return value;
    throw invalid(value, name, "an integer of 0 or more");
}
export function toFlag(value, name) {
    if (typeof value === "boolean")
        return value;
    throw invalid(value, name, "true or false");
}
export function toName(value, name) {
    if (typeof value === "string" && value !== "" && value.isWellFormed())
        return value;
    throw invalid(value, name, "a string that is not empty");
}
export function toChoice(value, name, choices) {
    if (choices.includes(value))
        return value;
    throw invalid(value, name, `one of ${choices.join(", ")}`);
}
export function invalid(value, name, expected) {
    const shown = typeof value === "string" ? JSON.stringify(value) : String(value);
    return new TypeError(`Cannot use ${shown} as ${name}: expected ${expected}`);
}
function parsed(parse, text, name) {
    try {
        return parse(text);
    }
    catch (error) {
        throw new TypeError(`Cannot use ${name}: ${error.message}`);
    }
}
