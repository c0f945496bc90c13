import assert from "node:assert/strict";
import http2 from "node:http2";
import net, { type AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { Arrivals } from "../../../src/http/arrivals.ts";
import { Http2Connection, Http2Connections } from "../../../src/http/http2/connection.ts";
import { HTTP_LIMITS } from "../../../src/http/limits.ts";
import { type BodyReader, FieldSection, type HttpStream } from "../../../src/http/stream.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";

/** `FUZZ_RUNS=1000` is for a night. */
const RUNS = Number(process.env["FUZZ_RUNS"] ?? 3);
const REQUESTS = 300;
const AT_ONCE = 40;

const TRAILER = new FieldSection(undefined, { "x-end": "yes" });

type Random = () => number;

/** Sends a request back as it comes, and now and then holds it back. */
class Echo implements BodyReader {
  readonly #stream: HttpStream;
  readonly #random: Random;

  constructor(stream: HttpStream, random: Random) {
    this.#stream = stream;
    this.#random = random;
    const fields: Record<string, string> = {};
    for (const [name, value] of Object.entries(stream.headers)) {
      if (name.startsWith("x-")) fields[name] = String(value);
    }
    stream.respond(new FieldSection(200, fields));
    stream.whenDrained(this);
    if (random() < 0.5) stream.read(this);
    else setImmediate(() => stream.read(this));
  }

  onData(bytes: Uint8Array): void {
    const hasRoom = this.#stream.write(bytes);
    if (!hasRoom) this.#stream.pause();
    else if (this.#random() < 0.1) {
      this.#stream.pause();
      setImmediate(() => this.#stream.resume());
    }
  }

  onDrained(): void {
    this.#stream.resume();
  }

  onEnd(): void {
    this.#stream.end(undefined, TRAILER);
  }
}

/** A server whose connections get what comes in pieces of random sizes. */
async function openInPieces(t: TestContext, random: Random): Promise<number> {
  const clock = new SystemClock();
  const onStream = (stream: HttpStream) => void new Echo(stream, random);
  const port = new Http2Connections({
    onStream,
    arrivals: new Arrivals(),
    limits: HTTP_LIMITS,
    clock,
    logger: SILENT_LOGGER,
  });
  const server = net.createServer((socket) => {
    const connection = new Http2Connection(socket, port);
    socket.on("error", () => {});
    socket.on("close", () => connection.onClose());
    socket.on("data", (chunk: Buffer) => {
      for (let at = 0; at < chunk.length;) {
        const bytes = random() < 0.3 ? integerFrom(random, 1, 12) : integerFrom(random, 1, 70_000);
        connection.take(Buffer.from(chunk.subarray(at, at + bytes)));
        at += bytes;
      }
    });
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => server.close());
  return (server.address() as AddressInfo).port;
}

function randomFields(random: Random): Record<string, string> {
  const fields: Record<string, string> = {};
  for (let count = integerFrom(random, 0, 11); count > 0; count -= 1) {
    const length = integerFrom(random, 0, random() < 0.05 ? 3000 : 60);
    const letters = Array.from({ length }, () => String.fromCharCode(integerFrom(random, 33, 126)));
    fields[`x-${integerFrom(random, 0, 60)}`] = letters.join("");
  }
  return fields;
}

async function callOnce(client: http2.ClientHttp2Session, random: Random): Promise<void> {
  const fields = randomFields(random);
  const length = integerFrom(random, 0, random() < 0.25 ? 300_000 : 300);
  const body = Buffer.alloc(length, integerFrom(random, 0, 255));
  const stream = client.request({
    ":method": "POST",
    ":path": `/${integerFrom(random, 0, 50)}`,
    ...fields,
  });
  const response = new Promise<http2.IncomingHttpHeaders>((resolve) =>
    stream.once("response", resolve),
  );
  let trailers: http2.IncomingHttpHeaders = {};
  stream.once("trailers", (found) => {
    trailers = found;
  });
  stream.end(body);
  const chunks: Buffer[] = [];
  for await (const chunk of stream) chunks.push(chunk as Buffer);
  const found = await response;
  for (const [name, value] of Object.entries(fields)) assert.equal(found[name], value);
  assert.equal(trailers["x-end"], "yes");
  assert.ok(Buffer.concat(chunks).equals(body), `${body.length} bytes come back whole`);
}

// Goal: whatever a client sends arrives, and so does the response, however the network cuts it.
// Method: the client of `node:http2` gets its own requests back from the engine.
for (const seed of seedsFromEnv(RUNS)) {
  test(`requests come back whole (seed ${seed})`, async (t) => {
    const random = makeRandom(seed);
    const port = await openInPieces(t, random);
    const client = http2.connect(`http://127.0.0.1:${port}`, {
      settings: {
        initialWindowSize: integerFrom(random, 1, 100_000),
        headerTableSize: integerFrom(random, 0, 4096),
      },
    });
    t.after(() => client.destroy());
    let left = REQUESTS;
    const worker = async () => {
      for (; left > 0; left -= 1) await callOnce(client, random);
    };
    await Promise.all(Array.from({ length: AT_ONCE }, worker));
  });
}
