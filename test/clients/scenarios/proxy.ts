import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import { freePort } from "../../support/free-port.ts";

/** A port stays reserved while its proxy refuses connections. */
const usedPorts = new Set<number>();

export async function unusedPort(): Promise<number> {
  for (;;) {
    const port = await freePort();
    if (usedPorts.has(port)) continue;
    usedPorts.add(port);
    return port;
  }
}

const SEEN_BYTES_MAX = 2 ** 16;

/** Relays TCP connections to the servers of a cluster, with one port for each, so it serves every protocol. */
export class Proxies {
  readonly #listeners = new Map<number, Server>();
  readonly #sockets = new Set<Socket>();
  #dropsResponses = false;
  /** The latest bytes that clients have sent. */
  #seen = "";

  static async start(addresses: readonly string[]): Promise<Proxies> {
    const proxies = new Proxies();
    for (const address of addresses) {
      const listener = createServer({ noDelay: true }, (client) => proxies.#relay(client, address));
      proxies.#listeners.set(await unusedPort(), listener);
    }
    await proxies.set("pass");
    return proxies;
  }

  /** In the order of the servers. */
  get urls(): string[] {
    return [...this.#listeners.keys()].map((port) => `http://127.0.0.1:${port}`);
  }

  hasSeen(text: string): boolean {
    return this.#seen.includes(text);
  }

  async set(mode: "pass" | "drop-responses" | "refuse"): Promise<void> {
    this.#dropsResponses = mode === "drop-responses";
    if (this.#dropsResponses) return;
    for (const socket of this.#sockets) socket.destroy();
    for (const [port, listener] of this.#listeners) {
      if (mode === "refuse") listener.close();
      else if (!listener.listening) await once(listener.listen(port, "127.0.0.1"), "listening");
    }
  }

  #relay(client: Socket, address: string): void {
    const server = connect({
      host: "127.0.0.1",
      port: Number(address.split(":")[1]),
      noDelay: true,
    });
    for (const [socket, other] of [
      [client, server],
      [server, client],
    ] as const) {
      this.#sockets.add(socket);
      socket.on("error", () => {});
      socket.on("close", () => {
        this.#sockets.delete(socket);
        other.destroySoon();
      });
    }
    client.pipe(server);
    client.on("data", (chunk: Buffer) => {
      this.#seen = (this.#seen + chunk.toString("latin1")).slice(-SEEN_BYTES_MAX);
    });
    server.on("data", (chunk) => this.#dropsResponses || client.write(chunk));
  }
}
