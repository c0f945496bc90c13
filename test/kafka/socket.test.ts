// @runtimes bun node

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { Socket } from "node:net";
import { Writable } from "node:stream";
import { test } from "node:test";
import { SocketInput, writeParts } from "../../src/kafka/socket.ts";

test("a large chunk is freed when it has been read, and what was read from it stays valid", async (t) => {
  const socket = new Socket();
  t.after(() => socket.destroy());
  const input = new SocketInput(socket);
  const sent = randomBytes(200_000);
  const chunks = [0, 100_000].map((start) => new Uint8Array(sent.subarray(start, start + 100_000)));
  for (const chunk of chunks) socket.emit("data", chunk);
  const parts: Buffer[] = [];
  for (const count of [4, 60_000, 60_000]) parts.push((await input.read(count)) ?? assert.fail());
  assert.deepEqual(
    chunks.map(({ length }) => length),
    [0, 100_000],
  );
  parts.push((await input.read(input.byteCount)) ?? assert.fail());
  assert.ok(Buffer.concat(parts).equals(sent));
});

for (const failure of [undefined, new Error("The connection was reset")]) {
  test(`a response's large parts are queued one at a time, ${failure ? "up to an error" : "in order"}`, async () => {
    const parts = [1, 2, 3].map((byte) => Buffer.alloc(100_000, byte));
    const written: (readonly [number | undefined, number])[] = [];
    const socket: Writable = new Writable({
      write(chunk: Buffer, _, done) {
        setImmediate(() => {
          written.push([chunk[0], socket.writableLength]);
          done(chunk[0] === 2 ? failure : undefined);
        });
      },
    }).on("error", () => {});
    const result = await new Promise((resolve) => writeParts(socket, parts, resolve));
    assert.equal(result ?? undefined, failure);
    assert.deepEqual(
      written,
      (failure ? [1, 2] : [1, 2, 3]).map((byte) => [byte, 100_000]),
    );
  });
}

test("the buffer of a paused socket counts as queued", async () => {
  const socket = new Socket();
  let queuedBytes = 0;
  const input = new SocketInput(socket, (bytes) => {
    queuedBytes = bytes;
  });
  socket.emit("data", new Uint8Array(20_000));
  assert.equal(queuedBytes, 20_000 + socket.readableHighWaterMark);
  await input.read(20_000);
  assert.equal(queuedBytes, 0);
});
