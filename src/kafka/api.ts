import { KIB, MIB } from "../base/units.ts";
import type { KafkaCall } from "./call.ts";
import type { ApiSpec, Init } from "./wire/schema.ts";

/** The most that a caller may send before it has shown valid credentials or a grant. A large JWT fits. */
export const SMALL_REQUEST_BYTES = 64 * KIB;

/** The limit of requests that carry no records. */
const REQUEST_BYTES_DEFAULT = 2 * MIB;

interface ApiOptions {
  /** Default: {@link REQUEST_BYTES_DEFAULT}. */
  readonly bytesMax?: number;
  /**
   * The next request of this API may begin as soon as this one has called `onOrdered`, and both are completed if the
   * client disconnects. Other requests are served one at a time, as by Kafka.
   */
  readonly isPipelined?: true;
  /** ApiVersions lists the API from this version on, although the lower ones are not served. */
  readonly announcedFrom?: number;
}

/** How the server answers one of Kafka's APIs. Its access rule is `kafka/NAME` in `service/access/rules.ts`. */
export interface Api extends ApiOptions {
  readonly spec: ApiSpec;
  readonly bytesMax: number;
  serve(request: unknown, call: KafkaCall): Promise<object | undefined>;
}

/**
 * @param serve also gets the requests that the admission has denied, for which `KafkaCall.run` throws, because each API
 *   reports errors in its own form. It returns undefined if the request has no response. If it throws, the connection is
 *   closed, which clients treat as a transient error
 */
export function api<Request, Response>(
  spec: ApiSpec<Request, Response>,
  serve: (request: Request, call: KafkaCall) => Promise<NoInfer<Init<Response>> | undefined>,
  options: ApiOptions = {},
): Api {
  return { bytesMax: REQUEST_BYTES_DEFAULT, ...options, spec, serve: serve as Api["serve"] };
}
