// @runtimes bun node

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { KIB } from "../../../src/base/units.ts";
import type { HttpConnection } from "../../../src/http/stream.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import { eventually } from "../../support/eventually.ts";
import { openFrames } from "./handlers.ts";
import { FRAME, FrameClient, frame, request } from "./raw-frames.ts";

const PIECE = Buffer.alloc(16 * KIB, 7);
const FLAGS_AT = 4;
const END_HEADERS = 4;
const [COPYING, KEEPING, UNREAD] = [1, 3, 5];

/** A connection that has sent few requests counts as active for ever, so that many requests wait for it. */
class StoppedClock extends SystemClock {
  override monotonicMs(): number {
    return 0;
  }
}

/** Opens three streams, and lets the connection read `frames` as one chunk. @returns true if it has freed the chunk */
async function isFreed(t: TestContext, ...frames: readonly Buffer[]): Promise<boolean> {
  const sockets: HttpConnection[] = [];
  const { client } = await openFrames(
    t,
    (stream) => {
      const id = Number(stream.target.slice(1));
      const reader = { onData() {}, onEnd() {} };
      if (id !== UNREAD) stream.read(id === COPYING ? { ...reader, hasCopied: true } : reader);
      sockets.push(stream.connection);
    },
    { clock: new StoppedClock() },
  );
  const heads = [COPYING, KEEPING, UNREAD].map(request);
  for (const head of heads) head[FLAGS_AT] = END_HEADERS;
  client.send(FrameClient.opening, ...heads, request(7));
  await eventually("the streams to arrive", () => sockets.length, { is: heads.length + 1 });
  const chunk = Buffer.from(new Uint8Array(Buffer.concat(frames)).buffer);
  sockets[0]?.emit("data", chunk);
  await setImmediate(); // the arrivals of this turn are served
  return chunk.length === 0;
}

const data = (id: number) => frame(FRAME.data, 0, id, PIECE);

test("a large chunk is freed only if all of its pieces were copied", async (t) => {
  assert.equal(await isFreed(t, data(COPYING), data(COPYING)), true);
  assert.equal(await isFreed(t, data(KEEPING), data(COPYING)), false);
  assert.equal(await isFreed(t, data(UNREAD), data(COPYING)), false);
});

test("a chunk whose rest waits for other connections is not freed", async (t) => {
  const many = Array.from({ length: 100 }, (_, at) => request(9 + 2 * at));
  assert.equal(await isFreed(t, ...many, data(COPYING), data(COPYING)), false);
});
