import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import type { TestContext } from "node:test";
import { PING, SETTINGS } from "../../src/http/http2/frames.ts";

const PREFACE_BYTES = 24;
const HEAD_BYTES = 9;

/** A proxy for HTTP/2 in plaintext that passes on every frame except PING, which it does not answer either. */
export async function startPinglessProxy(t: Pick<TestContext, "after">, serverPort: number) {
  const sockets: Socket[] = [];
  const proxy = {
    port: 0,
    connectionCount: 0,
    /** PING and SETTINGS frames, in both directions. */
    controlFrameCount: 0,
    /** Drops all frames, as a dead link does. */
    isFrozen: false,
  };
  const relay = (from: Socket, to: Socket, prefaceBytes: number) => {
    let rest = Buffer.alloc(0);
    let prefaceLeft = prefaceBytes;
    sockets.push(from);
    from.on("error", () => {}).on("close", () => to.end());
    from.on("data", (chunk: Buffer) => {
      const preface = chunk.subarray(0, prefaceLeft);
      if (preface.length > 0) to.write(preface);
      prefaceLeft -= preface.length;
      rest = Buffer.concat([rest, chunk.subarray(preface.length)]);
      while (rest.length >= HEAD_BYTES && rest.length >= HEAD_BYTES + rest.readUIntBE(0, 3)) {
        const frame = rest.subarray(0, HEAD_BYTES + rest.readUIntBE(0, 3));
        rest = rest.subarray(frame.length);
        if (frame[3] === PING || frame[3] === SETTINGS) proxy.controlFrameCount += 1;
        if (frame[3] !== PING && !proxy.isFrozen) to.write(frame);
      }
    });
  };
  const listener = createServer({ noDelay: true }, (client) => {
    const server = connect({ host: "127.0.0.1", port: serverPort, noDelay: true });
    proxy.connectionCount += 1;
    relay(client, server, PREFACE_BYTES);
    relay(server, client, 0);
  });
  t.after(() => {
    listener.close();
    for (const socket of sockets) socket.destroy();
  });
  await once(listener.listen(0, "127.0.0.1"), "listening");
  proxy.port = (listener.address() as AddressInfo).port;
  return proxy;
}
