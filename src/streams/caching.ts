import type { HttpCall } from "./http-call.ts";
import type { Piece, ReadableStream } from "./reader.ts";

/** The values that the protocol recommends (section 10.1). */
const FRESH_S = 60;
const STALE_S = 300;

/**
 * Whether the read was granted to `anonymous`. Open access says nothing about who may see the data, because a proxy may
 * authenticate the readers. A request that has credentials of any kind may have needed them, here or at a proxy.
 */
export function isPublic({ access, connection, headers, origin }: HttpCall): boolean {
  if (!access.isAnonymous || origin.credentials.ticket !== undefined) return false;
  const hasCertificate = connection.clientCertificate?.trusted !== undefined;
  return !hasCertificate && headers.authorization === undefined && headers.cookie === undefined;
}

/** The Cache-Control of a response to a read at a fixed offset. */
export function cacheControlOf(call: HttpCall, { known }: ReadableStream, piece: Piece): string {
  const scope = isPublic(call) ? "public" : "private";
  const { expires, ttl = Number.POSITIVE_INFINITY } = known.state ?? {};
  const nowMs = call.server.clock.wallUs() / 1_000;
  // Only reads that reach a server extend a time-to-live, so one has to arrive before it is over.
  const leftS = expires === undefined ? ttl / 2 : (Date.parse(expires) - nowMs) / 1_000;
  const freshS = Math.floor(Math.min(FRESH_S, leftS));
  if (piece.values.length === 0 || !(freshS > 0)) return `${scope}, no-cache`;
  if (piece.isUpToDate) {
    // More data may follow. A browser revalidates, so that a page reads what it has appended.
    return scope === "public" ? `public, max-age=0, s-maxage=${freshS}` : "private, no-cache";
  }
  const mayBeStale = scope === "public" && leftS >= FRESH_S + STALE_S;
  return `${scope}, max-age=${freshS}${mayBeStale ? `, stale-while-revalidate=${STALE_S}` : ""}`;
}
