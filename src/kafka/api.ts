import { KIB, MIB } from "../base/units.ts";
import { VALUES_MAX } from "../service/limits.ts";
import type { KafkaCall } from "./call.ts";
import type { RequestBody } from "./request-body.ts";
import { MessageReader } from "./wire/decode.ts";
import type { ApiSpec, Init } from "./wire/schema.ts";

/** The most that a caller may send before it has presented valid credentials, except in a Produce. A large JWT fits. */
export const SMALL_REQUEST_BYTES = 64 * KIB;

/** The limit of requests that carry no records. */
export const REQUEST_BYTES_DEFAULT = 2 * MIB;

/** The list items of an anonymous caller's request. Each can cost an error, which is far larger than the item. */
export const ANONYMOUS_ITEMS_MAX = 2_048;

/** The memory of one list item while its request is served: the decoded item, its state, and its part of the response. */
export const ITEM_BYTES = 512;

/** A string takes up to two bytes for each of its bytes, and the response may repeat it. */
export const TEXT_GROWTH = 3;

/** How the server answers one of Kafka's APIs. Its access rule is `kafka/NAME` in `service/access/rules.ts`. */
export interface Api {
  readonly spec: ApiSpec;
  readonly bytesMax: number;
  /** The next request of this API may begin as soon as this one has called `onOrdered`. Others are served one at a time, as by Kafka. */
  readonly isPipelined?: true;
  /** A request that has arrived is completed even if its client disconnects. */
  readonly outlivesClient?: true;
  /** The body is read in pieces, and skipped if the request is denied, so a caller without credentials may send a large one. */
  readonly isReadInPieces?: true;
  /** ApiVersions lists the API from this version on, although the lower ones are not served. */
  readonly announcedFrom?: number;
  /**
   * Reads all of the body, and returns the response; undefined if the request has none. It also gets the requests that the
   * admission has denied, for which `KafkaCall.run` throws, because each API reports errors in its own form. If it throws,
   * the connection is closed, which clients treat as a transient error.
   */
  serve(body: RequestBody, call: KafkaCall): Promise<object | undefined>;
}

interface ApiOptions<Request> {
  /** Default: {@link REQUEST_BYTES_DEFAULT}. */
  readonly bytesMax?: number;
  /** Estimates the items of a response that describes stored state, and so can be much larger than its request. */
  readonly describedItems?: (request: Request, call: KafkaCall) => number;
}

/** An API whose request is decoded whole, and served when the budget for items has room for it. */
export function api<Request, Response>(
  spec: ApiSpec<Request, Response>,
  serve: (request: Request, call: KafkaCall) => Promise<NoInfer<Init<Response>> | undefined>,
  { bytesMax = REQUEST_BYTES_DEFAULT, describedItems }: ApiOptions<NoInfer<Request>> = {},
): Api {
  const decode = (bytes: Uint8Array, call: KafkaCall) => {
    const reader = new MessageReader(
      bytes,
      call.lacksCredentials ? ANONYMOUS_ITEMS_MAX : VALUES_MAX,
    );
    const isFlexible = call.version >= spec.flexibleFrom;
    call.readHeader(reader, isFlexible);
    const request = reader.struct(spec.request, call.version, isFlexible) as Request;
    const described = call.refusal === undefined ? (describedItems?.(request, call) ?? 0) : 0;
    const ownBytes = reader.itemCount * ITEM_BYTES + reader.textBytes * TEXT_GROWTH;
    // Half of the budget is enough to make the caller's other requests wait. More would hold up other callers too.
    const estimateMax = Math.max(ownBytes, (call.budgets.items?.served.bytesMax ?? 0) / 2);
    return { request, costBytes: Math.min(ownBytes + described * ITEM_BYTES, estimateMax) };
  };
  /** A request that has to wait keeps only its bytes meanwhile. */
  const admit = (bytes: Uint8Array, call: KafkaCall): Request | Promise<Request> => {
    const { costBytes, request } = decode(bytes, call);
    return call.items.reserve(costBytes)?.then(() => decode(bytes, call).request) ?? request;
  };
  return {
    spec,
    bytesMax,
    async serve(body, call) {
      const bytes = await body.readAll();
      await call.paceDecoding(bytes.length);
      if (call.reason !== undefined) throw call.reason;
      const request = await admit(bytes, call);
      await call.items.takeTurn();
      return (await serve(request, call)) as object | undefined;
    },
  };
}
