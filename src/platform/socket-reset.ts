import type { Socket } from "node:net";

/**
 * Closes a TCP connection with a reset, unless its orderly shutdown has begun. Node.js 26 fails to reset such a socket,
 * and then neither closes it nor exits.
 */
export function resetSocket(socket: Socket): void {
  if (socket.destroyed || socket.writableEnded) socket.destroy();
  else socket.resetAndDestroy();
}
