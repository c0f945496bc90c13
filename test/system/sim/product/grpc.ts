import type { Transport } from "@connectrpc/connect";
import type { UniversalClientRequest, UniversalClientResponse } from "@connectrpc/connect/protocol";
import { createTransport } from "@connectrpc/connect/protocol-grpc";
import { onAbort } from "../../../../src/base/abortable.ts";
import type { SimHttp } from "../../../../src/testing/sim-http.ts";

const MESSAGE_BYTES_MAX = 2 ** 28;

/** A gRPC transport, over simulated HTTP. */
export function grpcTransport(http: SimHttp, baseUrl: string, token: string): Transport {
  return createTransport({
    httpClient: (request) => exchange(http, request, token),
    baseUrl,
    useBinaryFormat: true,
    interceptors: [],
    acceptCompression: [],
    sendCompression: null,
    compressMinBytes: MESSAGE_BYTES_MAX,
    readMaxBytes: MESSAGE_BYTES_MAX,
    writeMaxBytes: MESSAGE_BYTES_MAX,
  });
}

/** Sends a request and receives its response, both as streams. */
async function exchange(
  http: SimHttp,
  { url, method, header, body, signal }: UniversalClientRequest,
  token: string,
): Promise<UniversalClientResponse> {
  const { host, pathname } = new URL(url);
  const call = await http.open(host, {
    ":method": method,
    ":path": pathname,
    authorization: `Bearer ${token}`,
    ...Object.fromEntries(header),
  });
  const response = Promise.withResolvers<UniversalClientResponse>();
  const trailer = new Headers();
  const chunks: Uint8Array[] = [];
  let end: { readonly error?: unknown } | undefined;
  let changed = Promise.withResolvers<void>();
  const finish = (error?: unknown) => {
    end ??= { error };
    if (error !== undefined) response.reject(error);
    changed.resolve();
  };
  const cancel = (error: unknown) => {
    call.cancel();
    finish(error);
  };
  async function* received(): AsyncGenerator<Uint8Array> {
    while (end === undefined || chunks.length > 0) {
      if (chunks.length === 0) await changed.promise;
      changed = Promise.withResolvers();
      yield* chunks.splice(0);
    }
    if (end.error !== undefined) throw end.error;
  }
  async function send(): Promise<void> {
    for await (const bytes of body ?? []) call.write(bytes);
    call.end();
  }
  call.onHeader = (status, fields) => {
    const headers = new Headers(fields as Record<string, string>);
    response.resolve({ status, header: headers, body: received(), trailer });
  };
  call.read({
    onData(bytes) {
      chunks.push(bytes);
      changed.resolve();
    },
    onEnd({ trailer: fields = {}, cause }) {
      for (const [name, value] of Object.entries(fields)) trailer.set(name, `${value}`);
      finish(cause);
    },
  });
  if (signal !== undefined) onAbort(signal, () => cancel(signal.reason));
  send().catch(cancel);
  return await response.promise;
}
