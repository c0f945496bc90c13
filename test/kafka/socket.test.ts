// @runtimes bun node

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { Socket } from "node:net";
import { test } from "node:test";
import { SocketInput } from "../../src/kafka/socket.ts";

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
