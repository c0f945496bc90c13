import { type Fields, type HttpStream, reply } from "../http/stream.ts";
import { crc32 } from "../platform/crc32.ts";
import { isPublic } from "../service/access/rules.ts";
import { acceptedCompression } from "./calls/response-compression.ts";
import type { HoldPage } from "./pages.ts";

/**
 * The page loads nothing from other servers and sends nothing to them, even if the text of a record should get into
 * it as code. Browsers allow styles that scripts set one by one.
 */
const POLICY = [
  ...["default-src 'none'", "script-src 'self'", "style-src 'self'", "connect-src 'self'"],
  ...["img-src data:", "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'"],
].join("; ");

/** The worker that decodes records compiles code from schemas, so it may load and send nothing. */
const DECODER_POLICY = "default-src 'none'; script-src 'unsafe-eval'";

interface StaticFile {
  readonly type: string;
  /** Default: {@link POLICY}. */
  readonly policy?: string;
  /** Pages of allowed origins may read it. */
  readonly isShared?: boolean;
  readonly load: () => Promise<string | undefined>;
}

const SCRIPT_TYPE = "text/javascript; charset=utf-8";

const ofConsole = (name: string) => async () => (await import("../gen/console.ts")).FILES[name];

/**
 * The console is a static page that calls the same API as every client, with the rights of its user. Each file is loaded
 * at its first request.
 */
const FILES: Readonly<Record<string, StaticFile>> = {
  "/": { type: "text/html; charset=utf-8", load: ofConsole("") },
  "/console/app.css": { type: "text/css; charset=utf-8", load: ofConsole("app.css") },
  "/console/app.js": { type: SCRIPT_TYPE, load: ofConsole("app.js") },
  "/console/decoder.js": {
    type: SCRIPT_TYPE,
    policy: DECODER_POLICY,
    load: async () => (await import("../gen/console-decoder.ts")).FILES["decoder.js"],
  },
  "/openapi.json": {
    type: "application/json",
    isShared: true,
    load: async () => (await import("./gen/openapi.ts")).OPENAPI,
  },
};

/**
 * Serves the console and the OpenAPI description.
 *
 * @param cors the fields of CORS for this request
 * @returns false when the request is for something else, such as the help for clients that do not accept HTML
 */
export function answerFile(
  stream: HttpStream,
  path: string,
  hold: HoldPage,
  cors: Fields | undefined,
): boolean {
  const { headers, method } = stream;
  const file = FILES[path];
  if (file === undefined || !isPublic(path)) return false;
  if (method !== "GET" && method !== "HEAD") return false;
  if (path === "/" && headers.accept?.includes("text/html") !== true) return false;
  void answer(stream, path, file, hold, file.isShared ? cors : undefined);
  return true;
}

async function answer(
  stream: HttpStream,
  path: string,
  file: StaticFile,
  hold: HoldPage,
  cors: Fields | undefined,
): Promise<void> {
  const isZipped = acceptedCompression(stream.headers, ["gzip"]) !== undefined;
  const { bytes, tag } = await encoded(path, file, isZipped);
  const fields = {
    ...cors,
    "content-type": file.type,
    etag: tag,
    vary: `Accept, Accept-Encoding${cors === undefined ? "" : ", Origin"}`,
    // Browsers check each time whether the file has changed.
    "cache-control": "no-cache",
    "content-security-policy": file.policy ?? POLICY,
    "referrer-policy": "no-referrer",
    "x-content-type-options": "nosniff",
    ...(isZipped && { "content-encoding": "gzip" }),
  };
  if (stream.headers["if-none-match"]?.includes(tag) === true) {
    reply(stream, 304, fields, new Uint8Array());
    return;
  }
  // The runtime's HTTP/1.1 server may copy the bytes.
  if (!stream.isHttp2) hold(stream, bytes.length);
  reply(stream, 200, fields, bytes);
}

interface Encoded {
  readonly bytes: Uint8Array;
  /** The entity tag. */
  readonly tag: string;
}

const known = new Map<string, Promise<Encoded>>();

/** Encodes each file once: all responses share its bytes, however slowly they are read. */
function encoded(path: string, { load }: StaticFile, isZipped: boolean): Promise<Encoded> {
  const key = `${path} ${isZipped}`;
  let result = known.get(key);
  if (result === undefined) {
    result = load().then(async (text) => {
      const { body } = new Response(text);
      const bytes = await new Response(
        isZipped ? body?.pipeThrough(new CompressionStream("gzip")) : body,
      ).bytes();
      return { bytes, tag: `"${bytes.length}-${crc32(bytes).toString(16)}"` };
    });
    known.set(key, result);
  }
  return result;
}
