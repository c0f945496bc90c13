/** Lets all browser tabs that follow topics share one connection. See docs/guides/browsers.md for an example. */

import { checkNoOptions } from "../base/option-names.ts";
import type { LogError } from "./log-error.ts";
import type { Subscription } from "./shared-worker/shared-stream.ts";
import { SharedStream } from "./shared-worker/shared-stream.ts";
import type { FromWorker, Port, ToWorker } from "./shared-worker/worker-link.ts";
import { ACKNOWLEDGEMENT } from "./shared-worker/worker-link.ts";
import { FetchCalls } from "./transport/fetch-calls.ts";
import { watchHealth } from "./transport/health-checks.ts";

/** The stream to a server, or to the servers of a cluster. */
interface Connection {
  readonly stream: SharedStream;
  /** That of the tab that has begun to read last. */
  token: string | undefined;
}

/**
 * Follows topics on behalf of the browser's tabs, over one shared connection. Call this function in the script of a
 * `SharedWorker`, and pass that worker to `connect` as the `worker` option.
 */
export function serveTabs(): void;
export function serveTabs(extra?: unknown): void {
  checkNoOptions(extra);
  const connections = new Map<string, Connection>();
  const connect = (urls: readonly string[]): Connection => {
    const known = connections.get(urls.join(" "));
    if (known !== undefined) return known;
    const calls = watchHealth(new FetchCalls(urls, () => made.token));
    const made: Connection = { stream: new SharedStream(calls), token: undefined };
    connections.set(urls.join(" "), made);
    return made;
  };
  const scope = globalThis as {
    onconnect?: (event: { readonly ports: readonly Port<FromWorker, ToWorker>[] }) => void;
  };
  scope.onconnect = ({ ports: [port] }) => {
    if (port !== undefined) serveTab(port, connect);
  };
}

function serveTab(
  port: Port<FromWorker, ToWorker>,
  connect: (urls: readonly string[]) => Connection,
): void {
  const subscriptions = new Map<number, Subscription>();
  port.onmessage = ({ data: [id, what, urls = [], token] }) => {
    if (id === undefined) {
      // The page is gone, or put aside: if it comes back, its readers catch up.
      for (const [open, subscription] of subscriptions) {
        subscription.leave();
        port.postMessage([open]);
      }
      subscriptions.clear();
    } else if (what === undefined) {
      subscriptions.get(id)?.leave();
      subscriptions.delete(id);
    } else if (typeof what === "number") {
      subscriptions.get(id)?.take(what);
    } else {
      port.postMessage([ACKNOWLEDGEMENT]);
      const connection = connect(urls);
      connection.token = token;
      const subscriber = {
        message(bytes: Uint8Array) {
          const copy = bytes.slice();
          port.postMessage([id, copy], [copy.buffer]);
        },
        end(error?: LogError) {
          subscriptions.delete(id);
          // A copy of an error has its text only.
          port.postMessage(error ? [id, undefined, error.message, { ...error }] : [id]);
        },
      };
      subscriptions.set(id, connection.stream.subscribe(what, subscriber, token));
    }
  };
}
