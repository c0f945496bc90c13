import { concat } from "../../base/bytes.ts";
import { globalFetch, type PostInit } from "./fetch-calls.ts";

/** The part of undici's Dispatcher that is used here. */
interface Dispatcher {
  dispatch(request: object, handler: object): unknown;
}

/**
 * Sends a POST on the connections of Node.js's `fetch`, but without the copies that `fetch` makes of the body. They cost up
 * to a third of the CPU time of `appendAll`. Proxies and certificates that a program has set for `fetch` still apply.
 */
export function dispatch(dispatcher: Dispatcher, url: string, init: PostInit): Promise<Response> {
  const { body, headers, signal } = init;
  signal.throwIfAborted();
  const { origin, pathname } = new URL(url);
  const request = { origin, path: pathname, method: "POST", headers, body };
  const { promise, resolve, reject } = Promise.withResolvers<Response>();
  let end = (_reason: unknown) => {};
  const onAbort = () => {
    end(signal.reason);
    reject(signal.reason);
  };
  signal.addEventListener("abort", onAbort);
  const fields = new Headers();
  const parts: Uint8Array[] = [];
  let status = 0;
  dispatcher.dispatch(request, {
    onConnect(abort: typeof end) {
      end = abort;
      if (signal.aborted) onAbort();
    },
    onHeaders(code: number, lines: readonly Uint8Array[]): boolean {
      status = code;
      for (let at = 0; at < lines.length; at += 2) {
        fields.append(`${lines[at]}`, `${lines[at + 1]}`);
      }
      return true;
    },
    onData(part: Uint8Array): boolean {
      parts.push(part);
      return true;
    },
    onComplete() {
      const whole = concat(parts) as Uint8Array<ArrayBuffer>;
      // Redirects are for `fetch`.
      if (status >= 300 && status < 400) resolve(globalFetch(url, init));
      else resolve(new Response(whole, { status, headers: fields }));
    },
    onError: reject,
  });
  return promise.finally(() => signal.removeEventListener("abort", onAbort));
}
