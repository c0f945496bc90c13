// Generated from src/sdk/worker.ts by "npm run generate -- code". Do not edit.
/** Lets all browser tabs that follow topics share one connection. See docs/guides/browsers.md for an example. */
import { checkNoOptions } from "../base/option-names.js";
import { SharedStream } from "./shared-worker/shared-stream.js";
import { ACKNOWLEDGEMENT } from "./shared-worker/worker-link.js";
import { FetchCalls } from "./transport/fetch-calls.js";
import { watchHealth } from "./transport/health-checks.js";
export function serveTabs(extra) {
    checkNoOptions(extra);
    const connections = new Map();
    const connect = (urls) => {
        const known = connections.get(urls.join(" "));
        if (known !== undefined)
            return known;
        const calls = watchHealth(new FetchCalls(urls, () => made.token));
        const made = { stream: new SharedStream(calls), token: undefined };
        connections.set(urls.join(" "), made);
        return made;
    };
    const scope = globalThis;
    scope.onconnect = ({ ports: [port] }) => {
        if (port !== undefined)
            serveTab(port, connect);
    };
}
function serveTab(port, connect) {
    const subscriptions = new Map();
    port.onmessage = ({ data: [id, what, urls = [], token] }) => {
        if (id === undefined) {
            // The page is gone, or put aside: if it comes back, its readers catch up.
            for (const [open, subscription] of subscriptions) {
                subscription.leave();
                port.postMessage([open]);
            }
            subscriptions.clear();
        }
        else if (what === undefined) {
            subscriptions.get(id)?.leave();
            subscriptions.delete(id);
        }
        else if (typeof what === "number") {
            subscriptions.get(id)?.take(what);
        }
        else {
            port.postMessage([ACKNOWLEDGEMENT]);
            const connection = connect(urls);
            connection.token = token;
            const subscriber = {
                message(bytes) {
                    const copy = bytes.slice();
                    port.postMessage([id, copy], [copy.buffer]);
                },
                end(error) {
                    subscriptions.delete(id);
                    // A copy of an error has its text only.
                    port.postMessage(error ? [id, undefined, error.message, { ...error }] : [id]);
                },
            };
            subscriptions.set(id, connection.stream.subscribe(what, subscriber, token));
        }
    };
}
