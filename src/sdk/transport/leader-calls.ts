import { FORWARDED_TO_HEADER, SERVER_ID_HEADER } from "../../base/routing-headers.ts";
import { Leaders, needsLeader } from "../../client-core/leaders.ts";
import { contentsOf, FieldCursor, numberIn } from "../../client-core/wire.ts";
import { COMMIT_REQUEST_SETTLEMENT_TAG, PRODUCE_REQUEST_TOPIC_TAG } from "../../gen/fields.ts";
import { LogError } from "../log-error.ts";
import type { ConnectOptions } from "../types.ts";
import { ENVELOPE_HEAD_BYTES } from "./envelopes.ts";
import { FetchCalls, type Platform } from "./fetch-calls.ts";

const HEALTH_CHECK = "/grpc.health.v1.Health/Check";
/** A HealthCheckResponse with the status SERVING has two bytes: this tag, and 1. */
const STATUS_TAG = 0x08;
const SERVING = 1;
const SERVING_BYTES = "2";

const decoder = new TextDecoder();

/** Sends the calls that only a leader serves straight to it, by the rule of `client-core/leaders.ts`. */
export class LeaderCalls extends FetchCalls {
  readonly #leaders: Leaders;

  /** @param isReachable a check before each probe */
  constructor(
    urls: readonly string[],
    { direct, token }: ConnectOptions,
    isReachable: ((url: string, signal: AbortSignal) => Promise<boolean>) | undefined,
    ...platform: Platform
  ) {
    super(urls, token, ...platform);
    // With TLS, the runtime may hold a client certificate, and its public roots vouch for any host. A path means a proxy.
    const isOpen = token === undefined && urls.every((url) => /^http:\/\/[^/]+$/.test(url));
    this.#leaders = new Leaders({
      urls,
      clock: this.clock,
      random: this.random,
      failureOf: this.failureOf,
      trusts: typeof direct === "function" ? (url) => direct(url) === true : () => isOpen,
      identify: async (url, signal) =>
        (await isReachable?.(url, signal)) === false ? undefined : this.#identify(url, signal),
      silenceOf: (url) =>
        new LogError(`Cannot call ${url}: the server stopped responding`, {
          code: "unavailable",
          isRetryable: true,
          mayBeDone: true,
        }),
    });
  }

  protected override post(
    server: string,
    method: string,
    format: string,
    body: Uint8Array,
    signal: AbortSignal,
    timeoutMs?: number,
  ): Promise<Response> {
    // The partition of its settlement coordinates a transaction. Without one, the server chooses.
    const isCommit = method === "TransactionService/Commit";
    const routed = isCommit ? contentsOf(body, COMMIT_REQUEST_SETTLEMENT_TAG)[0] : body;
    if (!needsLeader(method) || routed === undefined)
      return super.post(server, method, format, body, signal, timeoutMs);
    const isStream = format !== "proto";
    // Every append of this client has a producer, so every call may be repeated.
    return this.#leaders.call(partitionOf(routed, isStream), method, true, async (attempt) => {
      const { leader, silence } = attempt;
      const url = leader?.url ?? server;
      const ending = silence === undefined ? signal : AbortSignal.any([signal, silence]);
      const fields = leader && { [SERVER_ID_HEADER]: leader.id };
      const answer = await super.post(url, method, format, body, ending, timeoutMs, fields);
      // The leader may fall silent after the first message of a stream.
      const whole = leader && isStream ? new Response(await answer.arrayBuffer()) : answer;
      attempt.answered(url, answer.headers.get(FORWARDED_TO_HEADER));
      return whole;
    });
  }

  async #identify(url: string, signal: AbortSignal): Promise<string | undefined> {
    const answer = await this.send(url + HEALTH_CHECK, {
      method: "POST",
      headers: { "content-type": "application/proto" },
      body: new Uint8Array(),
      redirect: "error",
      signal,
    });
    // Another program may send a body without an end. The signal discards it.
    if (!answer.ok || answer.headers.get("content-length") !== SERVING_BYTES) return undefined;
    const status = numberIn(new Uint8Array(await answer.arrayBuffer()), STATUS_TAG);
    return status === SERVING ? (answer.headers.get(SERVER_ID_HEADER) ?? undefined) : undefined;
  }
}

/** Every request for a leader names its topic in the same field. That of a stream begins with a ProduceRequest. */
function partitionOf(body: Uint8Array, isStream: boolean): string {
  const field = new FieldCursor();
  field.reset(body, isStream ? ENVELOPE_HEAD_BYTES : 0);
  if (isStream && field.next()) field.reset(body, field.start, field.end);
  while (field.next()) {
    if (field.tag === PRODUCE_REQUEST_TOPIC_TAG)
      return decoder.decode(body.subarray(field.start, field.end));
  }
  return "";
}
