import type { Socket } from "node:net";
import type { ApiSpec, Init } from "../../../../src/kafka/wire/schema.ts";
import { resetSocket } from "../../../../src/platform/socket-reset.ts";
import { answerOf } from "../../../access/matrix/kafka-matrix.ts";
import { encodeRequest, WireClient } from "../../../kafka/support/wire-client.ts";
import type { Caller, Outcome, Sender } from "./row.ts";

/** A connection that reads nothing sends its request this many times, so that the responses can exceed the kernel's buffers. */
const UNREAD_REPEATS = 4;

/**
 * Sends each request on a connection of its own, because a connection serves most requests one after the other.
 * @param requestOf is called once for each kind of caller, whose limits differ
 * @param waits the request is not repeated, because a server that has stopped reading cannot notice that its client has left
 */
export function kafkaSender<Request>(
  nextAddress: () => string,
  spec: ApiSpec<Request, unknown>,
  requestOf: (caller: Caller) => NoInfer<Init<Request>>,
  { version = spec.last, waits = false },
): Sender {
  const frames = new Map<string, Buffer>();
  return {
    encodingCount: 1,
    async send(caller, manner, count) {
      const frame = frames.get(caller.name) ?? encodeRequest(spec, requestOf(caller), version, 0);
      frames.set(caller.name, frame);
      const clients = await Promise.all(
        Array.from({ length: count }, () => open(nextAddress(), caller)),
      );
      const sockets = clients.map(({ socket }) => socket as Socket);
      const outcomes: Outcome[] = [];
      if (manner === "at once") {
        for (const client of clients) {
          client.socket.write(frame);
          void answerOf(client.receive(spec, version, 0)).then(({ outcome }) =>
            outcomes.push({ kind: kindOf(outcome) }),
          );
        }
      } else if (manner === "slowly") {
        for (const socket of sockets) socket.write(frame.subarray(0, -1));
      } else {
        for (const socket of sockets) {
          socket.pause();
          for (let sent = 0; sent < (waits ? 1 : UNREAD_REPEATS); sent += 1) socket.write(frame);
        }
      }
      return {
        outcomes,
        get progress() {
          return sockets.reduce(
            (sum, socket) => sum + socket.bytesRead + socket.bytesWritten - socket.writableLength,
            outcomes.length,
          );
        },
        close() {
          for (const socket of sockets) resetSocket(socket);
        },
      };
    },
  };
}

async function open(address: string, { secret }: Caller): Promise<WireClient> {
  const client = await WireClient.connect(address);
  // A connection that a limit has closed shows in the outcome of its request.
  if (secret !== undefined) await answerOf(client.authenticate(secret));
  return client;
}

/** @param codes the distinct error codes of a response */
function kindOf(codes: string): string {
  if (codes === "NONE") return "ok";
  return /^\w+_AUTHORIZATION_FAILED$/.test(codes) ? "denied" : codes;
}
