import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/** What may be on its way in one direction of a connection, like TCP's window. */
const WINDOW_BYTES = 8 * 2 ** 20;

/** Relays TCP connections to a port on this machine, and delays each direction by half of a round trip. */
export async function startDelayingProxy(address: string, roundTripMs: number) {
  const port = Number(address.split(":").at(-1));
  const sockets = new Set<Socket>();
  const later = (work: () => void) => setTimeout(work, roundTripMs / 2);
  const relay = (from: Socket, to: Socket) => {
    let bytes = 0;
    const count = (added: number) => {
      bytes += added;
      if (bytes < WINDOW_BYTES) from.resume();
      else from.pause();
    };
    sockets.add(from);
    from.on("data", (chunk: Buffer) => {
      count(chunk.length);
      later(() => to.write(chunk, () => later(() => count(-chunk.length))));
    });
    // An error also closes the socket.
    from.on("error", () => {});
    from.on("close", () => {
      sockets.delete(from);
      later(() => to.destroySoon());
    });
  };
  const listener = createServer({ noDelay: true }, (client) => {
    const server = connect({ host: "127.0.0.1", port, noDelay: true });
    relay(client, server);
    relay(server, client);
  });
  await once(listener.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://127.0.0.1:${(listener.address() as AddressInfo).port}`,
    async close() {
      listener.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
