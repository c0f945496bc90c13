// Generated from src/sdk/middleware.ts by "npm run generate -- code". Do not edit.
/** Installs middleware. It is a function instead of an option of `connect`, so that pages without middleware do not load it. */
import { didYouMean } from "../base/text.js";
import { invalid } from "./input.js";
import { headerPairsOf, ownOptionsOf } from "./values/values.js";
const METHODS = ["append", "handle"];
/**
 * Adds middleware to all later appends and handler calls of a client. What is added first is outermost.
 *
 * @returns the same client
 * @throws {TypeError} if a middleware has neither of its methods
 */
export function addMiddleware(log, ...all) {
    const host = log?.host;
    if (host === undefined)
        throw invalid(log, "a client", "the result of connect()");
    for (const middleware of all) {
        const methods = [middleware?.append, middleware?.handle].filter((one) => one !== undefined);
        if (methods.length === 0 || methods.some((one) => typeof one !== "function")) {
            throw invalid(middleware, "middleware", "an object with the method append or handle");
        }
        checkMethodNames(middleware);
        const { aroundAppend = (_, work) => work((record) => record) } = host;
        const { aroundHandler = (_, work) => work() } = host;
        const append = middleware.append?.bind(middleware);
        const handle = middleware.handle?.bind(middleware);
        if (append) {
            host.aroundAppend = (topic, work) => aroundAppend(topic, async (outer) => {
                let result;
                const start = async (change) => work(change ? (record) => change(toOutgoing(outer(record))) : outer);
                await append({ topic }, (change) => {
                    result = start(change);
                    return result;
                });
                // Whatever the middleware has returned, the caller gets the real result.
                if (result)
                    return result;
                throw new TypeError("Cannot append: middleware has returned without calling next");
            });
        }
        if (handle) {
            host.aroundHandler = (call, work) => aroundHandler(call, async () => {
                let running;
                await handle(call, () => {
                    running = Promise.resolve()
                        .then(work)
                        .finally(() => {
                        running = undefined;
                    });
                    return running;
                });
                // Middleware that does not await `next` must not acknowledge a job that is still running.
                await running;
            });
        }
    }
    return log;
}
/** Middleware may have properties of its own, so only a method that seems to be a misspelling is refused. */
function checkMethodNames(middleware) {
    const missing = METHODS.filter((name) => middleware[name] === undefined);
    for (const [name, value] of Object.entries(middleware)) {
        const help = typeof value === "function" && didYouMean(name, missing);
        if (help)
            throw new TypeError(`Cannot use middleware with the method "${name}"${help}`);
    }
}
function toOutgoing(given) {
    if (typeof given === "string" || ArrayBuffer.isView(given) || given instanceof ArrayBuffer) {
        return { value: given, headers: [] };
    }
    const record = Object(given);
    // These may be getters, which a spread leaves out.
    const { key, value, isDeletion } = record;
    const headers = headerPairsOf(record);
    return { ...record, ...ownOptionsOf(record), key, value, isDeletion, headers };
}
