/**
 * Decides what the certificate of a TLS connection proves. It never accepts what the runtime has refused.
 *
 * Bun and Node.js keep their verdict in the TLS session, and forget all sessions when the CAs are reloaded, so only the
 * dates need another check. Deno calls every resumed connection authorized, and ignores key usages and the dates of CAs,
 * so there the whole path is checked here. Dates are compared with the system's clock, as in the handshake.
 */
import type { TLSSocket } from "node:tls";
import { messageOf } from "../base/errors.ts";
import {
  ANY_USAGE,
  Certificate,
  CLIENT_AUTH,
  certificatesIn,
  loadCertificateLibrary,
  SERVER_AUTH,
} from "./certificate.ts";
import { IS_BUN, IS_DENO } from "./runtime.ts";

/** A connection without a certificate has no verdict. */
export type CertificateVerdict =
  | { readonly trusted: Certificate; readonly refusal?: undefined }
  | { readonly trusted?: undefined; readonly refusal: string };

const ISSUERS_MAX = 10;
/** Reading and verifying a certificate takes longer than a handshake, so this many are remembered. */
const ACCEPTED_MAX = 2_000;
const UNKNOWN_ISSUER = "UNABLE_TO_VERIFY_LEAF_SIGNATURE";
/** RSA and ECDSA with SHA-256, SHA-384 or SHA-512, and Ed25519. */
const STRONG_SIGNATURE =
  /^1\.(2\.840\.113549\.1\.1\.1[0-3]|2\.840\.10045\.4\.3\.[234]|3\.101\.112)$/;
const RSA_BITS_MIN = 2_048;

interface Path {
  readonly leaf: Certificate;
  /** They end with a configured CA. Empty if unknown: Node.js does not show the intermediate CAs that a client sent. */
  readonly issuers: readonly Certificate[];
}

/** Judges the clients of a port by the CAs that are configured at the time. */
export class ClientTrust {
  #authorities: readonly Certificate[] = [];
  /** By fingerprint, the most recently used last. */
  readonly #accepted = new Map<string, Path>();

  /** Replaces the CAs. */
  configure(pem: string | Buffer): void {
    const authorities = certificatesIn(pem);
    const removed = this.#authorities.filter((old) => !isAmong(old, authorities));
    this.#authorities = authorities;
    for (const [key, { issuers }] of this.#accepted) {
      if (issuers.some((issuer) => isAmong(issuer, removed))) this.#accepted.delete(key);
    }
  }

