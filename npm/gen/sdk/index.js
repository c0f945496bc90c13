// Generated from src/sdk/index.ts by "npm run generate -- code". Do not edit.
/**
 * The proglog client for Node.js, Bun, Deno and browsers. See docs/guides/typescript.md for examples. Outside browsers, the
 * package loads `node.ts`, which has the same exports.
 */
import { Connected } from "./connected.js";
import { readOptions } from "./options.js";
import { FetchCalls } from "./transport/fetch-calls.js";
export { JobCanceledError, PermanentError, UnknownJobError } from "./groups/handler-errors.js";
export { jobId, jobIdentity } from "./jobs/job-id.js";
export { LogError } from "./log-error.js";
export { addMiddleware } from "./middleware.js";
export { cursorCovers } from "./read/cursor-covers.js";
export { deleteKeys, listKeys, readBatches, readPage } from "./read/lists-and-pages.js";
export { SchemaError } from "./values/schema-error.js";
export function connect(url, options = {}, ...platform) {
    const [urls, timeoutMs] = readOptions(url, options);
    const calls = new FetchCalls(urls, options.token, ...platform);
    if (urls[1]) {
        // A page that cannot load the checks still fails over after timeouts.
        calls.loading = import("./transport/health-checks.js").then((checks) => checks.watchHealth(calls, options.logger), () => { });
    }
    return new Connected(calls, timeoutMs, options);
}
