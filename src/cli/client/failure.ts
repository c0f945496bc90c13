import { Code, ConnectError } from "@connectrpc/connect";
import { REASONS, type Reason } from "../../base/reasons.ts";
import type { Failure } from "../../client-core/failure.ts";
import { isOutcomeOpen, isVersionRefused, SERVER_IS_OLDER } from "../../client-core/servers.ts";
import { ErrorInfoSchema } from "../../gen/google/rpc/error_details_pb.ts";

/** The message of a connection that ended without a word. */
export const CONNECTION_LOST = "connection lost";

/** Causes of causes that are looked at. */
const CAUSE_DEPTH_MAX = 5;

/** Codes that the transport gives to a connection that could not be made or was lost. */
const CONNECTION_CODES: readonly Code[] = [
  Code.Unavailable,
  Code.Aborted,
  Code.Canceled,
  Code.Unknown,
  Code.Internal,
  Code.DeadlineExceeded,
];

/** The cause of an {@link unsentError}. */
const UNSENT = new Error("the call was not sent");

/** The error of a call that no server has processed, and that another server may accept. */
export function unsentError(message: string, code = Code.Unavailable): ConnectError {
  return new ConnectError(message, code, undefined, undefined, UNSENT);
}

const SERVER_TOO_OLD: Failure = {
  code: Code.FailedPrecondition,
  reason: "SERVER_TOO_OLD",
  metadata: { outcome: "none" },
  message: SERVER_IS_OLDER,
  isRetryable: false,
  isUnsent: false,
  mayBeDone: false,
};

export function failureOf(thrown: unknown): Failure {
  const error = ConnectError.from(thrown);
  const info = error.findDetails(ErrorInfoSchema).find(({ domain }) => domain === "proglog");
  if (info === undefined) return transportFailure(error);
  if (isVersionRefused(info.reason, info.metadata)) return SERVER_TOO_OLD;
  // A newer server may have reasons that are unknown here.
  const reason = info.reason in REASONS ? (info.reason as Reason) : undefined;
  return {
    code: error.code,
    reason,
    metadata: info.metadata,
    message: reason === undefined ? describeTransportError(error) : error.rawMessage,
    isRetryable: reason !== undefined && REASONS[reason].retry !== "no",
    isUnsent: false,
    mayBeDone: isOutcomeOpen(info.reason, info.metadata),
  };
}

/** No proglog server has answered. */
function transportFailure(error: ConnectError): Failure {
  const nothing = { reason: undefined, metadata: {} } as const;
  const refusal = messageIn(error, TLS_REFUSALS);
  if (refusal !== undefined) {
    const unsent = { isRetryable: false, isUnsent: true, mayBeDone: false };
    return { ...nothing, ...unsent, code: Code.Unauthenticated, message: refusal };
  }
  const stranger = messageIn(error, STRANGERS);
  // Where no connection was made nothing was sent; else a proxy may have passed the call on.
  const isUndialed = error.cause === UNSENT || DIAL_CODES.includes(platformCodeIn(error) ?? "");
  const isUnsent = stranger === undefined ? isUndialed : stranger === NO_TLS;
  const isClosed = CLOSED_CODES.includes(platformCodeIn(error) ?? "");
  return {
    ...nothing,
    code: stranger === undefined && !isClosed ? error.code : Code.Unavailable,
    message: stranger ?? describeTransportError(error),
    isRetryable: stranger !== undefined || CONNECTION_CODES.includes(error.code),
    isUnsent,
    mayBeDone: !isUnsent,
  };
}

/** The error, its cause, the cause of that. */
function causesOf(error: ConnectError) {
  const causes: { readonly code?: unknown; readonly message?: unknown }[] = [];
  let cause: unknown = error;
  while (cause !== undefined && cause !== null && causes.length <= CAUSE_DEPTH_MAX) {
    causes.push(cause);
    cause = (cause as { readonly cause?: unknown }).cause;
  }
  return causes;
}

/** The text for the first known error among the causes. */
function messageIn(error: ConnectError, known: KnownErrors): string | undefined {
  for (const { code, message } of causesOf(error)) {
    const byCode = typeof code === "string" ? known.codes[code] : undefined;
    const byMessage = known.messages.find(([pattern]) => pattern.test(`${message ?? ""}`))?.[1];
    if (byCode !== undefined || byMessage !== undefined) return byCode ?? byMessage;
  }
  return undefined;
}

/** Errors of the runtimes, by their codes, or by their messages where they have none. */
interface KnownErrors {
  readonly codes: Readonly<Record<string, string>>;
  readonly messages: readonly (readonly [RegExp, string])[];
}

/** The code of the platform tells more than that of the call: `ECONNREFUSED`, not that a stream was closed. */
function platformCodeIn(error: ConnectError): string | undefined {
  const codes = causesOf(error).map(({ code }) => `${code}`);
  return codes.find((code) => code in PLATFORM_MESSAGES);
}

function describeTransportError(error: ConnectError): string {
  const code = platformCodeIn(error);
  if (code !== undefined) return PLATFORM_MESSAGES[code] ?? error.rawMessage;
  const isClosed =
    error.code === Code.Canceled && error.rawMessage.startsWith("http/2 stream closed");
  if (isClosed) return CONNECTION_LOST;
  return error.rawMessage === "" ? Code[error.code] : error.rawMessage;
}

/** No connection was made. */
const DIAL_CODES: readonly string[] = ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "EHOSTUNREACH"];

/** The server has closed the connection. The library reports these as internal errors. */
const CLOSED_CODES: readonly string[] = ["EPIPE", "ERR_HTTP2_GOAWAY_SESSION"];

const PLATFORM_MESSAGES: Readonly<Record<string, string>> = {
  ECONNREFUSED: "connection refused",
  ECONNRESET: CONNECTION_LOST,
  EPIPE: CONNECTION_LOST,
  ERR_HTTP2_GOAWAY_SESSION: "the server closed the connection",
  ENOTFOUND: "no such host",
  EAI_AGAIN: "the host name cannot be resolved at the moment",
  ETIMEDOUT: "connection timed out",
  EHOSTUNREACH: "host unreachable",
};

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
const NO_HTTP2 =
  "the program at this address does not support HTTP/2, so it is not a proglog server";

/** Something else than a proglog server answers, or it expects to be called in another way. */
const STRANGERS: KnownErrors = {
  codes: {
    ERR_SSL_WRONG_VERSION_NUMBER: NO_TLS,
    ERR_SSL_PACKET_LENGTH_TOO_LONG: NO_TLS,
    ERR_SSL_HTTP_REQUEST: NO_TLS,
    EPROTO: NO_TLS,
  },
  messages: [
    [/^(?:Protocol error|h2 is not supported)$/, NO_HTTP2],
    [
      /^(?:\[\w+\] )?HTTP 4\d\d$/,
      "the program at this address is not a proglog server, or is a proxy that does not forward gRPC",
    ],
  ],
};
