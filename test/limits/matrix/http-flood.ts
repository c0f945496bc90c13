import { type IncomingHttpHeaders, request as requestHttp1 } from "node:http";
import { type ClientHttp2Session, connect as connectHttp2 } from "node:http2";
import { connect, type Socket } from "node:net";
import type { Readable } from "node:stream";
import { KIB } from "../../../src/base/units.ts";
import { decodeText, type HttpRequest } from "../../access/matrix/sender.ts";
import { infoOf } from "../../rpc/api.ts";
import { errorOf, toHeaders } from "../../rpc/raw-calls.ts";
import type { Caller, Flood, Manner, Outcome, Sender } from "./row.ts";

const REQUESTS_PER_CONNECTION = 200;

/** Errors are shorter, so the rest of a longer response is not kept. */
const KEPT_BYTES_MAX = 64 * KIB;

/** Returns the request with a number, for a row whose requests must differ. */
export type RequestSource = HttpRequest | ((number: number) => HttpRequest);

/** Sends RPCs, requests for streams and requests for pages. */
export function httpSender(address: string, requests: readonly RequestSource[]): Sender {
  return {
    encodingCount: requests.length,
    send(caller, manner, count) {
      const flood = new HttpFlood(address, caller, manner);
      for (let number = 0; number < count; number += 1) {
        const source = requests[number % requests.length] as RequestSource;
        flood.send(typeof source === "function" ? source(number) : source);
      }
      return flood;
    },
  };
}

export function overBothVersions(request: Omit<HttpRequest, "isHttp1">): readonly HttpRequest[] {
  return [false, true].map((isHttp1) => ({ ...request, isHttp1 }));
}

interface Response {
  status: number;
  headers: IncomingHttpHeaders;
  trailers: IncomingHttpHeaders;
}

class HttpFlood implements Flood {
  readonly outcomes: Outcome[] = [];
  readonly #address: string;
  readonly #authorization: Readonly<Record<string, string>>;
  readonly #manner: Manner;
  readonly #sockets: Socket[] = [];
  readonly #sessions: ClientHttp2Session[] = [];
  #pipeline: Socket | undefined;
  #http2Count = 0;
  #pipelinedCount = 0;
  #isClosed = false;

  constructor(address: string, { secret }: Caller, manner: Manner) {
    this.#address = address;
    this.#authorization = secret === undefined ? {} : { authorization: `Bearer ${secret}` };
    this.#manner = manner;
  }

  get progress(): number {
    const ofSocket = (socket: Socket) =>
      socket.connecting ? Math.random() : socket.bytesRead + socket.bytesWritten;
    return this.#sockets.reduce((sum, socket) => sum + ofSocket(socket), this.outcomes.length);
  }

