// Generated from src/sdk/transport/node-fetch.ts by "npm run generate -- code". Do not edit.
/**
 * Detects whether the program has customized `fetch`. Such a program expects all requests to pass through it. The runtimes
 * have no API for this, so anything that is not recognized counts as customized.
 */
import { channel } from "node:diagnostics_channel";
import process from "node:process";
const DENO = Reflect.get(globalThis, "Deno");
const IS_BUN = process.versions["bun"] !== undefined;
export const IS_NODE = !DENO && !IS_BUN;
/** Where Node.js keeps the connection pool of `fetch`. */
export const DISPATCHER = Symbol.for("undici.globalDispatcher.2");
/** Instrumentation, such as OpenTelemetry's, observes the `fetch` of Node.js and Bun through these. */
const CHANNELS = ["request:create", "request:headers", "request:trailers", "client:sendHeaders"];
const channels = CHANNELS.map((name) => channel(`undici:${name}`));
/** The variables that configure `fetch` on Bun and Deno. Node.js applies its variables by replacing the dispatcher. */
const VARIABLES = [
    ...["http_proxy", "https_proxy", "all_proxy", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"],
    ...["OTEL_DENO", "DENO_TLS_CA_STORE"],
];
/** The header `user-agent` that `fetch` sends. */
export const USER_AGENT = IS_NODE ? "node" : `${globalThis.navigator?.userAgent}`;
/** Caches the result of a test for each object. */
function cached(test) {
    const results = new WeakMap();
    return (value) => {
        if (!results.has(value))
            results.set(value, test(value));
        return results.get(value) === true;
    };
}
/** Whether a function is the runtime's `fetch`. A replacement may have been installed before this module was loaded. */
export const isBuiltIn = cached((candidate) => {
    const source = Function.prototype.toString.call(candidate);
    if (!IS_BUN)
        return /internal\/deps\/undici|\blazy(?:Undici|Fetch)\(\)\.fetch\(/.test(source);
    // Bound functions and the mocks of `bun:test` also print as native code.
    const isNative = /^function fetch\(\) \{\s*\[native code\]/.test(source);
    return isNative && candidate.name === "fetch" && !("mock" in candidate);
});
/** Whether a dispatcher is equivalent to undici's `new Agent()`. */
const hasDefaultOptions = cached((dispatcher) => {
    const symbols = Object.getOwnPropertySymbols(dispatcher);
    const field = (name) => Reflect.get(dispatcher, symbols.find(({ description }) => description === name) ?? "");
    const isUnset = (value) => value === undefined || value === Number.POSITIVE_INFINITY;
    return (dispatcher.constructor?.name === "Agent" &&
        field("factory")?.name === "defaultFactory" &&
        field("options") !== undefined &&
        Object.values(field("options")).every(isUnset));
});
function isDefaultDispatcher(dispatcher) {
    if (dispatcher === undefined)
        return false;
    // Interceptors and spies replace the method.
    const isIntercepted = dispatcher.dispatch !== Object.getPrototypeOf(dispatcher)?.dispatch;
    return !isIntercepted && hasDefaultOptions(dispatcher);
}
/** Deno would prompt its user for a missing permission. These objects also reflect later changes. */
const permissions = DENO
    ? ["env", "net"].map((name) => DENO.permissions?.querySync?.({ name }))
    : [];
/** Whether `fetch` would currently connect straight to the server, with default settings and without being observed. */
export function isFetchDefault() {
    if (!isBuiltIn(fetch) || channels.some((one) => one.hasSubscribers))
        return false;
    if (IS_NODE)
        return isDefaultDispatcher(Reflect.get(globalThis, DISPATCHER));
    return (permissions.every((one) => one?.state === "granted" && !one.partial) &&
        !VARIABLES.some((name) => process.env[name]));
}
