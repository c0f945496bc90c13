import { createHmac, randomBytes, timingSafeEqual, X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { parseHostPort } from "../base/text.ts";
import type { ClientConnection } from "./access-control.ts";

/** How the servers of a cluster authenticate each other. */
export interface ClusterProofs {
  /** The first one is used, all are accepted: so a secret can be replaced server by server. */
  readonly secrets: readonly string[];
  /** CAs of the servers' certificates, PEM. */
  readonly authorities: readonly string[];
  /** Servers without proof are accepted too, while a running cluster is being configured. */
  readonly isOptional: boolean;
}

export const NO_PROOFS: ClusterProofs = { secrets: [], authorities: [], isOptional: false };

export const NONCE_BYTES = 32;

export function newNonce(): Uint8Array {
  return randomBytes(NONCE_BYTES);
}

/** Part of each proof, so that no side can send back the proof that it has received. */
const SIDES = {
  caller: "proglog: the server that calls",
  called: "proglog: the server that is called",
} as const;

/**
 * Proves that one side of a connection knows the secret.
 * @param asked the nonce of the side that verifies
 * @param own the nonce of the side that proves itself
 */
export function proofOf(
  secret: string,
  side: keyof typeof SIDES,
  asked: Uint8Array,
  own: Uint8Array,
): Uint8Array {
  return createHmac("sha256", secret).update(SIDES[side]).update(asked).update(own).digest();
}

/** Whether `proof` is one of any of the secrets, for the same arguments as {@link proofOf} has. */
export function isProof(
  proof: Uint8Array,
  secrets: readonly string[],
  ...[side, asked, own]: [keyof typeof SIDES, Uint8Array, Uint8Array]
): boolean {
  return secrets.some((secret) => {
    const known = proofOf(secret, side, asked, own);
    return known.length === proof.length && timingSafeEqual(known, proof);
  });
}

/** Extended key usages of servers: server authentication, or any. */
const SERVER_USAGES = ["1.3.6.1.5.5.7.3.1", "2.5.29.37.0"];

/** Whether the client has shown a certificate of a server that one of the authorities has signed. */
export function isSigned(connection: ClientConnection, authorities: readonly string[]): boolean {
  if (authorities.length === 0 || connection.authorized !== true) return false;
  const known = CHECKED.get(connection);
  if (known?.authorities === authorities) return known.isSigned;
  const certificate = certificateOf(connection);
  const isSigned =
    certificate !== undefined &&
    // One without usages may be used for everything.
    (certificate.keyUsage ?? SERVER_USAGES).some((usage) => SERVER_USAGES.includes(usage)) &&
    authorities.some((pem) => {
      const authority = new X509Certificate(pem);
      return certificate.checkIssued(authority) && certificate.verify(authority.publicKey);
    });
  CHECKED.set(connection, { authorities, isSigned });
  return isSigned;
}

/** Results of signature checks, which take too long to repeat with every call. */
const CHECKED = new WeakMap<
  ClientConnection,
  { readonly authorities: readonly string[]; readonly isSigned: boolean }
>();

/** Whether the client's certificate is one for the server at `address`, `host:port`. */
export function isFor(connection: ClientConnection, address: string): boolean {
  const host = parseHostPort(address)?.host;
  const certificate = certificateOf(connection);
  return host !== undefined && certificate !== undefined && isValidFor(certificate, host);
}

/** Whether a certificate includes a host name or an IP address. */
export function isValidFor(certificate: X509Certificate, host: string): boolean {
  // Certificates contain neither the final dot of a name nor the zone of an IPv6 address.
  const name = host.replace(isIP(host) === 0 ? /\.$/ : /%.*/, "");
  try {
    return (certificate.checkHost(name) ?? certificate.checkIP(name)) !== undefined;
  } catch {
    // `checkIP` throws for anything but an IP address, and `checkHost` for a malformed name.
    return false;
  }
}

const CERTIFICATES = new WeakMap<ClientConnection, X509Certificate>();

function certificateOf(connection: ClientConnection): X509Certificate | undefined {
  const known = CERTIFICATES.get(connection);
  if (known !== undefined) return known;
  const raw = connection.getPeerCertificate?.()?.raw;
  if (raw === undefined) return undefined;
  const certificate = new X509Certificate(raw);
  CERTIFICATES.set(connection, certificate);
  return certificate;
}
