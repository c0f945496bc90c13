import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import { CONNECTION_LIMIT_TEXT } from "../../../../src/base/connection-limit.ts";
import { freePort } from "../../../support/free-port.ts";

const SEEN_BYTES_MAX = 2 ** 16;

/** Relays TCP connections to the servers of a cluster, with one port for each, so it serves every protocol. */
export class Proxies {
  /** In both directions together. */
  relayedBytes = 0;
  /** The servers to which new connections are relayed. */
  addresses: readonly string[] = [];
  readonly #listeners = new Map<number, Server>();
  readonly #sockets = new Set<Socket>();
  /** For each server, how many more bytes of its responses are relayed. */
  readonly #allowedBytes: number[] = [];
  /** For each server, the latest bytes that clients have sent to it. */
  readonly #seen: string[] = [];
  readonly #silent = new Set<number>();
  #isFull = false;
  #heldText: string | undefined;
  #release: (() => void) | undefined;

  static async start(addresses: readonly string[]): Promise<Proxies> {
    const proxies = new Proxies();
    proxies.addresses = addresses;
    for (const at of addresses.keys()) {
      const relay = (client: Socket) => proxies.#relay(client, at);
      proxies.#listeners.set(await freePort(), createServer({ noDelay: true }, relay));
      proxies.#allowedBytes.push(0);
      proxies.#seen.push("");
    }
    await proxies.set("pass");
    return proxies;
  }

  /** In the order of the servers. */
  get urls(): string[] {
    return [...this.#listeners.keys()].map((port) => `http://127.0.0.1:${port}`);
  }

  /** @returns the index of the server to which a client has sent this text, or -1 */
  receiverOf(text: string): number {
    return this.#seen.findIndex((seen) => seen.includes(text));
  }

  /** New connections still complete their HTTP/2 handshake, before which gRPC sends no request. */
  dropResponses(afterBytes = 0): void {
    this.#allowedBytes.fill(afterBytes);
  }

  /** Relays nothing from the server with this index, as if it were frozen. */
  silence(server: number): void {
    this.#allowedBytes[server] = 0;
    this.#silent.add(server);
  }

  /** Holds back the next request with this text, and what follows on its connection, until {@link release}. */
  hold(text: string): void {
    this.#heldText = text;
  }

  get isHolding(): boolean {
    return this.#release !== undefined;
  }

  release(): void {
    this.#release?.();
    this.#release = undefined;
  }

  /** Also cuts all connections. */
  async set(mode: "pass" | "refuse" | "full"): Promise<void> {
    this.#isFull = mode === "full";
    this.#allowedBytes.fill(Number.POSITIVE_INFINITY);
    this.#silent.clear();
    for (const socket of this.#sockets) socket.destroy();
    for (const [port, listener] of this.#listeners) {
      if (mode === "refuse") listener.close();
      else if (!listener.listening) await once(listener.listen(port, "127.0.0.1"), "listening");
    }
  }

  #relay(client: Socket, at: number): void {
    if (this.#isFull) {
      client.on("error", () => {}).once("data", (first: Buffer) => refuseAtLimit(client, first));
      return;
    }
    const server = connect({
      host: "127.0.0.1",
      port: Number(this.addresses[at]?.split(":")[1]),
      noDelay: true,
    });
    for (const [socket, other] of [
      [client, server],
      [server, client],
    ] as const) {
      this.#sockets.add(socket);
      socket.on("error", () => {});
      socket.on("data", (chunk: Buffer) => {
        this.relayedBytes += chunk.length;
      });
      socket.on("close", () => {
        this.#sockets.delete(socket);
        other.destroySoon();
      });
    }
    let held: Buffer[] | undefined;
    client.on("end", () => server.end());
    client.on("data", (chunk: Buffer) => {
      this.#seen[at] = (this.#seen[at] + chunk.toString("latin1")).slice(-SEEN_BYTES_MAX);
      if (this.#heldText !== undefined && chunk.includes(this.#heldText)) {
        this.#heldText = undefined;
        held = [];
        this.#release = () => {
          server.write(Buffer.concat(held ?? []));
          held = undefined;
        };
      }
      if (held === undefined) server.write(chunk);
      else held.push(chunk);
    });
    let isFirst = true;
    server.on("data", (chunk: Buffer) => {
      const allowed = this.#allowedBytes[at] ?? 0;
      this.#allowedBytes[at] = Math.max(0, allowed - chunk.length);
      if (allowed > 0) client.write(chunk.subarray(0, allowed));
      else if (isFirst && !this.#silent.has(at)) client.write(settingsFrameOf(chunk));
      isFirst = false;
    });
  }
}

/** Returns the SETTINGS frame with which an HTTP/2 server begins, or no bytes for another protocol. */
function settingsFrameOf(first: Buffer): Buffer {
  const isSettings = first[0] === 0 && first[3] === 4;
  return first.subarray(0, isSettings ? 9 + first.readUIntBE(0, 3) : 0);
}

/** Does what a server at its connection limit does: a reset for HTTP/1.1, and GOAWAY with ENHANCE_YOUR_CALM for HTTP/2. */
function refuseAtLimit(client: Socket, first: Buffer): void {
  const text = Buffer.from(CONNECTION_LIMIT_TEXT);
  const settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
  const goAway = [0, 0, 8 + text.length, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 11];
  if (first.includes("PRI * HTTP/2")) client.end(Buffer.of(...settings, ...goAway, ...text));
  else client.resetAndDestroy();
}
