/**
 * The servers under test, all in one process, which compiles what they run once. The suite's runner starts a program
 * for each configuration; that program only connects to this one. Prints its port, and when standard input ends, which
 * paths the calls have taken.
 *
 *   server.ts library|fast
 */
import { once } from "node:events";
import net from "node:net";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { Logger } from "../../../src/base/environment.ts";
import { openPort, type TlsMaterial } from "../../../src/http/port.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import { makeHandler } from "./handler.ts";
import { Protos, type ServerRequest, type ServerResponse } from "./messages.ts";
import type { PathCounts } from "./methods.ts";

/** Length before a message, in both directions. */
const LENGTH_BYTES = 4;

/** What the server meets that is no client's fault is a finding. */
const LOGGER: Logger = {
  debug() {},
  info() {},
  warn: (message, _fields, cause) => print(message, cause),
  error: (message, _fields, cause) => print(message, cause),
};

function print(message: string, cause: unknown): void {
  const text = cause instanceof Error ? cause.stack : cause;
  process.stderr.write(`${message}: ${String(text)}\n`);
}

async function readRequest(socket: net.Socket): Promise<ServerRequest> {
  let seen = Buffer.alloc(0);
  while (seen.length < LENGTH_BYTES || seen.length < LENGTH_BYTES + seen.readUInt32BE(0)) {
    const [chunk] = (await once(socket, "data")) as [Buffer];
    seen = Buffer.concat([seen, chunk]);
  }
  const desc = protos.message<ServerRequest>("ServerCompatRequest");
  return fromBinary(desc, seen.subarray(LENGTH_BYTES));
}

function writeResponse(socket: net.Socket, port: number, pemCert: Uint8Array): void {
  const desc = protos.message<ServerResponse>("ServerCompatResponse");
  const message = toBinary(desc, create(desc, { host: "127.0.0.1", port, pemCert }));
  const length = Buffer.alloc(LENGTH_BYTES);
  length.writeUInt32BE(message.length);
  socket.write(Buffer.concat([length, message]));
}

function tlsOf({ useTls, serverCreds, clientTlsCert }: ServerRequest): TlsMaterial | undefined {
  if (!useTls || serverCreds === undefined) return undefined;
  const [cert, key] = [Buffer.from(serverCreds.cert), Buffer.from(serverCreds.key)];
  if (clientTlsCert.length === 0) return { cert, key };
  return { cert, key, clientCa: Buffer.from(clientTlsCert) };
}

const isFast = process.argv[2] === "fast";
const protos = new Protos();
const clock = new SystemClock();
const counts: PathCounts = { library: 0, fast: 0 };

/** Serves one configuration until the runner has ended its program. */
async function serve(socket: net.Socket): Promise<void> {
  const closed = once(socket, "close");
  const request = await readRequest(socket);
  const tls = tlsOf(request);
  const receiveBytesMax = request.messageReceiveLimit;
  const onStream = makeHandler(protos, {
    isFast,
    receiveBytesMax,
    clock,
    logger: LOGGER,
    counts,
  });
  const port = await openPort({
    host: "127.0.0.1",
    port: 0,
    onStream,
    clock,
    logger: LOGGER,
    ...(tls === undefined ? {} : { tls }),
  });
  writeResponse(socket, port.port, request.serverCreds?.cert ?? new Uint8Array(0));
  await closed;
  await port.close(0);
}

const configurations = net.createServer((socket) => void serve(socket));
configurations.listen(0, "127.0.0.1", () => {
  process.stdout.write(`${(configurations.address() as net.AddressInfo).port}\n`);
});
process.stdin.resume();
process.stdin.once("end", () =>
  process.stdout.write(`${JSON.stringify(counts)}\n`, () => process.exit(0)),
);
