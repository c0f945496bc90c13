import http from "node:http";
import http2 from "node:http2";
import net from "node:net";
import type { TestContext } from "node:test";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { openPort as open, type Port, type PortOptions } from "../../../src/http/port.ts";
import { type HttpStream, reply, type StreamHandler } from "../../../src/http/stream.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import { eventually } from "../eventually.ts";

/** Opens a port for one test and closes it afterwards. */
export async function openPort(
  t: TestContext,
  onStream: StreamHandler,
  options: Partial<PortOptions> = {},
): Promise<Port> {
  const port = await open({
    host: "127.0.0.1",
    port: 0,
    onStream,
    clock: new SystemClock(),
    logger: SILENT_LOGGER,
    ...options,
  });
  t.after(() => port.close(0));
  return port;
}

/** Sends a whole response. */
export function answer(stream: HttpStream, text: string, status = 200): void {
  reply(stream, status, {}, Buffer.from(text));
}

/** The body of a request, when it is whole. */
export function bodyOf(stream: HttpStream): Promise<Buffer> {
  return new Promise((resolve) => {
    const chunks: Uint8Array[] = [];
    stream.read({
      onData: (bytes) => chunks.push(bytes),
      onEnd: () => resolve(Buffer.concat(chunks)),
    });
  });
}

/** The version as a request says it. */
export function versionOf({ isHttp2 }: HttpStream): string {
  return isHttp2 ? "2.0" : "1.1";
}

/** Writes `piece` as there is room, up to `bytes` in all, then ends. */
export function pour(
  stream: HttpStream,
  piece: Uint8Array,
  bytes = Number.POSITIVE_INFINITY,
  onWritten = (_: number) => {},
): void {
  let written = 0;
  const go = () => {
    let hasRoom = true;
    while (hasRoom && written < bytes && stream.isOpen) {
      const part = piece.subarray(0, Math.min(piece.length, bytes - written));
      hasRoom = stream.write(part);
      written += part.length;
      onWritten(written);
    }
    if (written >= bytes) stream.end();
  };
  stream.whenDrained({ onDrained: go });
  go();
}

export interface Answer {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: string;
}

/** One HTTP/1.1 request on a connection of `agent`, or on one of its own. */
export function request(
  port: number,
  path: string,
  options: http.RequestOptions & { readonly body?: string | Uint8Array } = {},
): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const { body, ...rest } = options;
    const sent = http.request({ host: "127.0.0.1", port, path, agent: false, ...rest }, (found) => {
      const chunks: Buffer[] = [];
      found.on("data", (chunk: Buffer) => chunks.push(chunk));
      found.on("end", () =>
        resolve({
          status: found.statusCode ?? 0,
          headers: found.headers,
          body: Buffer.concat(chunks).toString(),
        }),
      );
      found.on("error", reject);
    });
    sent.on("error", reject);
    sent.end(body);
  });
}

/** What a client may hold for large requests that were answered early, in MiB. */
const CLIENT_MEMORY_MIB = 256;

/** An HTTP/2 connection that is closed after the test; the server's SETTINGS are known. */
export async function connect2(
  t: TestContext,
  port: number,
  options: http2.ClientSessionOptions | http2.SecureClientSessionOptions = {},
  scheme = "http",
): Promise<http2.ClientHttp2Session> {
  const session = http2.connect(`${scheme}://127.0.0.1:${port}`, {
    maxSessionMemory: CLIENT_MEMORY_MIB,
    ...options,
  });
  t.after(() => session.destroy());
  await new Promise<void>((resolve, reject) => {
    session.once("remoteSettings", () => resolve());
    session.once("error", reject);
  });
  session.on("error", () => {});
  return session;
}

/** One request on an HTTP/2 connection; `status` is 0 when the stream ended without an answer. */
export function request2(
  session: http2.ClientHttp2Session,
  headers: http2.OutgoingHttpHeaders,
  body?: string | Uint8Array,
): Promise<Answer & { readonly trailers: http.IncomingHttpHeaders; readonly rstCode: number }> {
  return new Promise((resolve) => {
    const stream = session.request(headers, { endStream: body === undefined });
    const chunks: Buffer[] = [];
    let answer: http2.IncomingHttpHeaders = {};
    let trailers: http.IncomingHttpHeaders = {};
    stream.on("response", (found) => {
      answer = found;
    });
    stream.on("trailers", (found) => {
      trailers = found;
    });
    stream.on("data", (chunk: Buffer) => chunks.push(chunk));
    stream.on("error", () => {});
    stream.on("close", () =>
      resolve({
        status: Number(answer[":status"] ?? 0),
        headers: answer,
        trailers,
        body: Buffer.concat(chunks).toString(),
        rstCode: stream.rstCode ?? 0,
      }),
    );
    if (body !== undefined) stream.end(body);
  });
}

/** Opens so many streams at once, and when all are answered reads one after the other. */
export async function bodiesInTurn(
  session: http2.ClientHttp2Session,
  count: number,
): Promise<readonly Buffer[]> {
  const streams = await Promise.all(
    Array.from({ length: count }, async () => {
      const stream = session.request({ ":path": "/" });
      await new Promise((resolve) => stream.once("response", resolve));
      return stream;
    }),
  );
  const bodies: Buffer[] = [];
  for (const stream of streams) {
    const chunks: Buffer[] = [];
    for await (const chunk of stream) chunks.push(chunk as Buffer);
    bodies.push(Buffer.concat(chunks));
  }
  return bodies;
}

/** A bare TCP connection: what it received, and whether the server has closed it. */
export class RawConnection {
  readonly socket: net.Socket;
  readonly closed: Promise<void>;
  #received = "";

  private constructor(socket: net.Socket) {
    this.socket = socket;
    socket.on("data", (chunk: Buffer) => {
      this.#received += chunk.toString("latin1");
    });
    socket.on("error", () => {});
    this.closed = new Promise((resolve) => socket.once("close", () => resolve()));
  }

  static async open(t: TestContext, port: number): Promise<RawConnection> {
    const socket = net.connect(port, "127.0.0.1");
    t.after(() => socket.destroy());
    const connection = new RawConnection(socket);
    // A reset can arrive before the runtime reports the connection.
    const connected = new Promise<void>((resolve) => socket.once("connect", () => resolve()));
    await Promise.race([connected, connection.closed]);
    return connection;
  }

  get received(): string {
    return this.#received;
  }

  /** Sends `text` a byte at a time, each in a packet of its own. */
  async writeSlowly(text: string): Promise<void> {
    this.socket.setNoDelay(true);
    for (const byte of Buffer.from(text, "latin1")) {
      this.socket.write(Uint8Array.of(byte));
      await new Promise((resolve) => setTimeout(resolve, 2));
    }
  }

  /** Resolves when the connection has received `text`. */
  receives(text: string): Promise<void> {
    return this.receivesAnyOf([text]);
  }

  async receivesAnyOf(texts: readonly string[]): Promise<void> {
    await eventually(`one of ${JSON.stringify(texts)}`, () => {
      if (texts.some((text) => this.#received.includes(text))) return true;
      if (this.socket.destroyed) throw new Error(`Closed after: ${this.#received}`);
      return false;
    });
  }
}