  close(): void {
    this.#isClosed = true;
    // A reset reaches a server that is not reading, and leaves no socket in TIME_WAIT.
    for (const socket of this.#sockets) if (!socket.destroyed) socket.resetAndDestroy();
    for (const session of this.#sessions) session.destroy();
  }

  send(request: HttpRequest): void {
    const length = request.body && { "content-length": `${request.body.length}` };
    const sent = { ...request, headers: { ...request.headers, ...length, ...this.#authorization } };
    if (!request.isHttp1) this.#sendHttp2(sent);
    else if (this.#manner === "at once") this.#sendHttp1(sent);
    else this.#writeHttp1(sent);
  }

  #connect(): Socket {
    const { hostname: host, port } = new URL(`http://${this.#address}`);
    const socket = connect({ host, port: Number(port), noDelay: true }).on("error", () => {});
    this.#sockets.push(socket);
    return socket;
  }

  #sendHttp2(request: HttpRequest): void {
    if (this.#http2Count++ % REQUESTS_PER_CONNECTION === 0) {
      // Without a window the server can send nothing, so the kernel's buffers hide no part of a response.
      const initialWindowSize = this.#manner === "unread" ? 0 : 1_024 * KIB;
      const session = connectHttp2(`http://${this.#address}`, {
        createConnection: () => this.#connect(),
        settings: { initialWindowSize },
        maxSessionMemory: 100_000,
        peerMaxConcurrentStreams: REQUESTS_PER_CONNECTION,
      });
      this.#sessions.push(session.on("error", () => {}));
    }
    const { body, headers, path, verb } = request;
    const isSlow = this.#manner === "slowly";
    const stream = (this.#sessions.at(-1) as ClientHttp2Session).request(
      { ":method": verb, ":path": path, ...headers },
      { endStream: body === undefined && !isSlow },
    );
    stream.on("error", () => {});
    if (body !== undefined && isSlow) stream.write(body.subarray(0, -1));
    else if (body !== undefined) stream.end(body);
    if (this.#manner !== "at once") return;
    const response: Response = { status: 0, headers: {}, trailers: {} };
    stream.on("response", (fields) => {
      Object.assign(response, { status: fields[":status"], headers: fields });
    });
    stream.on("trailers", (trailers) => Object.assign(response, { trailers }));
    this.#read(stream, request, response);
  }

  #sendHttp1(request: HttpRequest): void {
    const { body, headers, path, verb: method } = request;
    const createConnection = () => this.#connect();
    const options = { method, headers: { ...headers, connection: "keep-alive" }, createConnection };
    const sent = requestHttp1(`http://${this.#address}${path}`, options, (response) => {
      sent.removeAllListeners("error").on("error", () => {});
      const status = response.statusCode ?? 0;
      this.#read(response, request, { status, headers: response.headers, trailers: {} });
    });
    sent.on("error", () => this.outcomes.push({ kind: "closed" })).end(body);
  }

  /** Unread requests are pipelined, so that their responses exceed the kernel's buffers. */
  #writeHttp1({ body = new Uint8Array(), headers, path, verb }: HttpRequest): void {
    const fields = Object.entries({ host: this.#address, ...headers });
    const lines = [`${verb} ${path} HTTP/1.1`, ...fields.map((field) => field.join(": ")), "", ""];
    const head = Buffer.from(lines.join("\r\n"));
    if (this.#manner === "slowly") {
      const socket = this.#connect();
      if (body.length > 0) socket.write(head);
      socket.write((body.length > 0 ? body : head).subarray(0, -1));
      return;
    }
    if (this.#pipelinedCount++ % REQUESTS_PER_CONNECTION === 0) {
      this.#pipeline = this.#connect().pause();
    }
    this.#pipeline?.write(head);
    this.#pipeline?.write(body);
  }

  #read(stream: Readable, request: HttpRequest, response: Response): void {
    const chunks: Buffer[] = [];
    let bytes = 0;
    stream.on("error", () => {});
    stream.on("data", (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes <= KEPT_BYTES_MAX) chunks.push(chunk);
    });
    stream.on("close", () => {
      if (this.#isClosed) return;
      const isLong = bytes > KEPT_BYTES_MAX;
      this.outcomes.push(isLong ? OK : outcomeOf(request, response, Buffer.concat(chunks)));
    });
  }
}

const OK = { kind: "ok" };

const KINDS: readonly (readonly [RegExp, string])[] = [
  [/^(?:ACCESS_DENIED|CREDENTIALS_MISSING|SERVER_UNPROVEN|HTTP 40[13])$/, "denied"],
  [/^(?:RATE_LIMITED|(?:REQUEST|BATCH)_TOO_LARGE|HTTP 429)$/, "limited"],
];

function outcomeOf(request: HttpRequest, response: Response, body: Buffer): Outcome {
  try {
    const { reason, message } = errorIn(request, response, body) ?? { reason: "ok" };
    return { kind: KINDS.find(([pattern]) => pattern.test(reason))?.[1] ?? reason, message };
  } catch {
    // The response is incomplete.
    return { kind: "closed" };
  }
}

function errorIn(
  { headers: sent, path }: HttpRequest,
  { headers, status, trailers }: Response,
  body: Buffer,
): { readonly reason: string; readonly message?: string } | undefined {
  if (status === 0) return { reason: "closed" };
  if (/^\/[\w.]+\.\w+\/[A-Z]/.test(path)) {
    const type = sent["content-type"] ?? "";
    const fields = toHeaders({ ...headers, ":status": status });
    const bytes = type.includes("grpc-web-text") ? decodeText(body) : body;
    const error = errorOf(type, fields, toHeaders(trailers), bytes);
    return error && { reason: infoOf(error).reason, message: error.rawMessage };
  }
  if (status < 400) return undefined;
  const isJson = headers["content-type"] === "application/json" && body.length > 0;
  return isJson ? JSON.parse(`${body}`) : { reason: `HTTP ${status}`, message: `${body}` };
}