  /** The issuers of the certificate with which each client last connected. */
  get issuersInUse(): Certificate[] {
    const latest = new Map([...this.#accepted.values()].map((path) => [path.leaf.name, path]));
    const current = [...latest.values()].filter(({ leaf }) => leaf.isValidAt(Date.now()));
    const issuers = current.flatMap(({ issuers }) => issuers);
    return [...new Map(issuers.map((one) => [one.fingerprint, one])).values()];
  }

  /** Call it when the handshake has ended. */
  judge(socket: TLSSocket): CertificateVerdict | undefined {
    try {
      const shown = shownBy(socket, false);
      if (shown?.raw === undefined) return undefined;
      if (!socket.authorized) return { refusal: `${socket.authorizationError ?? UNKNOWN_ISSUER}` };
      const key = shown.fingerprint256;
      const path = this.#verify(socket, this.#accepted.get(key));
      if (typeof path === "string") return { refusal: path };
      // A malformed certificate must fail here, and not in a request.
      void path.leaf.fields;
      this.#accepted.delete(key);
      this.#accepted.set(key, path);
      const [oldest = key] = this.#accepted.keys();
      if (this.#accepted.size > ACCEPTED_MAX) this.#accepted.delete(oldest);
      return { trusted: path.leaf };
    } catch (error) {
      return { refusal: `it cannot be read (${messageOf(error)})` };
    }
  }

  /** @returns the path, or the reason for a refusal */
  #verify(socket: TLSSocket, known: Path | undefined): Path | string {
    const nowMs = Date.now();
    if (known && [known.leaf, ...known.issuers].every((one) => one.isValidAt(nowMs))) return known;
    const path = pathOf(socket, this.#authorities, nowMs);
    const isResumed = socket.isSessionReused();
    if (isResumed && nowMs < path.leaf.startMs) return "CERT_NOT_YET_VALID";
    const hasLostIssuer = known !== undefined && path.issuers.length === 0;
    if (isResumed && (hasLostIssuer || !path.leaf.isValidAt(nowMs))) return "CERT_HAS_EXPIRED";
    if (!IS_DENO) return path;
    const fault = faultOf(path, CLIENT_AUTH);
    if (fault !== undefined) return fault;
    return isResumed && needsHandshake(path) ? "it cannot be verified in a resumed session" : path;
  }
}

/**
 * Checks a server to which this process has connected. Such a connection never resumes a session.
 * @param ca PEM; undefined for the CAs of the system
 * @returns the code of the reason for a refusal
 */
export async function refusalOfServer(
  socket: TLSSocket,
  host: string,
  ca: string | Buffer | undefined,
): Promise<string | undefined> {
  if (!IS_DENO) return undefined;
  await loadCertificateLibrary();
  const path = pathOf(socket, certificatesIn(ca ?? ""), Date.now());
  // Deno checks neither the signature of an older certificate, nor that the server has its key.
  if (!path.leaf.fields.isVersion3) return "X509_VERSION_3_REQUIRED";
  if (!path.leaf.isValidFor(host)) return "ERR_TLS_CERT_ALTNAME_INVALID";
  return ca === undefined ? undefined : faultOf(path, SERVER_AUTH);
}

/** Results of {@link isServerOf}: signature checks take too long to repeat with every call. */
const SERVERS = new WeakMap<Certificate, readonly [readonly string[], boolean]>();

/** Whether a trusted certificate is a server's, and one of these CAs has signed it directly. */
export function isServerOf(certificate: Certificate, authorities: readonly string[]): boolean {
  const known = SERVERS.get(certificate);
  if (known?.[0] === authorities) return known[1];
  const isServer =
    (certificate.allows(SERVER_AUTH) || certificate.allows(ANY_USAGE)) &&
    authorities.some((pem) => certificate.isIssuedBy(new Certificate(pem)));
  SERVERS.set(certificate, [authorities, isServer]);
  return isServer;
}

/**
 * The issuers of a certificate, up to the last that is one of `authorities`. If a CA has been renewed with the same key,
 * the certificate that lasts longest counts.
 */
export function issuersOf(
  leaf: Certificate,
  intermediates: readonly Certificate[],
  authorities: readonly Certificate[],
): Certificate[] {
  const candidates = [...authorities.toSorted((a, b) => b.endMs - a.endMs), ...intermediates];
  const issuers: Certificate[] = [];
  for (let last = leaf; issuers.length < ISSUERS_MAX;) {
    const issuer = candidates.find((one) => !issuers.includes(one) && last.isIssuedBy(one));
    if (issuer === undefined) break;
    issuers.push(issuer);
    if (issuer.isIssuedBy(issuer)) break;
    last = issuer;
  }
  return issuers.slice(0, issuers.findLastIndex((one) => authorities.includes(one)) + 1);
}

interface Shown {
  readonly raw: Uint8Array;
  readonly fingerprint256: string;
  readonly issuerCertificate?: Shown | undefined;
}

function shownBy(socket: TLSSocket, hasIssuers: boolean): Shown | undefined {
  // On Node.js, `getPeerCertificate` crashes the process if a key is on a curve without a NIST name, such as Brainpool.
  if (!IS_BUN && !IS_DENO) return socket.getPeerX509Certificate();
  return socket.getPeerCertificate(hasIssuers);
}

/** The other side's certificate and its issuers, among those that are valid at the time. */
export function pathOf(
  socket: TLSSocket,
  authorities: readonly Certificate[],
  nowMs: number,
): Path {
  const shown = shownBy(socket, true);
  if (shown === undefined) throw new Error("The other side has sent no certificate");
  const sent = new Set<Shown>();
  let next = shown.issuerCertificate;
  for (; next?.raw && !sent.has(next) && sent.size < ISSUERS_MAX; next = next.issuerCertificate) {
    sent.add(next);
  }
  const leaf = new Certificate(shown.raw);
  const isValid = (one: Certificate) => one.isValidAt(nowMs);
  // A certificate that is itself configured needs no issuer.
  if (isValid(leaf) && leaf.isRoot && isAmong(leaf, authorities)) return { leaf, issuers: [leaf] };
  const intermediates = [...sent].map(({ raw }) => new Certificate(raw)).filter(isValid);
  return { leaf, issuers: issuersOf(leaf, intermediates, authorities.filter(isValid)) };
}

/** Checks that each certificate may be used as the path uses it. The codes are those of OpenSSL. */
function faultOf({ leaf, issuers }: Path, usage: string): string | undefined {
  if (issuers.length === 0) return UNKNOWN_ISSUER;
  if (![leaf, ...issuers].every((one) => one.allows(usage))) return "INVALID_PURPOSE";
  const fitting = ["digitalSignature", "keyAgreement", usage === SERVER_AUTH && "keyEncipherment"];
  if (leaf.fields.keyUsages?.some((one) => fitting.includes(one)) === false)
    return "INVALID_PURPOSE";
  for (const [below, issuer] of issuers.filter((one) => one !== leaf).entries()) {
    const { basicConstraints, keyUsages } = issuer.fields;
    // An old root has no extensions.
    const isAuthority =
      basicConstraints?.cA ?? (issuer === issuers.at(-1) && issuer.isIssuedBy(issuer));
    if (!isAuthority || keyUsages?.includes("keyCertSign") === false) return "INVALID_CA";
    if (below > (basicConstraints?.pathLenConstraint ?? below)) return "PATH_LENGTH_EXCEEDED";
  }
  return undefined;
}

/** Name constraints, other critical extensions, old formats and unusual algorithms are left to a full handshake. */
function needsHandshake({ leaf, issuers }: Path): boolean {
  if (!leaf.fields.isVersion3) return true;
  return [leaf, ...issuers].some(
    ({ fields, x509 }, at) =>
      fields.hasOtherConstraints ||
      (at < issuers.length && !STRONG_SIGNATURE.test(fields.signatureAlgorithm)) ||
      (x509.publicKey.asymmetricKeyDetails?.modulusLength ?? RSA_BITS_MIN) < RSA_BITS_MIN,
  );
}

function isAmong(certificate: Certificate, others: readonly Certificate[]): boolean {
  return others.some((other) => other.equals(certificate));
}
