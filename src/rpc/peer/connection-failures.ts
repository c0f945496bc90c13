import { platformCode } from "../../base/errors.ts";
import { ConnectionError } from "../../http/http2/frames.ts";
import { IS_DENO } from "../../platform/runtime.ts";

const SAME_TLS = "Set --tls-cert and --tls-key on all servers, or on none";

/** What the codes of failed connections mean, and which setting corrects them. The first match applies. */
const EXPLANATIONS: readonly (readonly [code: RegExp, explanation: string])[] = [
  [
    /^ECONNREFUSED$/,
    "Nothing listens there. If that server is running, compare its --listen with this address in --join or --advertise",
  ],
  [
    /^(ENOTFOUND|EAI_\w+)$/,
    "The host name cannot be resolved. Check it in --join or in that server's --advertise",
  ],
  [
    /^(ETIMEDOUT|EHOSTUNREACH|ENETUNREACH)$/,
    "If that server is running and this persists, check the network, and this address in --join or --advertise",
  ],
  [
    /^ERR_TLS_CERT_ALTNAME_INVALID$/,
    "Its certificate is for another host. Add this host to its --tls-cert, or correct the address in --join or --advertise",
  ],
  [
    /^CERT_(HAS_EXPIRED|NOT_YET_VALID)$/,
    "Its certificate or the CA's is not valid at this time. Check the clocks, and renew its --tls-cert or the CA",
  ],
  [/^X509_VERSION_3_REQUIRED$/, "Issue its --tls-cert with a subjectAltName"],
  [/^INVALID_PURPOSE$/, "Issue its --tls-cert with extendedKeyUsage serverAuth,clientAuth"],
  [
    /^UNABLE_TO_GET_ISSUER_CERT$/,
    "This server has the intermediate CA of its certificate, but not the root. Add the root CA to --cluster-ca or --tls-client-ca",
  ],
  [
    /^UNABLE_TO_(VERIFY|GET_ISSUER)|SELF_SIGNED|^CERT_(SIGNATURE_FAILURE|UNTRUSTED)$/,
    "Its certificate is not from a CA that this server trusts. Check its --tls-cert, and set --cluster-ca to the servers' CA. " +
      "If that CA also signs other certificates, use --tls-client-ca with --cluster-secret-file instead" +
      (IS_DENO
        ? ". Deno reports an expired certificate in the same way: in that case, renew its --tls-cert"
        : ""),
  ],
  [
    /^ERR_SSL_.*ALERT/,
    "It rejected the TLS handshake. Compare this server's --tls-cert with its --cluster-ca or --tls-client-ca",
  ],
  [
    /^(EPROTO|ERR_SSL_(WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG))$/,
    `It does not use TLS. ${SAME_TLS}`,
  ],
];

/** A server that is stopping closes a new connection just as one with other TLS settings does. */
const CLOSED =
  "If this persists, check that all servers or none have --tls-cert, with the same --cluster-ca or --tls-client-ca";

/**
 * Says why the connection to another server failed, and which setting may be wrong.
 * @param wasConnected the connection had worked, so the settings are not the cause
 */
export function describeConnectionFailure(cause: unknown, wasConnected: boolean): string {
  const code = platformCode(cause);
  const what =
    code ?? (cause instanceof ConnectionError ? cause.message : "the connection was lost");
  if (wasConnected) return what;
  const isClosed = cause instanceof ConnectionError || code === "ECONNRESET" || code === "EPIPE";
  const explanation = isClosed
    ? CLOSED
    : EXPLANATIONS.find(([pattern]) => pattern.test(code ?? ""))?.[1];
  return explanation === undefined ? what : `${what}. ${explanation}`;
}
