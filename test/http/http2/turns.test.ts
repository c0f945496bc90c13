// @runtimes bun node deno

import assert from "node:assert/strict";
import { test } from "node:test";
import type { HttpStream } from "../../../src/http/stream.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import { eventually } from "../../support/eventually.ts";
import { answer, openFrames } from "./handlers.ts";
import { FrameClient, request } from "./raw-frames.ts";

const COUNT = 200;

/** Its timers run, but its monotonic time moves only when the test says so. */
class HeldClock extends SystemClock {
  nowMs = 0;

  override monotonicMs(): number {
    return this.nowMs;
  }
}

/** Requests on the streams from `firstId` on; the path of each is its id. */
const idsFrom = (firstId: number) => Array.from({ length: COUNT }, (_, at) => firstId + 2 * at);

test("a request does not wait for the rest of many that came before on other connections", async (t) => {
  const ids: number[] = [];
  const respond = answer();
  const onStream = (stream: HttpStream) => {
    ids.push(Number(stream.target.slice(1)));
    respond(stream);
  };
  const { port, client } = await openFrames(t, onStream, { clock: new HeldClock() });
  client.send(FrameClient.opening);
  const second = await FrameClient.open(t, port.port);
  second.send(FrameClient.opening);
  const calm = await FrameClient.open(t, port.port);
  calm.send(FrameClient.opening);
  for (const one of [client, second, calm]) await one.settle();

  calm.send(request(1));
  await eventually("the streams to arrive", () => ids.length, { is: 1 });
  ids.length = 0;
  const [manyIds, otherIds, calmId] = [idsFrom(1), idsFrom(1001), 9001];
  client.send(...manyIds.map(request));
  second.send(...otherIds.map(request));
  calm.send(request(calmId));
  await eventually("the streams to arrive", () => ids.length, { is: 2 * COUNT + 1 });
  assert.ok(ids.indexOf(calmId) < COUNT / 2, `${ids.indexOf(calmId)} came before it`);
  const ofOne = (firstId: number) => ids.filter((id) => id >= firstId && id < firstId + 1000);
  assert.deepEqual(ofOne(1), manyIds);
  assert.deepEqual(ofOne(1001), otherIds);
});

test("connections that all send many requests are read in full", async (t) => {
  const ids: number[] = [];
  const respond = answer();
  const onStream = (stream: HttpStream) => {
    ids.push(Number(stream.target.slice(1)));
    respond(stream);
  };
  const clock = new HeldClock();
  const { port, client } = await openFrames(t, onStream, { clock });
  client.send(FrameClient.opening);
  const second = await FrameClient.open(t, port.port);
  second.send(FrameClient.opening);
  for (const one of [client, second]) await one.settle();
  for (const firstId of [1, 2001]) {
    ids.length = 0;
    client.send(...idsFrom(firstId).map(request));
    second.send(...idsFrom(firstId + 1000).map(request));
    await eventually("the streams to arrive", () => ids.length, { is: 2 * COUNT });
    clock.nowMs += 100;
  }
  const switches = ids.filter((id, at) => at > 0 && id !== (ids[at - 1] ?? 0) + 2);
  assert.equal(switches.length, 1);
});

test("chunks that arrive in one turn keep their order when the first has to wait", async (t) => {
  const ids: number[] = [];
  const sockets: HttpStream["connection"][] = [];
  const onStream = (stream: HttpStream) => {
    ids.push(Number(stream.target.slice(1)));
    sockets.push(stream.connection);
  };
  const { client } = await openFrames(t, onStream, { clock: new HeldClock() });
  client.send(FrameClient.opening, request(1));
  await client.settle();
  const manyIds = idsFrom(3);
  const bytes = Buffer.concat(manyIds.map(request));
  const middle = bytes.length / 2 + 1;
  for (const chunk of [bytes.subarray(0, middle), bytes.subarray(middle)])
    sockets[0]?.emit("data", chunk);
  await eventually("the streams to arrive", () => ids.length, { is: COUNT + 1 });
  assert.deepEqual(ids, [1, ...manyIds]);
});
