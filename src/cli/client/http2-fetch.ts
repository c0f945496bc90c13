/** The library's `Fetch` on HTTP/2, which lets a request continue while its response is read, and many tails share a connection. */
import { abortableOf, onAbort } from "../../base/abortable.ts";
import { MIB } from "../../base/units.ts";
import type { HttpCall, HttpCalls } from "../../http/client.ts";
import type { HttpHeaders } from "../../http/stream.ts";
import { LogError } from "../../sdk/log-error.ts";
import type { Answer, PostInit } from "../../sdk/transport/fetch-calls.ts";
import { HEALTH_PATH } from "../../sdk/transport/health-checks.ts";
import { BufferedAnswer } from "../../sdk/transport/node-http2.ts";
import { connectionError } from "./failure.ts";

/** A stream is paused while this much of it waits for its reader. */
const UNREAD = new ByteLengthQueuingStrategy({ highWaterMark: MIB });
const HTTP_OK = 200;

type Call = HttpCall & {
  readonly response?: { readonly status: number; readonly headers: HttpHeaders } | undefined;
  /** A simulated call has no connection. */
  retireConnection?(): void;
};

/** @throws the signal's reason, or a {@link LogError} */
export async function fetchOn(
  http: Pick<HttpCalls, "open">,
  target: string,
  init: PostInit,
): Promise<Answer> {
  const { body, headers, laterParts, signal } = init;
  const { hostname, pathname, port, protocol } = new URL(target);
  const address = `${hostname}:${port || (protocol === "https:" ? 443 : 80)}`;
  let call: Call;
  try {
    signal.throwIfAborted();
    const fields = { ":method": "POST", ":path": pathname, ...headers };
    call = await http.open(address, fields, abortableOf(signal));
  } catch (cause) {
    throw signal.aborted ? signal.reason : connectionError(cause, false);
  }
  const isStream = headers["content-type"]?.startsWith("application/connect+") === true;
  const { promise, resolve, reject } = Promise.withResolvers<Answer>();
  const parts: Uint8Array[] = [];
  let stream: ReadableStreamDefaultController<Uint8Array> | undefined;
  let failure: unknown;
  const fail = (error: unknown) => {
    failure ??= error;
    reject(error);
    // An error would discard the parts that have arrived, so `pull` reports it after them.
    if (signal.aborted || stream?.desiredSize === UNREAD.highWaterMark) stream?.error(error);
  };
  const cancel = (error: unknown) => {
    call.cancel();
    fail(error);
  };
  const openStream = (): Answer => {
    const source = {
      start(controller: ReadableStreamDefaultController<Uint8Array>) {
        stream = controller;
      },
      pull: () => (failure === undefined ? call.resume() : fail(failure)),
      cancel: () => call.cancel(),
    };
    const fields = Object.entries(call.response?.headers ?? {}).filter(([name]) => name[0] !== ":");
    const headers = fields.map(([name, value]): [string, string] => [name, `${value}`]);
    return new Response(new ReadableStream(source, UNREAD), { headers });
  };
  call.read({
    onData(part) {
      if (!isStream || call.response?.status !== HTTP_OK) return void parts.push(part);
      if (stream === undefined) resolve(openStream());
      stream?.enqueue(part);
      if ((stream?.desiredSize ?? 0) <= 0) call.pause();
    },
    onEnd({ header = {}, isWhole, isRefused, cause }) {
      if (!isWhole) fail(connectionError(cause, !isRefused));
      else if (stream !== undefined) stream.close();
      else resolve(new BufferedAnswer(call.response?.status ?? 0, header, parts));
    },
  });
  onAbort(signal, () => {
    // A call or a probe was given up. After lost packets, a connection stays stalled for longer than its server.
    if (signal.reason instanceof LogError || pathname === HEALTH_PATH) call.retireConnection?.();
    cancel(signal.reason);
  });
  if (body.length > 0) call.write(body);
  if (laterParts === undefined) call.end();
  else sendAll(call, laterParts).catch(cancel);
  return await promise;
}

async function sendAll(call: Call, parts: AsyncIterable<Uint8Array>): Promise<void> {
  for await (const part of parts)
    if (!call.write(part)) await new Promise<void>((resolve) => call.whenDrained(resolve));
  call.end();
}
