import { createHash, randomUUID } from "node:crypto";
import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type ServerResponse,
} from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo, Server } from "node:net";
import { buffer } from "node:stream/consumers";

/** Answers a request instead of the bucket. `serve` lets the bucket answer, too. */
export type Fault = (
  request: IncomingMessage,
  response: ServerResponse,
  serve: () => Promise<void>,
) => void | Promise<void>;

export const MODIFIED = "<LastModified>2026-01-01T00:00:00Z</LastModified>";

interface Stored {
  readonly bytes: Buffer;
  readonly upload: string;
}

/** The little of Amazon S3's API that an archive uses, in memory, with faults at will. */
export class FakeBucket {
  readonly objects = new Map<string, Stored>();
  readonly uploads = new Map<string, Map<number, Buffer>>();
  /** `PUT /bucket/key?query` of each request. */
  readonly requests: string[] = [];
  /** One for each of the next requests; undefined: it is served. */
  readonly faults: (Fault | undefined)[] = [];
  /** For each request, after {@link faults}. */
  always: Fault | undefined;
  /** Some services ignore `If-None-Match`. */
  knowsConditions = true;
  readonly #server: Server;
  readonly #scheme: "http" | "https";

  private constructor(tls: { readonly cert: string; readonly key: string } | undefined) {
    const listener: RequestListener = (request, response) => {
      request.on("error", () => {});
      void this.#answer(request, response);
    };
    this.#scheme = tls === undefined ? "http" : "https";
    this.#server = tls === undefined ? createServer(listener) : createTlsServer(tls, listener);
  }

  static async start(tls?: { readonly cert: string; readonly key: string }): Promise<FakeBucket> {
    const bucket = new FakeBucket(tls);
    await new Promise<void>((done) => bucket.#server.listen(0, "127.0.0.1", done));
    return bucket;
  }

  get address(): string {
    return `${this.#scheme}://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async stop(): Promise<void> {
    const closed = new Promise((done) => this.#server.close(done));
    (this.#server as Server & { closeAllConnections(): void }).closeAllConnections();
    await closed;
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    this.requests.push(`${request.method} ${request.url}`);
    const fault = this.faults.length > 0 ? this.faults.shift() : this.always;
    const serve = () => this.#serve(request, response);
    await (fault === undefined ? serve() : fault(request, response, serve));
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const body = await buffer(request);
    const url = new URL(request.url ?? "", this.address);
    const key = decodeURIComponent(url.pathname).split("/").slice(2).join("/");
    const id = url.searchParams.get("uploadId") ?? "";
    const parts = this.uploads.get(id);
    const part = Number(url.searchParams.get("partNumber") ?? 0);
    if (id !== "" && parts === undefined) return refuse(response, 404, "NoSuchUpload");
    switch (request.method) {
      case "POST": {
        if (parts === undefined) {
          const upload = randomUUID();
          this.uploads.set(upload, new Map());
          const marker = `${request.headers["x-amz-meta-proglog-upload"]}`;
          this.#markers.set(upload, marker);
          return answer(response, 200, `<R><UploadId>${upload}</UploadId></R>`);
        }
        const named = [...body.toString().matchAll(/<ETag>(?:&quot;|")?([0-9a-f]+)/g)];
        const bytes = [...parts.values()];
        if (named.some(([, tag], at) => tag !== etagOf(bytes[at]))) {
          return refuse(response, 400, "InvalidPart");
        }
        this.objects.set(key, {
          bytes: Buffer.concat(bytes),
          upload: this.#markers.get(id) ?? "",
        });
        this.uploads.delete(id);
        return answer(response, 200, `<R><ETag>"done"</ETag></R>`);
      }
      case "PUT": {
        if (
          this.knowsConditions &&
          request.headers["if-none-match"] === "*" &&
          this.objects.has(key)
        ) {
          return refuse(response, 412, "PreconditionFailed");
        }
        if (parts === undefined) this.objects.set(key, { bytes: body, upload: "" });
        else parts.set(part, body);
        return answer(response, 200, "", { etag: `"${etagOf(body)}"` });
      }
      case "DELETE":
        if (parts === undefined) this.objects.delete(key);
        else this.uploads.delete(id);
        return answer(response, 204, "");
      default: {
        if (url.searchParams.has("list-type")) return this.#list(url.searchParams, response);
        const found = this.objects.get(key);
        if (found === undefined) return refuse(response, 404, "NoSuchKey");
        const headers = { etag: '"x"', "x-amz-meta-proglog-upload": found.upload };
        return answer(response, 200, found.bytes, headers);
      }
    }
  }

  /** Two keys a page. */
  #list(query: URLSearchParams, response: ServerResponse): void {
    const after = query.get("continuation-token") ?? "";
    const keys = [...this.objects.keys()].toSorted().filter((key) => key > after);
    const wanted = keys.filter((key) => key.startsWith(query.get("prefix") ?? ""));
    const page = wanted.slice(0, 2);
    const contents = page.map(
      (key) => `<Contents><Key>${key}</Key><Size>1</Size>${MODIFIED}</Contents>`,
    );
    const isTruncated = page.length < wanted.length;
    const token = isTruncated
      ? `<NextContinuationToken>${page.at(-1)}</NextContinuationToken>`
      : "";
    const parts = [...contents, `<IsTruncated>${isTruncated}</IsTruncated>`, token];
    answer(response, 200, `<ListBucketResult>${parts.join("")}</ListBucketResult>`);
  }

  readonly #markers = new Map<string, string>();
}

function etagOf(bytes: Buffer | undefined): string {
  return createHash("md5")
    .update(bytes ?? "")
    .digest("hex");
}

function answer(
  response: ServerResponse,
  status: number,
  body: string | Buffer,
  headers: Record<string, string> = {},
): void {
  response.writeHead(status, { "content-length": Buffer.byteLength(body), ...headers });
  response.end(body);
}

function refuse(
  response: ServerResponse,
  status: number,
  code: string,
  message = "",
  more = "",
): void {
  const body = `<?xml version="1.0"?><Error><Code>${code}</Code><Message>${message}</Message>${more}</Error>`;
  answer(response, status, body, { "content-type": "application/xml" });
}

/** Refuses a request as the service would, without a look at its body. */
export function refusal(status: number, code: string, message = "", more = ""): Fault {
  return async (request, response) => {
    await buffer(request);
    refuse(response, status, code, message, more);
  };
}

/** Does what is asked, and closes the connection instead of answering. */
export const LOST_ANSWER: Fault = async (request, response, serve) => {
  const { socket } = request;
  response.writeHead = () => response;
  response.end = (() => socket.destroy()) as never;
  await serve();
};

/** Closes the connection as soon as the request begins. */
export const CUT_REQUEST: Fault = (request) => void request.socket.destroy();

/** Sends a half of the body, and closes the connection. */
export const CUT_BODY: Fault = (_, response) => {
  response.writeHead(200, { "content-length": 100_000 });
  response.write(Buffer.alloc(50_000), () => response.socket?.destroy());
};
