/*
 * The two calls that carry the records of backups and restores. The Connect library copies a request three times, and passes
 * each frame of a response through five generators, which takes three to four times the CPU time of the call itself.
 */
import { type ClientHttp2Stream, constants, type IncomingHttpHeaders } from "node:http2";
import {
  type DescMessage,
  fromBinary,
  isMessage,
  type Message,
  toBinary,
} from "@bufbuild/protobuf";
import {
  Code,
  ConnectError,
  createContextValues,
  type Interceptor,
  type Transport,
} from "@connectrpc/connect";
import { createMethodUrl, runUnaryCall } from "@connectrpc/connect/protocol";
import {
  headerGrpcStatus,
  requestHeader,
  validateResponse,
  validateTrailer,
} from "@connectrpc/connect/protocol-grpc";
import type { Http2SessionManager } from "@connectrpc/connect-node";
import { ByteWriter, EMPTY_BYTES, viewOf } from "../../base/bytes.ts";
import { RESTORE_BLOCK_REQUEST_BLOCK_TAG } from "../../gen/fields.ts";
import {
  BackupService,
  RestoreBlockRequestSchema,
} from "../../gen/proglog/v1/backup_service_pb.ts";
import { CONNECTION_LOST } from "./failure.ts";

const { readBlock, restoreBlock } = BackupService.method;
const BLOCK_METHODS: ReadonlySet<object> = new Set([readBlock, restoreBlock]);

/** The flags and the length that precede a message. */
const PREFIX_BYTES = 5;

interface EncodedRequest {
  readonly head: Uint8Array;
  /** The bytes that follow, which may be none. */
  readonly block: Uint8Array;
}

interface WholeResponse {
  readonly status: number;
  readonly header: Headers;
  readonly body: Uint8Array;
  readonly trailer: Headers;
}

/** Makes the calls for blocks directly on the connection of `transport`, and leaves all others to it. */
export function withBlockCalls(
  transport: Transport,
  manager: Http2SessionManager,
  baseUrl: string,
  interceptors: Interceptor[],
): Transport {
  return {
    stream: (method, ...call) => transport.stream(method, ...call),
    unary(method, signal, limitMs, ownHeader, input, values) {
      if (!BLOCK_METHODS.has(method))
        return transport.unary(method, signal, limitMs, ownHeader, input, values);
      const timeoutMs = limitMs || undefined;
      const call = { stream: false, service: method.parent, method } as const;
      return runUnaryCall({
        interceptors,
        ...(signal && { signal }),
        ...(timeoutMs && { timeoutMs }),
        req: {
          ...call,
          requestMethod: "POST",
          url: createMethodUrl(baseUrl, method),
          header: requestHeader(true, timeoutMs, ownHeader),
          contextValues: values ?? createContextValues(),
          message: input,
        },
        async next(request) {
          const encoded = encodeRequest(method.input, request.message);
          const { status, header, body, trailer } = await exchange(manager, request, encoded);
          const { headerError } = validateResponse(status, header);
          if (headerError !== undefined) throw headerError;
          validateTrailer(trailer, header);
          return { ...call, header, trailer, message: fromBinary(method.output, messageIn(body)) };
        },
      });
    },
  };
}

/** A block is the last field of its request, and is not copied. */
function encodeRequest(desc: DescMessage, message: Message): EncodedRequest {
  const block = isMessage(message, RestoreBlockRequestSchema) ? message.block : EMPTY_BYTES;
  const others = block.length === 0 ? message : { ...message, block: EMPTY_BYTES };
  const head = new ByteWriter().u8(0).u32(0).raw(toBinary(desc, others));
  if (block.length > 0) head.u8(RESTORE_BLOCK_REQUEST_BLOCK_TAG).varint(block.length);
  viewOf(head.bytes).setUint32(1, head.size - PREFIX_BYTES + block.length);
  return { head: head.bytes, block };
}

function messageIn(body: Uint8Array): Uint8Array {
  const length = body.length - PREFIX_BYTES;
  if (length >= 0 && body[0] === 0 && viewOf(body).getUint32(1) === length)
    return body.subarray(PREFIX_BYTES);
  throw new ConnectError("protocol error: expected one uncompressed message", Code.Internal);
}

/** Sends a request, and collects its response. `signal` is also aborted when the call has ended. */
function exchange(
  manager: Http2SessionManager,
  { url, header, signal }: { url: string; header: Headers; signal: AbortSignal },
  { head, block }: EncodedRequest,
): Promise<WholeResponse> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    let opened: ClientHttp2Stream | undefined;
    const cancel = () => {
      reject(signal.reason);
      if (opened?.closed === false) opened.close(constants.NGHTTP2_CANCEL);
    };
    signal.addEventListener("abort", cancel);
    const send = (stream: ClientHttp2Stream) => {
      opened = stream;
      collect(manager, stream).then(resolve, reject);
      if (signal.aborted) return cancel();
      if (block.length === 0) return void stream.end(head);
      // The runtimes would join two writes that wait together.
      stream.write(head, (error) => error || stream.closed || stream.end(block));
    };
    manager
      .request("POST", new URL(url).pathname, Object.fromEntries(header), {})
      .then(send)
      .catch(reject);
  });
}

function collect(manager: Http2SessionManager, stream: ClientHttp2Stream): Promise<WholeResponse> {
  return new Promise((resolve, reject) => {
    let [status, header, trailer] = [0, new Headers(), new Headers()];
    const chunks: Uint8Array[] = [];
    const lose = () => reject(new ConnectError(CONNECTION_LOST, Code.Unavailable));
    stream.on("response", (fields) => {
      [status, header] = [fields[":status"] ?? 0, toHeaders(fields)];
    });
    stream.on("trailers", (fields) => {
      trailer = toHeaders(fields);
    });
    stream.on("data", (chunk: Uint8Array) => {
      manager.notifyResponseByteRead(stream);
      chunks.push(chunk);
    });
    stream.on("end", () => {
      // A stream that is cut off ends too. Its error, if it has one, follows.
      const hasStatus = header.has(headerGrpcStatus) || trailer.has(headerGrpcStatus);
      if (!hasStatus && (status === 0 || status === constants.HTTP_STATUS_OK)) setImmediate(lose);
      else resolve({ status, header, body: Buffer.concat(chunks.splice(0)), trailer });
    });
    stream.on("error", (error) => reject(ConnectError.from(error, Code.Unavailable)));
    stream.on("close", () => stream.readableEnded || setImmediate(lose));
  });
}

function toHeaders(fields: IncomingHttpHeaders): Headers {
  const headers = new Headers();
  for (const [name, value] of Object.entries(fields))
    if (!name.startsWith(":") && value !== undefined) headers.set(name, `${value}`);
  return headers;
}
