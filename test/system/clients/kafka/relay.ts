/**
 * TCP relays between Kafka's clients and the servers, which record the requests. Several clients silently give up
 * compression, idempotence or KIP-848 when a server does not suit them, and only their requests show that.
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";

export const API_KEYS = {
  Produce: 0,
  Fetch: 1,
  OffsetFetch: 9,
  JoinGroup: 11,
  EndTxn: 26,
  TxnOffsetCommit: 28,
  ConsumerGroupHeartbeat: 68,
} as const;

export interface SeenRequest {
  readonly apiKey: number;
  readonly version: number;
  /** The request without its length. */
  readonly bytes: Buffer;
}

/** From the header of a record batch. */
export interface SeenBatch {
  /** 0 for none, then gzip, snappy, LZ4 and zstd. */
  readonly codec: number;
  /** -1 if the producer is not idempotent. */
  readonly producerId: bigint;
  readonly firstSequence: number;
  readonly recordCount: number;
  /** What follows the header. */
  readonly body: Buffer;
}

export interface StallPoint {
  readonly api: keyof typeof API_KEYS;
  /** The first message that the relay drops. */
  readonly side: "request" | "response";
}

export interface Stall extends StallPoint {
  readonly text: string;
  /** The address of the connection's server, once the message has been dropped. */
  server?: string;
}

export class Relays {
  /** The addresses at which the relays listen. */
  readonly addresses: string[] = [];
  readonly #servers: Server[] = [];
  readonly #sockets = new Set<Socket>();
  /** By client ID. */
  readonly #requests = new Map<string, SeenRequest[]>();
  readonly #losing = new Set<string>();
  #nextStall: Stall | undefined;

  /** Starts a relay to a server on this machine. @returns its address */
  async add(target: string): Promise<string> {
    const port = Number(target.split(":")[1]);
    const server = createServer({ noDelay: true }, (client) =>
      this.#relay(client, connect({ host: "127.0.0.1", port, noDelay: true }), target),
    );
    this.#servers.push(server);
    await once(server.listen(0, "127.0.0.1"), "listening");
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    this.addresses.push(address);
    return address;
  }

  /** Returns the requests of one API that a client has sent so far. */
  requests(clientId: string, api: keyof typeof API_KEYS): SeenRequest[] {
    return (this.#requests.get(clientId) ?? []).filter(({ apiKey }) => apiKey === API_KEYS[api]);
  }

  /** Returns the batches that a client has sent so far. It must produce to only one partition. */
  batches(clientId: string): SeenBatch[] {
    return this.requests(clientId, "Produce").map(lastBatchOf);
  }

  /** Closes the client's connection in place of the next response after its second Produce request. */
  loseResponse(clientId: string): void {
    this.#losing.add(clientId);
  }

  /** Stalls the connection of the next such request that contains `text`, until one of its ends closes it. */
  stall(point: StallPoint, text: string): Stall {
    this.#nextStall = { ...point, text };
    return this.#nextStall;
  }

  close(): void {
    for (const server of this.#servers) server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #relay(client: Socket, server: Socket, target: string): void {
    for (const socket of [client, server]) {
      this.#sockets.add(socket);
      // An error also closes the socket.
      socket.on("error", () => {});
      socket.on("close", () => {
        this.#sockets.delete(socket);
        (socket === client ? server : client).end();
      });
    }
    let isLosing = false;
    let stall: Stall | undefined;
    let unread: Buffer = Buffer.alloc(0);
    client.on("data", (chunk: Buffer) => {
      unread = Buffer.concat([unread, chunk]);
      while (unread.length >= 4 && unread.length >= 4 + unread.readInt32BE(0)) {
        const end = 4 + unread.readInt32BE(0);
        const clientId = this.#record(unread.subarray(4, end));
        stall ??= this.#takeStall(unread.subarray(4, end));
        unread = unread.subarray(end);
        if (this.#losing.has(clientId) && this.requests(clientId, "Produce").length === 2) {
          this.#losing.delete(clientId);
          isLosing = true;
        }
      }
      if (stall?.side === "request") stall.server = target;
      else server.write(chunk);
    });
    server.on("data", (chunk: Buffer) => {
      if (stall !== undefined) stall.server = target;
      else if (isLosing) client.destroy();
      else client.write(chunk);
    });
    server.on("close", () => {
      // There was no response to drop, so the stall waits for another request.
      if (stall !== undefined && stall.server === undefined) this.#nextStall = stall;
    });
  }

  #takeStall(request: Buffer): Stall | undefined {
    const stall = this.#nextStall;
    if (stall === undefined || request.readInt16BE(0) !== API_KEYS[stall.api]) return undefined;
    if (!request.includes(stall.text)) return undefined;
    this.#nextStall = undefined;
    return stall;
  }

  /** A request begins with `[API key: 2][version: 2][correlation ID: 4][length: 2][client ID]`. @returns the client ID */
  #record(bytes: Buffer): string {
    const clientId = bytes.toString("utf8", 10, 10 + bytes.readInt16BE(8));
    const requests = this.#requests.get(clientId) ?? [];
    requests.push({ apiKey: bytes.readInt16BE(0), version: bytes.readInt16BE(2), bytes });
    this.#requests.set(clientId, requests);
    return clientId;
  }
}

const BATCH_HEADER_BYTES = 61;

/** Finds the batch by its base offset, its length and its magic byte, so that the check does not depend on the server's codec. */
function lastBatchOf({ version, bytes }: SeenRequest): SeenBatch {
  // From version 9, the partition, the topic and the request each end with an empty list of tagged fields.
  const end = bytes.length - (version >= 9 ? 3 : 0);
  for (let start = 0; start + BATCH_HEADER_BYTES <= end; start += 1) {
    if (bytes[start + 16] !== 2 || start + 12 + bytes.readInt32BE(start + 8) !== end) continue;
    // A topic's ID, with the count of partitions after it, can look like the length and the magic byte.
    if (bytes.readBigInt64BE(start) !== 0n) continue;
    return {
      codec: bytes.readInt16BE(start + 21) & 7,
      producerId: bytes.readBigInt64BE(start + 43),
      firstSequence: bytes.readInt32BE(start + 53),
      recordCount: bytes.readInt32BE(start + 57),
      body: bytes.subarray(start + BATCH_HEADER_BYTES, end),
    };
  }
  throw new Error(`A Produce request of version ${version} has no record batch`);
}
