// Generated from src/base/option-names.ts by "npm run generate -- code". Do not edit.
/** Refuses the options that a JavaScript program passes to the package by a wrong name or with a value of the wrong kind. */
import { didYouMean } from "./text.js";
/** For each of our names, those of other libraries and of the API, in lower case and without separators. */
const SYNONYMS = {
    id: /^(job|message|msg|record|task|dedup\w*|idempotency)(id|key)$/,
    delay: /^(delay\w+|countdown|startafter)$/,
    notBefore: /^(eta|(run|scheduled|deliver|due)at)$/,
    ifNextOffset: /^expected\w*offset$/,
    keyPrefix: /prefix/,
    from: /^(from\w+|start\w*|offset|cursor|since)$/,
    follow: /^(tail|live|watch)$/,
    signal: /signal$/,
    token: /^(\w+token|apikey|auth\w*)$/,
    timeoutMs: /timeout/,
};
/** The same for workers and settings. They are separate so that pages do not load them at once. */
export const SETTING_SYNONYMS = {
    handlerTimeout: /timeout/,
    concurrency: /concurren|^(workers|parallel\w*)$/,
    partitions: /^(numpartitions|partitioncount)$/,
    retentionAge: /^(retention(ms)?|maxage)$/,
    keyTtl: /^ttl$/,
    tombstoneRetention: /^delet\w+retention/,
    maxAttempts: /^(attempts|(max)?retries)$/,
    listen: /^(port|host|address)$/,
};
/** `. Did you mean "id"?`, or nothing if none of the `known` names is near. */
export function suggestion(name, known, synonyms) {
    const names = Object.keys(known);
    const plain = name.toLowerCase().replace(/[-_.]/g, "");
    const meant = names.find((one) => one.toLowerCase() === plain) ??
        Object.entries({ ...SYNONYMS, ...synonyms }).find(([one, others]) => one in known && others.test(plain))?.[0];
    return didYouMean(meant ?? name, names);
}
const ofType = (type) => (value) => typeof value === type ? undefined : `a ${type}`;
export const BOOLEAN = ofType("boolean");
export const FUNCTION = ofType("function");
export const NUMBER = ofType("number");
export const STRING = /* @__PURE__ */ ofType("string");
/** An object with this method. A test for the class would refuse objects of another realm. */
export const having = (method, expected) => (value) => typeof Object(value)[method] === "function" ? undefined : expected;
export const SIGNAL = having("throwIfAborted", "an AbortSignal");
/**
 * Refuses anything but an object with `known` options.
 * @param known has a {@link Kind} for each option whose value the caller does not check itself
 * @param advice what to add if no known name is near
 * @throws {TypeError}
 */
export function checkKnown(options, known, advice, synonyms) {
    if (typeOf(options) !== "Object")
        throw wrongKind(options, "options", "an object");
    for (const name in options) {
        if (!Object.hasOwn(known, name)) {
            const names = Object.keys(known);
            const expected = names.length > 0 ? `one of ${names.join(", ")}` : "no options";
            const help = suggestion(name, known, synonyms) || (advice ? `. ${advice}` : "");
            throw new TypeError(`Cannot use the option "${name}": expected ${expected}${help}`);
        }
        const kind = known[name];
        const value = options[name];
        const expected = typeof kind === "function" && value !== undefined && value !== null && kind(value);
        if (expected)
            throw wrongKind(value, name, expected);
    }
}
/**
 * Refuses options that are passed to a function that has none.
 * @param extra the argument after its last one. What a caller of callbacks adds, such as an index or an event, is ignored.
 * @throws {TypeError}
 */
export function checkNoOptions(extra, advice) {
    if (typeof extra === "string")
        throw wrongKind(extra, "options", "no options");
    if (extra?.constructor === Object)
        checkKnown(extra, {}, advice);
}
/** The message has only the type of the value, which may be a secret. */
export function wrongKind(value, name, expected) {
    return new TypeError(`Cannot use a value of type ${typeOf(value)} as ${name}: expected ${expected}`);
}
function typeOf(value) {
    return Object.prototype.toString.call(value).slice(8, -1);
}
