import { EventEmitter } from "node:events";
import type { AcceptedSocket } from "../../../../../src/kafka/socket.ts";
import type { SimPort } from "../../../../../src/testing/sim-port.ts";

/** What happens to a write besides the faults of its link: it is held for some milliseconds, or resets the connection. */
export type SocketFault = () => number | "reset" | undefined;

/** Bytes, or the end of the stream. */
type Segment = Uint8Array | "end";

/**
 * One end of a TCP connection between simulated machines. Segments arrive in order. Those that a cut link has dropped are
 * sent again, also after their sender has closed the socket, so a request can arrive long after its client gave up.
 */
export class SimSocket extends EventEmitter implements AcceptedSocket {
  bytesRead = 0;
  destroyed = false;
  readonly #port: SimPort;
  readonly #fault: SocketFault;
  readonly #arrived = new Map<number, Segment>();
  #peer: SimSocket = this;
  #forget = (): void => {};
  #sentCount = 0;
  #readCount = 0;
  #isPaused = true;
  #isEnded = false;

  private constructor(port: SimPort, fault: SocketFault) {
    super();
    this.#port = port;
    this.#fault = fault;
  }

  /** Returns the two ends of a new connection, both paused. */
  static pair(client: SimPort, server: SimPort, fault: SocketFault): [SimSocket, SimSocket] {
    const ends: [SimSocket, SimSocket] = [new this(client, fault), new this(server, fault)];
    ends[0].#connect(ends[1]);
    ends[1].#connect(ends[0]);
    return ends;
  }

  get remoteAddress(): string {
    return this.#peer.#port.name;
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    queueMicrotask(() => this.#deliver());
  }

  readonly writableLength = 0;

  write(bytes: Uint8Array): boolean {
    this.#send(Uint8Array.from(bytes));
    return true;
  }

  end(): void {
    this.#send("end");
    this.#isEnded = true;
  }

  reset(): void {
    this.destroy();
  }

  destroy(): void {
    this.end();
    this.#close();
  }

  #connect(peer: SimSocket): void {
    this.#peer = peer;
    // The network also reports a link that is silent, which TCP outlasts.
    const fail = () => {
      if (peer.#port.isOver) this.#close();
    };
    this.#forget = this.#port.peers.track({ address: peer.#port.address, fail });
  }

  #send(segment: Segment): void {
    if (this.#isEnded || this.destroyed || this.#port.isOver) return;
    const number = this.#sentCount++;
    const fault = this.#fault();
    if (fault === undefined) this.#transmit(number, segment);
    else if (fault !== "reset")
      this.#port.clock.schedule(fault, () => this.#transmit(number, segment));
    else for (const end of [this, this.#peer]) end.#port.clock.schedule(1, () => end.#close());
  }

  #transmit(number: number, segment: Segment): void {
    const [peer, port] = [this.#peer, this.#port];
    if (port.isOver || peer.destroyed) return;
    if (peer.#port.isOver && !port.network.isCut(port.name, peer.#port.name)) {
      this.#close();
      return;
    }
    const resend = () => this.#transmit(number, segment);
    const arrive = () => {
      peer.#arrived.set(number, segment);
      peer.#deliver();
    };
    const part = { bytes: segment.length, label: "kafka", arrive };
    port.network.transit(port, peer.#port, { ...part, broken: resend, timedOut: resend });
  }

  #deliver(): void {
    while (!this.#isPaused && !this.destroyed && !this.#port.isOver) {
      const segment = this.#arrived.get(this.#readCount);
      if (segment === undefined) return;
      this.#arrived.delete(this.#readCount++);
      if (segment === "end") this.#close();
      else {
        this.bytesRead += segment.length;
        this.emit("data", segment);
      }
    }
  }

  #close(): void {
    if (this.destroyed) return;
    this.destroyed = true;
    this.#forget();
    // The clock of a machine that has stopped calls nothing.
    this.#port.clock.schedule(0, () => this.emit("close"));
  }
}
