import type { Socket } from "node:net";
import { KIB } from "../base/units.ts";

/** So many arrivals are served without waiting for more, which limits how long the first one waits. */
export const ARRIVALS_MAX = 64;

/** The same for their bytes, which no budget counts yet. A large chunk therefore never waits. */
export const ARRIVED_BYTES_MAX = 64 * KIB;

/**
 * Collects what the sockets of a port deliver in one turn of the event loop, and serves it together, in the order of
 * arrival. The runtime would finish each socket's request before it reads the next socket, which takes up to twice the
 * CPU time (docs/adr/0004-one-port.md).
 */
export class Arrivals {
  readonly #waiting: (() => void)[] = [];
  #bytes = 0;
  #isDue = false;

  /** Calls `serve`, which must not throw, at the latest when the event loop has read the other sockets that are ready. */
  readonly add = (serve: () => void, bytes: number): void => {
    this.#bytes += bytes;
    const count = this.#waiting.push(serve);
    if (count >= ARRIVALS_MAX || this.#bytes >= ARRIVED_BYTES_MAX) this.serveNow();
    else this.serveSoon();
  };

  /** Ensures that what `socket` has delivered is served before its other listeners learn of its end. */
  watch(socket: Socket): void {
    socket.prependListener("end", this.serveNow).prependListener("close", this.serveNow);
    // Bun reports a reset in the same turn as the last request, by destroying the socket. That would discard the
    // request's body and cancel its handler. A client's kernel sends a reset whenever it closes with unread responses.
    const destroy = socket.destroy.bind(socket);
    socket.destroy = (error) => {
      if (!error || this.#waiting.length === 0) return destroy(error);
      setImmediate(destroy, error);
      return socket;
    };
  }

  /** The next arrivals are served before any callback that is given to `setImmediate` from now on. */
  serveSoon(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    setImmediate(this.#onTurn);
  }

  readonly serveNow = (): void => {
    this.#bytes = 0;
    // This keeps the order if serving makes a runtime deliver more.
    while (this.#waiting.length > 0) this.#waiting.shift()?.();
  };

  readonly #onTurn = (): void => {
    this.#isDue = false;
    this.serveNow();
  };
}
