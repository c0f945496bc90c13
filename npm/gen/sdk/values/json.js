// Generated from src/sdk/values/json.ts by "npm run generate -- code". Do not edit.
/**
 * `value` as JSON. Where `JSON.stringify` would store less than it was given, this throws. The exception is a property
 * that is undefined: it is left out, and so reads as undefined again.
 *
 * @throws {TypeError}
 */
export function toJson(value) {
    const json = JSON.stringify(value, check);
    if (json !== undefined)
        return json;
    throw new TypeError("Cannot append undefined as the value: use null");
}
/** Called with each value, after its `toJSON`. */
function check(name, value) {
    let what;
    if (value === undefined)
        what = Array.isArray(this) ? "undefined" : undefined;
    else if (value === null)
        what = this[name] instanceof Date ? "an invalid Date" : undefined;
    else
        what = lossOf(value);
    if (what === undefined)
        return value;
    const place = name === "" ? "" : ` (at "${name}")`;
    throw new TypeError(`Cannot append ${what}${place} as JSON: convert it to a string, finite number, array or plain object`);
}
/** Names a value of which the own enumerable properties, or JSON's primitives, hold only a part; else undefined. */
export function lossOf(value) {
    const type = typeof value;
    if (type === "string" || type === "boolean")
        return undefined;
    if (type === "number")
        return Number.isFinite(value) ? undefined : `${value}`;
    if (type !== "object")
        return `a ${type}`;
    if (Array.isArray(value)) {
        return Object.keys(value).length > value.length ? "an array with properties" : undefined;
    }
    // Not `instanceof`, which knows only the classes of this realm.
    const tag = Object.prototype.toString.call(value).slice(8, -1);
    if (/^(String|Number|Boolean)$/.test(tag))
        return lossOf(value.valueOf());
    if (tag !== "Object" || Symbol.asyncIterator in value)
        return instanceOf(value);
    for (const key of Object.getOwnPropertySymbols(value)) {
        if (Object.prototype.propertyIsEnumerable.call(value, key))
            return "a symbol as a key";
    }
    return hasHiddenState(value) ? instanceOf(value) : undefined;
}
function instanceOf(value) {
    return `an instance of ${value.constructor?.name}`;
}
/** True for an object that inherits data or has private fields, or that has content but no enumerable property. */
function hasHiddenState(value) {
    const above = Object.getPrototypeOf;
    const isEmpty = Object.keys(value).length === 0;
    if (isEmpty && Object.getOwnPropertyNames(value).length > 0)
        return true;
    for (let from = above(value); from !== null && above(from) !== null; from = above(from)) {
        if (!Object.hasOwn(from, "constructor")) {
            if (Object.values(from).some((member) => typeof member !== "function"))
                return true;
        }
        else if (/\.#\w+(?![\w(])/.test(from.constructor)) {
            return true; // only the source of a class shows that it has private fields
        }
        // Its methods or accessors can only get their state from elsewhere.
        if (isEmpty && Object.getOwnPropertyNames(from).some((name) => name !== "constructor"))
            return true;
    }
    return false;
}
