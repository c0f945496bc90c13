import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { FieldSection, type HttpStream, type StreamHandler } from "../../../src/http/stream.ts";
import { makeCertificates } from "../../support/certificates.ts";
import { bodiesInTurn, connect2, openPort } from "../../support/in-process/ports.ts";
import { FrameClient, initialWindow, request, reset } from "../http2/raw-frames.ts";

const { ca, server: certificate } = makeCertificates();
const MIB = 2 ** 20;
const STREAMS = 50;
const IDS = Array.from({ length: STREAMS }, (_, at) => 2 * at + 1);
/** What every stream sends: together far more than what a connection takes unread. */
const SHARED = Buffer.alloc(MIB, "x");
const WIDE = initialWindow(4 * MIB);
const SETTLE_MS = 100;
const CANCEL = 8;
const HEADER = new FieldSection(200, {});
const LAST = new FieldSection(undefined, { "x-last": "1" });

const elapse = () => new Promise((resolve) => setTimeout(resolve, SETTLE_MS));

const idOf = ({ target }: HttpStream) => Number(target.slice(1));

/** Answers with `SHARED` in one write, and with trailers on every second stream. */
function answerShared(stream: HttpStream): void {
  stream.respond(HEADER);
  stream.end(SHARED, idOf(stream) % 4 === 1 ? LAST : undefined);
}

for (const scheme of ["plaintext", "TLS"]) {
  const isTls = scheme === "TLS";
  const tls = isTls ? { tls: certificate } : {};
  /** A client that reads nothing once its requests are out. */
  const openUnread = async (t: TestContext, onStream: StreamHandler) => {
    const listener = await openPort(t, onStream, tls);
    const client = await FrameClient.open(t, listener.port, isTls ? ca : undefined);
    client.send(FrameClient.opening, WIDE);
    await client.settle();
    client.socket.pause();
    client.send(...IDS.map(request));
    return client;
  };
  const comesWhole = async (client: FrameClient, ids: readonly number[]) => {
    for (const id of ids) await client.until(() => client.ended.has(id));
    for (const id of ids) assert.equal(client.dataBytes(id), SHARED.length, `stream ${id}`);
  };

  test(`${scheme}: what streams share comes whole after a pause of the connection`, async (t) => {
    const client = await openUnread(t, answerShared);
    await elapse();
    client.socket.resume();
    await comesWhole(client, IDS);
    assert.deepEqual(client.complaints, []);
  });

  test(`${scheme}: a stream that is reset while the socket is full holds nothing`, async (t) => {
    const streams = new Map<number, HttpStream>();
    const closed = new Set<number>();
    const client = await openUnread(t, (stream) => {
      const id = idOf(stream);
      streams.set(id, stream);
      stream.whenClosed({ onClosed: () => closed.add(id) });
      stream.respond(HEADER);
      stream.write(SHARED);
      stream.end();
    });
    while (streams.size < STREAMS) await elapse();
    const byClient = IDS.slice(-20, -10);
    const byServer = IDS.slice(-10);
    for (const id of byServer) streams.get(id)?.reset();
    client.send(...byClient.map((id) => reset(id, CANCEL)));
    const ended = [...byClient, ...byServer];
    while (!ended.every((id) => closed.has(id))) await elapse();
    client.socket.resume();
    await comesWhole(client, IDS.slice(0, -20));
    while (closed.size < STREAMS) await elapse();
    for (const id of ended) {
      assert.ok(client.dataBytes(id) < SHARED.length, `stream ${id} came whole`);
    }
  });

  test(`${scheme}: a connection that ends while it is full ends all its streams`, async (t) => {
    let opened = 0;
    let closed = 0;
    const client = await openUnread(t, (stream) => {
      opened += 1;
      stream.whenClosed({
        onClosed: () => {
          closed += 1;
        },
      });
      answerShared(stream);
    });
    while (opened < STREAMS) await elapse();
    client.socket.destroy();
    while (closed < STREAMS) await elapse();
  });

  test(`${scheme}: writes of every length come in order when nothing is read at first`, async (t) => {
    const content = Buffer.alloc(3 * MIB);
    for (let at = 0; at < content.length; at += 4) content.writeUInt32BE(at, at);
    const lengths = [1, 16_384, 1_000_000, 3, 262_144, 262_145, 40_000];
    const { port } = await openPort(
      t,
      (stream) => {
        let at = 0;
        stream.respond(HEADER);
        for (const length of lengths) {
          stream.write(content.subarray(at, at + length));
          at += length;
        }
        stream.end(content.subarray(at));
      },
      tls,
    );
    const session = await connect2(t, port, isTls ? { ca } : {}, isTls ? "https" : "http");
    for (const body of await bodiesInTurn(session, 6)) assert.ok(body.equals(content));
  });
}
