import type { AccessControl } from "../../access/access-control.ts";
import { TICKET_CHARACTERS_MAX } from "../../access/tickets.ts";
import { encodeText } from "../../base/bytes.ts";
import type { Clock } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import { HOUR_MS } from "../../base/units.ts";
import { ANYWHERE, operation, type Rule } from "../operation.ts";
import { fieldError } from "../request-errors.ts";
import { useOfKeys } from "./topic-use.ts";

const TTL_MS = { min: 1_000, fallback: 600_000, max: HOUR_MS } as const;

interface TicketRequest {
  readonly topic: string;
  /** The name of the stream. */
  readonly key: string;
  readonly ttlMs: number | undefined;
}

/** Creating a ticket needs the same access as reading its stream. */
const AS_READ: Rule<TicketRequest> = {
  ...ANYWHERE,
  resourceOf: ({ key, topic }) => ({
    kind: "topic",
    topic,
    use: () => useOfKeys([encodeText(key)]),
  }),
};

/** Exchanges the caller's credentials for a ticket. Nothing is stored, except this server's public key once. */
export function createTicket(control: AccessControl, clock: Clock) {
  return operation(AS_READ, async (node, request: TicketRequest, context) => {
    const { key, topic, ttlMs = TTL_MS.fallback } = request;
    if (ttlMs < TTL_MS.min || ttlMs > TTL_MS.max) {
      throw fieldError("ttl", `expected 1 second to 1 hour, got ${ttlMs} ms`);
    }
    await node.get(context);
    const { view } = node;
    const { caller } = context.access;
    const signer = control.ticketSigner;
    if (caller === undefined || signer === undefined) {
      throw new ProglogError(
        "STARTING",
        "Cannot create a ticket: the server has no signing key yet",
      );
    }
    await view.announceTicketKey(signer.publicKey);
    const endUs = clock.wallUs() + ttlMs * 1_000;
    const expireTimeUs = Math.floor(Math.min(endUs, caller.expireTimeUs || endUs));
    const ticket = signer.sign({ ...control.statementOf(caller, topic, key), expireTimeUs });
    if (ticket.length <= TICKET_CHARACTERS_MAX) return { ticket, expireTimeUs };
    throw fieldError(
      "key",
      `its ticket would have more than ${TICKET_CHARACTERS_MAX} characters, because the key and the caller's groups are too long`,
    );
  });
}
