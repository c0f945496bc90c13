import { concat } from "../../base/bytes.ts";
import { globalFetch, type PostInit } from "./fetch-calls.ts";

/** The part of undici's Dispatcher that is used here. */
interface Dispatcher {
  dispatch(request: object, handler: object): unknown;
}

interface Controller {
  abort(reason: unknown): void;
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
    onRequestStart(controller: Controller) {
      end = (reason) => controller.abort(reason);
      if (signal.aborted) onAbort();
    },
    onResponseStart(_: Controller, code: number, received: Record<string, string | string[]>) {
      status = code;
      for (const [name, values] of Object.entries(received))
        for (const value of [values].flat()) fields.append(name, value);
    },
    onResponseData(_: Controller, part: Uint8Array) {
      parts.push(part);
    },
    onResponseEnd() {
      const whole = concat(parts) as Uint8Array<ArrayBuffer>;
      // Redirects are for `fetch`.
      if (status >= 300 && status < 400) resolve(globalFetch(url, init));
      else resolve(new Response(whole, { status, headers: fields }));
    },
    onResponseError: (_: Controller, error: unknown) => reject(error),
  });
  return promise.finally(() => signal.removeEventListener("abort", onAbort));
}
