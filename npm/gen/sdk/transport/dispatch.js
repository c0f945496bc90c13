// Generated from src/sdk/transport/dispatch.ts by "npm run generate -- code". Do not edit.
import { concat } from "../../base/bytes.js";
import { globalFetch } from "./fetch-calls.js";
/**
 * Sends a POST on the connections of Node.js's `fetch`, but without the copies that `fetch` makes of the body. They cost up
 * to a third of the CPU time of `appendAll`. Proxies and certificates that a program has set for `fetch` still apply.
 */
export function dispatch(dispatcher, url, init) {
    const { body, headers, signal } = init;
    signal.throwIfAborted();
    const { origin, pathname } = new URL(url);
    const request = { origin, path: pathname, method: "POST", headers, body };
    const { promise, resolve, reject } = Promise.withResolvers();
    let end = (_reason) => { };
    const onAbort = () => {
        end(signal.reason);
        reject(signal.reason);
    };
    signal.addEventListener("abort", onAbort);
    const fields = new Headers();
    const parts = [];
    let status = 0;
    dispatcher.dispatch(request, {
        onRequestStart(controller) {
            end = (reason) => controller.abort(reason);
            if (signal.aborted)
                onAbort();
        },
        onResponseStart(_, code, received) {
            status = code;
            for (const [name, values] of Object.entries(received))
                for (const value of [values].flat())
                    fields.append(name, value);
        },
        onResponseData(_, part) {
            parts.push(part);
        },
        onResponseEnd() {
            const whole = concat(parts);
            // Redirects are for `fetch`.
            if (status >= 300 && status < 400)
                resolve(globalFetch(url, init));
            else
                resolve(new Response(whole, { status, headers: fields }));
        },
        onResponseError: (_, error) => reject(error),
    });
    return promise.finally(() => signal.removeEventListener("abort", onAbort));
}
