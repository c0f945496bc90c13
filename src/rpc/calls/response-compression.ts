/**
 * Compresses large unary responses of the Connect protocol for clients that send `Accept-Encoding`. Most clients send it
 * without being asked, also on links that are faster than compression, so a response may always stay as it is.
 * docs/adr/0004-one-port.md has the reasons.
 */

import type { Clock } from "../../base/environment.ts";
import { KIB, MIB } from "../../base/units.ts";
import { fieldText, type HttpHeaders } from "../../http/stream.ts";
import { countAllocation } from "../../platform/allocations.ts";
import {
  COMPRESSION_NAMES,
  type CompressionName,
  compress,
  isCompressible,
} from "../../platform/compression.ts";
import type { RequestContext } from "../../service/context.ts";
import type { SentFields } from "./protocol.ts";

/** A smaller response fits into about the first window of TCP, so compression would save no round trip. */
const COMPRESSED_BYTES_MIN = 16 * KIB;

/** Bytes that may be in compression or wait for it. More would only delay the responses. */
const WAITING_BYTES_MAX = 8 * MIB;

/** Binary responses are compressed while clients that accept it read less than this, which takes about 2% of a core. */
const BINARY_BYTES_PER_S = 4 * MIB;

export class ResponseCompression {
  readonly #clock: Clock;
  #waitingBytes = 0;
  /** No binary response is compressed before this time. */
  #nextBinaryMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Compresses the body of a successful response on the thread pool, if that is worthwhile.
   *
   * @param fields of the response. They are changed to describe the body that is to be sent
   * @returns the body to send, or undefined if that is `body`. It never rejects
   */
  compress(
    call: RequestContext & { readonly headers: HttpHeaders },
    fields: SentFields,
    body: Uint8Array,
  ): Promise<Uint8Array> | undefined {
    if (body.length < COMPRESSED_BYTES_MIN || "content-encoding" in fields) return undefined;
    fields["vary"] = "vary" in fields ? `${fields["vary"]}, Accept-Encoding` : "Accept-Encoding";
    const name = acceptedCompression(call.headers, COMPRESSION_NAMES);
    if (name === undefined || this.#waitingBytes + body.length > WAITING_BYTES_MAX)
      return undefined;
    const isJson = `${fields["content-type"]}`.startsWith("application/json");
    if (!isJson && !this.#takeBinary(body.length)) return undefined;
    return isCompressible(body) ? this.#compress(call, name, fields, body) : undefined;
  }

  async #compress(
    call: RequestContext,
    name: CompressionName,
    fields: SentFields,
    body: Uint8Array,
  ): Promise<Uint8Array> {
    this.#waitingBytes += body.length;
    const share = call.responseShare;
    share?.pend(body.length);
    try {
      const compressed = await compress(name, body);
      countAllocation(compressed.length);
      if (compressed.length >= body.length) return body;
      fields["content-encoding"] = name;
      fields["content-length"] = compressed.length;
      return compressed;
    } catch (thrown) {
      call.server.logger.warn("Cannot compress a response", { method: call.method }, thrown);
      return body;
    } finally {
      this.#waitingBytes -= body.length;
      share?.pend(0);
    }
  }

  /**
   * Readers on slow links stay below the rate. Responses that are not compressed count too, so that a reader on a fast
   * link pays for compression only in its first moments. The past counts for about one second.
   */
  #takeBinary(bytes: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    const isAllowed = nowMs >= this.#nextBinaryMs;
    const costMs = (1_000 * bytes) / BINARY_BYTES_PER_S;
    const nextMs = Math.max(this.#nextBinaryMs, nowMs - 1_000) + costMs;
    this.#nextBinaryMs = Math.min(nextMs, nowMs + Math.max(1_000, costMs));
    return isAllowed;
  }
}

/** The offered compression to which `Accept-Encoding` gives the highest weight (RFC 9110, section 12.5.3). Ties go to the first. */
export function acceptedCompression(
  headers: HttpHeaders,
  offered: readonly CompressionName[],
): CompressionName | undefined {
  const header = fieldText(headers, "accept-encoding") ?? "";
  const weights = new Map<string, number>();
  for (const item of header.toLowerCase().split(",")) {
    const [name = "", weight = "q=1"] = item.split(";").map((part) => part.trim());
    weights.set(name, weight.startsWith("q=") ? Number(weight.slice(2)) || 0 : 0);
  }
  const weightOf = (name: string) => weights.get(name) ?? weights.get("*") ?? 0;
  const best = offered.reduce((one, other) => (weightOf(other) > weightOf(one) ? other : one));
  return weightOf(best) > 0 && weightOf(best) >= weightOf("identity") ? best : undefined;
}
