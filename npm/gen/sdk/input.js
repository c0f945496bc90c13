// Generated from src/sdk/input.ts by "npm run generate -- code". Do not edit.
/** Checks what a program passes to the client. Every function throws a `TypeError` that names the option. */
import { checkKnown as checkOptions, SETTING_SYNONYMS } from "../base/option-names.js";
import { parseDuration, parseSize } from "../base/units.js";
/** The check of `base/option-names.ts`, with the suggestions that the first bytes of a page omit. */
export function checkKnown(options, known, advice) {
    checkOptions(options, known, advice, SETTING_SYNONYMS);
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
