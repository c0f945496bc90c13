import { quoted } from "../access/caller.ts";
import { TICKET_PREFIX } from "../access/tickets.ts";
import { ProglogError } from "../base/errors.ts";
import type { HttpHeaders } from "../http/stream.ts";
import type { RequestContext } from "../service/context.ts";
import type { StreamPlace } from "./state.ts";

/** Other values of the parameter are ignored, as unknown parameters are: a single sign-on proxy may use the name. */
const TICKET = new RegExp(`(?:^|&)ticket=(${TICKET_PREFIX}[^&]*)`);

/** The ticket in the query of a read. The header `authorization` takes precedence. */
export function ticketIn(query: string, { authorization }: HttpHeaders): string | undefined {
  const ticket = authorization === undefined ? TICKET.exec(query)?.[1] : undefined;
  // Tickets are cached, and a substring would keep the whole URL in memory.
  return ticket && Buffer.from(ticket).toString();
}

/** Refuses a ticket for another stream. The guard checks the grants of its creator in addition. @throws ACCESS_DENIED */
export function checkTicket(call: RequestContext, { key, topic }: StreamPlace): void {
  const { name = "", ticketFor } = call.access.caller ?? {};
  if (ticketFor === undefined || (ticketFor.topic === topic && ticketFor.key === key)) return;
  const error = new ProglogError(
    "ACCESS_DENIED",
    `Cannot read the stream: the ticket is for stream ${quoted(ticketFor.key)} of topic ${quoted(ticketFor.topic)}`,
    { metadata: { caller: name, action: "read" } },
  );
  call.server.guard?.refused(call, error);
  throw error;
}
