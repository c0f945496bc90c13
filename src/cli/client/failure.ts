import { Code, ConnectError } from "@connectrpc/connect";
import { codeFromString } from "@connectrpc/connect/protocol-connect";
import { CONNECTION_LIMIT_TEXT } from "../../base/connection-limit.ts";
import { messageOf, platformCode } from "../../base/errors.ts";
import { REASONS, type Reason } from "../../base/reasons.ts";
import { SEVERAL_CLUSTERS } from "../../client-core/cluster-choice.ts";
import type { Failure } from "../../client-core/failure.ts";
import { isOutcomeOpen, SERVER_IS_OLDER } from "../../client-core/servers.ts";
import { ErrorInfoSchema } from "../../gen/google/rpc/error_details_pb.ts";
import { LogError } from "../../sdk/log-error.ts";

/** The message of a connection that ended without a word. */
export const CONNECTION_LOST = "connection lost";

/** Codes of calls that have ended without a response. */
const CONNECTION_CODES: readonly Code[] = [
  Code.Unavailable,
  Code.Aborted,
  Code.Canceled,
  Code.Unknown,
  Code.Internal,
  Code.DeadlineExceeded,
];

export function failureOf(thrown: unknown): Failure {
  const error = ConnectError.from(thrown);
  const { code, cause } = error;
  const message = error.rawMessage || Code[code];
  const info = error.findDetails(ErrorInfoSchema).find(({ domain }) => domain === "proglog");
  if (info === undefined) {
    // No proglog server has answered.
    const { isRetryable = CONNECTION_CODES.includes(code), mayBeDone = true } =
      cause instanceof LogError ? cause : {};
    return { code, reason: undefined, metadata: {}, message, isRetryable, mayBeDone };
  }
  // A newer server may have reasons that are unknown here.
  const reason = info.reason in REASONS ? (info.reason as Reason) : undefined;
  return {
    code,
    reason,
    metadata: info.metadata,
    message,
    isRetryable: reason !== undefined && REASONS[reason].retry !== "no",
    mayBeDone: isOutcomeOpen(info.reason, info.metadata),
  };
}

/** An error of the library as generated clients throw it. Commands add the address and the advice themselves. */
export function toConnectError(error: LogError): ConnectError {
  const { reason, metadata } = error;
  const code = codeFromString(error.code) ?? Code.Unknown;
  if (reason !== undefined) {
    const info = { desc: ErrorInfoSchema, value: { reason, domain: "proglog", metadata } };
    const message = error.message.replace(`${SERVER_IS_OLDER} `, "");
    return new ConnectError(message, code, undefined, [info], error);
  }
  const message = error.message.replace(/^Cannot call(?: \S+)?: /, "");
  if (!message.startsWith(SEVERAL_CLUSTERS))
    return new ConnectError(message, code, undefined, [], error);
  // No retry helps until somebody has stopped one of the clusters.
  const cause = new LogError(message, { code: "failed_precondition" });
  return new ConnectError(message, Code.FailedPrecondition, undefined, [], cause);
}

/** Names the cause of a connection that could not be made or was lost. @param mayBeDone a server may have seen the call */
export function connectionError(cause: unknown, mayBeDone: boolean): LogError {
  // No header can hold one of the values, such as the token.
  if (cause instanceof TypeError)
    return new LogError(cause.message, { code: "invalid_argument", cause });
  const refusal = messageIn(cause, TLS_REFUSALS);
  if (refusal !== undefined) return new LogError(refusal, { code: "unauthenticated", cause });
  const message = messageIn(cause, CONNECTION_FAULTS) ?? messageOf(cause);
  return new LogError(message, { code: "unavailable", isRetryable: true, mayBeDone, cause });
}

/** The error for a response of another program. A proxy may have passed the call on. */
export function strangerError(status: number): LogError {
  const isBusy = status >= 500 || status === 429;
  const message = isBusy
    ? `HTTP ${status}`
    : "the program at this address is not a proglog server, or is a proxy that does not forward its calls";
  return new LogError(message, { code: "unavailable", isRetryable: true, mayBeDone: true });
}

/** Errors of the runtimes, by their codes, or by their messages where they have none. */
interface KnownErrors {
  readonly codes: Readonly<Record<string, string>>;
  readonly messages: readonly (readonly [RegExp, string])[];
}

function messageIn(cause: unknown, { codes, messages }: KnownErrors): string | undefined {
  const text = messageOf(cause);
  return codes[platformCode(cause) ?? ""] ?? messages.find(([pattern]) => pattern.test(text))?.[1];
}

const UNTRUSTED = "the server's certificate is not trusted; pass its CA certificate with --tls-ca";

/** One side does not trust the other's certificate. */
const TLS_REFUSALS: KnownErrors = {
  codes: {
    DEPTH_ZERO_SELF_SIGNED_CERT: UNTRUSTED,
    SELF_SIGNED_CERT_IN_CHAIN: UNTRUSTED,
    UNABLE_TO_VERIFY_LEAF_SIGNATURE: UNTRUSTED,
    UNABLE_TO_GET_ISSUER_CERT: UNTRUSTED,
    UNABLE_TO_GET_ISSUER_CERT_LOCALLY: UNTRUSTED,
    CERT_SIGNATURE_FAILURE: UNTRUSTED,
    CERT_UNTRUSTED: UNTRUSTED,
    CERT_HAS_EXPIRED:
      "the server's certificate or its CA has expired; check the dates of the server's --tls-cert and of --tls-ca",
    CERT_NOT_YET_VALID: "the server's certificate is not valid yet",
    ERR_TLS_CERT_ALTNAME_INVALID:
      "the server's certificate is not valid for this host name; use one of its names in --server",
  },
  // Alerts that the other side sends before it closes. Runtimes have no code of their own for these.
  messages: [
    [
      /alert:?[ _](?:handshake[ _]?failure|certificate[ _]?required)/i,
      "the server requires a client certificate; pass one with --client-cert and --client-key",
    ],
    [
      /alert:?[ _](?:unknown[ _]?ca|bad[ _]?certificate|certificate[ _]?(?:unknown|expired|revoked)|access[ _]?denied)/i,
      "the server rejected the client certificate; check --client-cert and --client-key",
    ],
  ],
};

const NO_TLS =
  "the server does not use TLS on this port; to connect in plain text, write its address as http://HOST:PORT";

const CONNECTION_FAULTS: KnownErrors = {
  codes: {
    ECONNREFUSED: "connection refused",
    ECONNRESET: CONNECTION_LOST,
    EPIPE: CONNECTION_LOST,
    ENOTFOUND: "no such host",
    EAI_AGAIN: "the host name cannot be resolved at the moment",
    ETIMEDOUT: "connection timed out",
    EHOSTUNREACH: "host unreachable",
    ERR_SSL_WRONG_VERSION_NUMBER: NO_TLS,
    ERR_SSL_PACKET_LENGTH_TOO_LONG: NO_TLS,
    ERR_SSL_HTTP_REQUEST: NO_TLS,
    EPROTO: NO_TLS,
  },
  messages: [
    [
      /does not support HTTP\/2|no[ _]?application[ _]?protocol/i,
      "the program at this address does not support HTTP/2, so it is not a proglog server",
    ],
    [
      new RegExp(CONNECTION_LIMIT_TEXT),
      `${CONNECTION_LIMIT_TEXT}; retry later, or raise --connections-max on the server`,
    ],
    [
      /^the connection was lost|^it (?:reset the stream|closed the connection \(HTTP\/2 error \d+\))/,
      CONNECTION_LOST,
    ],
  ],
};
