import { type IncomingHttpHeaders, request as requestHttp1 } from "node:http";
import { connect, type Socket } from "node:net";
import { KIB } from "../../../../src/base/units.ts";
import { resetSocket } from "../../../../src/platform/socket-reset.ts";
import { decodeText, type HttpRequest } from "../../../access/matrix/sender.ts";
import { infoOf } from "../../../support/in-process/api.ts";
import { errorOf, toHeaders } from "../../../support/raw-calls.ts";
import { Http2Client, type ResponseReader } from "./http2-client.ts";
import type { Caller, Flood, Manner, Outcome, Sender } from "./row.ts";

const REQUESTS_PER_CONNECTION = 200;

/** Errors are shorter, so the rest of a longer response is not kept. */
const KEPT_BYTES_MAX = 64 * KIB;

const HOST = "127.0.0.1";

/** Returns the request with a number, for a row whose requests must differ. */
export type RequestSource = HttpRequest | ((number: number) => HttpRequest);

/** Sends RPCs, requests for streams and requests for pages. */
export function httpSender(nextAddress: () => string, requests: readonly RequestSource[]): Sender {
  const requestOf = (number: number) => {
    const source = requests[number % requests.length] as RequestSource;
    return typeof source === "function" ? source(number) : source;
  };
  return {
    encodingCount: requests.length,
    requestBytes: Math.max(...requests.map((_, at) => requestOf(at).body?.length ?? 0)),
    send(caller, manner, count) {
      const flood = new HttpFlood(nextAddress, caller, manner);
      for (let number = 0; number < count; number += 1) flood.send(requestOf(number));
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
  readonly #nextAddress: () => string;
  readonly #authorization: Readonly<Record<string, string>>;
  readonly #manner: Manner;
  readonly #sockets: Socket[] = [];
  #http2: Http2Client | undefined;
  #pipeline: Socket | undefined;
  #http2Count = 0;
  #pipelinedCount = 0;
  #isClosed = false;

  constructor(nextAddress: () => string, { secret }: Caller, manner: Manner) {
    this.#nextAddress = nextAddress;
    this.#authorization = secret === undefined ? {} : { authorization: `Bearer ${secret}` };
    this.#manner = manner;
  }

  get progress(): number {
    const ofSocket = ({ bytesRead, bytesWritten, writableLength }: Socket) =>
      bytesRead + bytesWritten - writableLength;
    return this.#sockets.reduce((sum, socket) => sum + ofSocket(socket), this.outcomes.length);
  }

  close(): void {
    this.#isClosed = true;
    // A reset reaches a server that is not reading, and leaves no socket in TIME_WAIT.
    for (const socket of this.#sockets) resetSocket(socket);
  }

  send(request: HttpRequest): void {
    const length = request.body && { "content-length": `${request.body.length}` };
    const sent = { ...request, headers: { ...request.headers, ...length, ...this.#authorization } };
    if (!request.isHttp1) this.#sendHttp2(sent);
    else if (this.#manner === "at once") this.#sendHttp1(sent);
    else this.#writeHttp1(sent);
  }

  #connect(): Socket {
    const { hostname: host, port } = new URL(`http://${this.#nextAddress()}`);
    const socket = connect({ host, port: Number(port), noDelay: true }).on("error", () => {});
    this.#sockets.push(socket);
    return socket;
  }

  #sendHttp2(request: HttpRequest): void {
    if (this.#http2Count++ % REQUESTS_PER_CONNECTION === 0) {
      this.#http2 = new Http2Client(this.#connect(), this.#manner !== "unread");
    }
    const { body = new Uint8Array(), headers, path, verb } = request;
    const target = {
      ":method": verb,
      ":scheme": "http",
      ":authority": HOST,
      ":path": path,
    };
    const ends = this.#manner !== "slowly";
    const sent = ends ? body : body.subarray(0, -1);
    this.#http2?.request({ ...target, ...headers }, sent, ends, this.#readerOf(request));
  }

  #sendHttp1(request: HttpRequest): void {
    const { body, headers, path, verb: method } = request;
    const createConnection = () => this.#connect();
    const options = { method, headers: { ...headers, connection: "keep-alive" }, createConnection };
    const sent = requestHttp1(`http://${HOST}${path}`, options, (response) => {
      sent.removeAllListeners("error").on("error", () => {});
      const reader = this.#readerOf(request);
      reader.onHeaders(response.statusCode ?? 0, response.headers);
      response.on("data", reader.onData).on("close", reader.onEnd);
      response.on("error", () => {});
    });
    sent.on("error", () => this.outcomes.push({ kind: "closed" })).end(body);
  }

  /** Unread requests are pipelined, so that their responses exceed the kernel's buffers. */
  #writeHttp1({ body = new Uint8Array(), headers, path, verb }: HttpRequest): void {
    const fields = Object.entries({ host: HOST, ...headers });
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

  #readerOf(request: HttpRequest): ResponseReader {
    const response: Response = { status: 0, headers: {}, trailers: {} };
    const chunks: Buffer[] = [];
    let bytes = 0;
    return {
      onHeaders(status, fields) {
        Object.assign(response, status === 0 ? { trailers: fields } : { status, headers: fields });
      },
      onData(chunk) {
        bytes += chunk.length;
        if (bytes <= KEPT_BYTES_MAX) chunks.push(chunk);
      },
      onEnd: () => {
        if (this.#isClosed || this.#manner !== "at once") return;
        const isLong = bytes > KEPT_BYTES_MAX;
        this.outcomes.push(isLong ? OK : outcomeOf(request, response, Buffer.concat(chunks)));
      },
    };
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
  if (isJson) return JSON.parse(`${body}`);
  // The response to HEAD has no body.
  return { reason: `HTTP ${status}`, ...(body.length > 0 && { message: `${body}` }) };
}
