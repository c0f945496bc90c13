import { type ConnectRouter, createConnectRouter } from "@connectrpc/connect";
import { createWritableIterable } from "@connectrpc/connect/protocol";
import type { HttpPool } from "../../../src/cli/client/connection.ts";
import type { ResponseReader } from "../../../src/http/http2/client-connection.ts";

export interface RoutedServer {
  readonly routes: (router: ConnectRouter) => void;
  /** Throws to refuse the connection of a call. Returns an error to lose the connection in place of the response. */
  readonly onCall?: (path: string, fields: Headers) => Error | undefined;
}

/** Serves the calls of the CLI's connection in memory. @param serverAt gets `HOST:PORT` */
export function routerPool(serverAt: (address: string) => RoutedServer): HttpPool {
  return {
    open(address, { ":method": _, ":path": path, ...fields }) {
      const { routes, onCall } = serverAt(address);
      const header = new Headers(fields as Record<string, string>);
      const loss = onCall?.(`${path}`, header);
      const router = createConnectRouter();
      routes(router);
      const handler = router.handlers.find(({ requestPath }) => requestPath === path);
      const body = createWritableIterable<Uint8Array>();
      const ended = new AbortController();
      const ending = { header: undefined, trailer: undefined, isRefused: false };
      const serve = async (reader: ResponseReader) => {
        if (loss || !handler) return reader.onEnd({ ...ending, isWhole: false, cause: loss });
        const request = { httpVersion: "2.0", method: "POST", url: `http://${address}${path}` };
        const response = await handler({ ...request, header, body, signal: ended.signal });
        const headers = Object.fromEntries(response.header ?? []);
        call.response = { status: response.status, headers };
        for await (const part of response.body ?? [])
          if (!ended.signal.aborted) reader.onData(part);
        if (!ended.signal.aborted)
          reader.onEnd({ ...ending, header: headers, isWhole: true, cause: undefined });
      };
      const call = {
        response: undefined as { status: number; headers: Record<string, string> } | undefined,
        windowBytes: 0,
        isSilent: false,
        read: (reader: ResponseReader) => void serve(reader),
        write: (bytes: Uint8Array) => Boolean(body.write(bytes).catch(() => {})),
        end: () => body.close(),
        cancel: () => ended.abort(),
        whenDrained() {},
        pause() {},
        resume() {},
      };
      return call;
    },
  };
}
