import assert from "node:assert/strict";
import type { Socket } from "node:net";
import { test } from "node:test";
import { KIB } from "../../../src/base/units.ts";
import { FrameWriter } from "../../../src/http/http2/frame-writer.ts";
import { FRAME_BYTES_MAX } from "../../../src/http/http2/frames.ts";
import { atEndOfTurn } from "../../../src/platform/runtime.ts";

/** Writes a body in frames. @returns the bytes of each write to the socket */
function writesOf(bodyBytes: number, isToServer: boolean): readonly number[] {
  const writes: number[] = [];
  const socket = { writableLength: 0, write: (bytes: Uint8Array) => writes.push(bytes.length) };
  const writer = new FrameWriter(
    socket as unknown as Socket,
    { onSent: () => assert.fail("the socket takes all at once") },
    isToServer,
  );
  const body = new Uint8Array(bodyBytes);
  for (let sent = 0; sent < bodyBytes;) {
    const count = Math.min(bodyBytes - sent, FRAME_BYTES_MAX, writer.dataRoom());
    writer.data(1, 0, body, sent, sent + count);
    sent += count;
  }
  writer.flush();
  return writes;
}

test("a message of 64 KiB goes to another server in one write, and to a client in small ones", () => {
  assert.equal(writesOf(64 * KIB, true).length, 1);
  const toClient = writesOf(64 * KIB, false);
  assert.equal(toClient.length, 3);
  assert.ok(Math.max(...toClient) <= 32 * KIB);
});

test("a stream's message that is due at the end of the turn shares the write of an earlier response", async () => {
  const writes: number[] = [];
  const socket = { writableLength: 0, write: (bytes: Uint8Array) => writes.push(bytes.length) };
  const writer = new FrameWriter(socket as unknown as Socket, { onSent: () => {} });
  const send = () => {
    writer.data(1, 0, Uint8Array.of(1), 0, 1);
    writer.flushSoon();
  };
  send();
  atEndOfTurn(send);
  await new Promise((resolve) => setImmediate(resolve));
  assert.deepEqual(writes, [20]);
});
