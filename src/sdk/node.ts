/**
 * The client as Node.js, Bun and Deno load it. It adds what browsers cannot use, and so should not download: calls that go
 * straight to a leader, batches that grow with the link, HTTP/2, and large requests without copies.
 */

import { sendGrowing } from "./append/growing-batches.ts";
import { Connected } from "./connected.ts";
import { readOptions } from "./options.ts";
import { FetchCalls, type Platform } from "./transport/fetch-calls.ts";
import { watchHealth } from "./transport/health-checks.ts";
import { Http2Routes } from "./transport/http2-routes.ts";
import { LeaderCalls } from "./transport/leader-calls.ts";
import { isReachable } from "./transport/node-network.ts";
import { thisProcess } from "./transport/node-process.ts";
import { readTls } from "./transport/node-tls.ts";
import type { ConnectOptions, Log } from "./types.ts";

export { JobCanceledError, PermanentError, UnknownJobError } from "./groups/handler-errors.ts";
export { jobId, jobIdentity } from "./jobs/job-id.ts";
export { LogError } from "./log-error.ts";
export { addMiddleware } from "./middleware.ts";
export { cursorCovers } from "./read/cursor-covers.ts";
export { deleteKeys, listKeys, readBatches, readPage } from "./read/lists-and-pages.ts";
export { SchemaError } from "./values/schema-error.ts";

/** See `index.ts`, which has the declarations. */
export function connect(
  url: string | readonly string[],
  options: ConnectOptions = {},
  ...[fetch, clock, random]: Platform
): Log {
  const [urls, timeoutMs] = readOptions(
    url,
    options?.tls ? { ...options, tls: undefined } : options,
  );
  const { direct = true, token } = options;
  if (typeof direct !== "boolean" && typeof direct !== "function") {
    throw new TypeError(`Cannot use ${direct} as direct: expected true, false or a function`);
  }
  const routes = new Http2Routes(options.logger, readTls(urls, options));
  const platform: Platform = [fetch ?? routes.send, clock, random];
  const tryConnecting = fetch === undefined ? isReachable : undefined;
  const calls =
    direct === false
      ? new FetchCalls(urls, token, ...platform)
      : new LeaderCalls(urls, options, tryConnecting, ...platform);
  Object.assign(calls, { sendGrowing });
  const log = new Connected(watchHealth(calls, options.logger, tryConnecting), timeoutMs, options);
  log.closing.addEventListener("abort", () => routes.close());
  // A simulation must not depend on its machine.
  if (clock === undefined) log.host.process = thisProcess;
  return log;
}
