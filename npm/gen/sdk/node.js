// Generated from src/sdk/node.ts by "npm run generate -- code". Do not edit.
/**
 * The client as Node.js, Bun and Deno load it. It adds what browsers cannot use, and so should not download: calls that go
 * straight to a leader, batches that grow with the link, HTTP/2, and large requests without copies.
 */
import { sendGrowing } from "./append/growing-batches.js";
import { Connected } from "./connected.js";
import { readOptions } from "./options.js";
import { FetchCalls } from "./transport/fetch-calls.js";
import { watchHealth } from "./transport/health-checks.js";
import { Http2Routes } from "./transport/http2-routes.js";
import { LeaderCalls } from "./transport/leader-calls.js";
import { isReachable } from "./transport/node-network.js";
import { thisProcess } from "./transport/node-process.js";
import { readTls } from "./transport/node-tls.js";
export { JobCanceledError, PermanentError, UnknownJobError } from "./groups/handler-errors.js";
export { jobId, jobIdentity } from "./jobs/job-id.js";
export { LogError } from "./log-error.js";
export { addMiddleware } from "./middleware.js";
export { cursorCovers } from "./read/cursor-covers.js";
export { deleteKeys, listKeys, readBatches, readPage } from "./read/lists-and-pages.js";
export { SchemaError } from "./values/schema-error.js";
/** See `index.ts`, which has the declarations. */
export function connect(url, options = {}, ...[fetch, clock, random]) {
    const [urls, timeoutMs] = readOptions(url, options?.tls ? { ...options, tls: undefined } : options);
    const { direct = true, token } = options;
    if (typeof direct !== "boolean" && typeof direct !== "function") {
        throw new TypeError(`Cannot use ${direct} as direct: expected true, false or a function`);
    }
    const routes = new Http2Routes(options.logger, readTls(urls, options));
    const platform = [fetch ?? routes.send, clock, random];
    const tryConnecting = fetch === undefined ? isReachable : undefined;
    const calls = direct === false
        ? new FetchCalls(urls, token, ...platform)
        : new LeaderCalls(urls, options, tryConnecting, ...platform);
    Object.assign(calls, { sendGrowing });
    const log = new Connected(watchHealth(calls, options.logger, tryConnecting), timeoutMs, options);
    log.closing.addEventListener("abort", () => routes.close());
    // A simulation must not depend on its machine.
    if (clock === undefined)
        log.host.process = thisProcess;
    return log;
}
