import { once } from "node:events";
import { connect } from "node:net";
import { type ConnectionOptions, connect as connectTls } from "node:tls";
import { parseHostPort } from "../../../src/base/text.ts";
import { SASL_AUTHENTICATE, SASL_HANDSHAKE } from "../../../src/kafka/gen/messages.ts";
import { type KafkaSocket, SocketInput } from "../../../src/kafka/socket.ts";
import { MessageReader } from "../../../src/kafka/wire/decode.ts";
import { FrameWriter } from "../../../src/kafka/wire/encode.ts";
import { API_VERSIONS_KEY, type ApiSpec, type Init } from "../../../src/kafka/wire/schema.ts";

export class ConnectionClosed extends Error {}

export function encodeRequest<Request>(
  spec: ApiSpec<Request>,
  request: Init<Request>,
  version: number,
  correlationId = 0,
): Buffer {
  const isFlexible = version >= spec.flexibleFrom;
  const writer = new FrameWriter();
  writer.int(spec.key, 2);
  writer.int(version, 2);
  writer.int(correlationId, 4);
  writer.string("test", false);
  if (isFlexible) writer.noTaggedFields();
  writer.struct(spec.request, request as object, version, isFlexible);
  return Buffer.concat(writer.finish());
}

/** Sends Kafka's requests exactly as a test writes them. Requests that are not awaited are pipelined. */
export class WireClient {
  readonly socket: KafkaSocket;
  /** Resolves when the connection has ended. */
  readonly closed: Promise<void>;
  readonly #input: SocketInput;
  #last: Promise<unknown> = Promise.resolve();
  #correlationId = 0;

  constructor(socket: KafkaSocket) {
    this.socket = socket;
    this.#input = new SocketInput(socket);
    this.closed = new Promise((resolve) => socket.on("close", resolve));
    socket.on("close", () => this.#input.end(false));
  }

  static async connect(address: string, tls?: ConnectionOptions): Promise<WireClient> {
    const { host, port } = parseHostPort(address.replace(/^\w+:\/\//, "")) ?? { host: "", port: 0 };
    const socket = tls
      ? connectTls({ host, port, ...tls })
      : connect({ host, port, noDelay: true });
    await once(socket, tls ? "secureConnect" : "connect");
    socket.on("error", () => {});
    return new WireClient(socket);
  }

  /** @throws ConnectionClosed */
  async call<Request, Response>(
    spec: ApiSpec<Request, Response>,
    request: NoInfer<Init<Request>>,
    version = spec.last,
  ): Promise<Response> {
    return await this.receive(spec, version, this.send(spec, request, version));
  }

  /** Decodes the next response. @throws ConnectionClosed */
  async receive<Response>(
    spec: ApiSpec<unknown, Response>,
    version: number,
    correlationId: number,
  ): Promise<Response> {
    const reader = new MessageReader(await this.nextFrame(), Number.POSITIVE_INFINITY);
    if (reader.int32() !== correlationId) throw new Error("A response is out of order");
    const isFlexible = version >= spec.flexibleFrom;
    if (isFlexible && spec.key !== API_VERSIONS_KEY) reader.skipTaggedFields();
    return reader.struct(spec.response, version, isFlexible) as Response;
  }

  /** Sends a request that has no response. @returns its correlation ID */
  send<Request>(spec: ApiSpec<Request>, request: NoInfer<Init<Request>>, version = spec.last) {
    this.#correlationId = (this.#correlationId + 1) | 0;
    this.socket.write(encodeRequest(spec, request, version, this.#correlationId));
    return this.#correlationId;
  }

  /** @throws ConnectionClosed */
  nextFrame(): Promise<Buffer> {
    const frame = this.#last.then(async () => {
      const size = (await this.#input.read(4))?.readInt32BE(0);
      const body = size === undefined ? undefined : await this.#input.read(size);
      if (body === undefined) throw new ConnectionClosed("The server closed the connection");
      return body;
    });
    this.#last = frame.catch(() => {});
    return frame;
  }

  async authenticate(token: string, mechanism: "PLAIN" | "OAUTHBEARER" = "PLAIN") {
    await this.call(SASL_HANDSHAKE, { mechanism });
    const text = mechanism === "PLAIN" ? `\0user\0${token}` : `n,,\x01auth=Bearer ${token}\x01\x01`;
    return await this.call(SASL_AUTHENTICATE, { authBytes: Buffer.from(text) });
  }

  close(): void {
    this.socket.destroy();
  }
}
