/** Finds TLS settings with which a server starts, but clients or other servers cannot connect. */
import { getCACertificates } from "node:tls";
import { EXPIRES_SOON_MS } from "../cluster/status/problems.ts";
import type { TlsMaterial } from "../http/port.ts";
import {
  type Certificate,
  CLIENT_AUTH,
  certificatesIn,
  isCommonKey,
  SERVER_AUTH,
} from "../platform/certificate.ts";
import { IS_BUN, IS_DENO } from "../platform/runtime.ts";
import { printSubject } from "./expiries.ts";
import { SettingError } from "./load-settings.ts";
import type { Settings } from "./settings.ts";
import type { TlsFiles } from "./tls-files.ts";

const COMMON_KEYS = "use RSA, Ed25519, P-256, P-384 or P-521";

/**
 * For `--check-config`. A server only warns of this, because it reloads a corrected file.
 * @throws {SettingError} if the server depends on certificates of others, and its CAs can verify none
 */
export function checkAuthorities(settings: Settings, tls: TlsFiles | undefined): void {
  if (tls?.clientCa === undefined) return;
  // With `--join` alone, it may be the only member of its cluster.
  const needsPeers = settings["bootstrap-expect"] > 1;
  if (!needsPeers && tls.isClientOptional === true) return;
  const authorities = certificatesIn(tls.clientCa);
  if (anchoredAmong(authorities).length === 0)
    throw new SettingError(describeUnanchored(caFlagsOf(settings), authorities));
}

/**
 * These are not errors, because a proxy may present another certificate, and other servers may trust other CAs.
 * @param nowMs milliseconds since 1970
 */
export function warnOfTls(settings: Settings, tls: TlsFiles | undefined, nowMs: number): string[] {
  if (tls === undefined) {
    return settings["cluster-ca"] === ""
      ? []
      : ["--cluster-ca cannot authenticate servers without TLS: set --tls-cert and --tls-key too"];
  }
  const isClustered = settings.join.length > 0;
  const chain = certificatesIn(tls.cert);
  const warnings = [
    ...warnOfDates(settings, tls, nowMs),
    ...warnOfUsage(tls, isClustered),
    ...warnOfAnchors(tls),
    ...warnOfHosts(settings, chain),
    ...warnOfPreflights(settings),
    ...(isClustered ? warnOfIssuer(settings, chain, tls) : []),
  ];
  return [...new Set(warnings)];
}

/** The CAs that lead to a root among them. Only Deno also ends a path at an intermediate CA. */
function anchoredAmong(authorities: readonly Certificate[]): Certificate[] {
  const usable = authorities.filter(({ publicKey }) => publicKey !== undefined);
  const anchored = new Set(usable.filter(({ isRoot }) => isRoot || IS_DENO));
  for (const issuer of anchored) {
    for (const one of usable) if (!anchored.has(one) && one.isIssuedBy(issuer)) anchored.add(one);
  }
  return [...anchored];
}

function describeUnanchored(flag: string, authorities: readonly Certificate[]): string {
  const unsupported = authorities.find(({ publicKey }) => publicKey === undefined);
  const [name] = (unsupported ? [unsupported] : authorities).map(printSubject);
  return unsupported
    ? `The CA ${name} of ${flag} has a type of key that this runtime does not support, so its certificates will be rejected: ${COMMON_KEYS}`
    : `${flag} lacks the root CA of ${name}, so its certificates will be rejected: add the root and any CA between them to that file`;
}

/** Finds a file in which no CA is usable. A bundle may keep unused ones beside the others. */
function warnOfAnchors({ cert, authorityFiles = [] }: TlsFiles): string[] {
  const files = authorityFiles.map((file) => certificatesIn(file.join("")));
  const anchored = anchoredAmong([...files.flat(), ...linksIn(certificatesIn(cert))]);
  return ["--tls-client-ca", "--cluster-ca"].flatMap((flag, at) => {
    const file = files[at] ?? [];
    const isUsable = file.length === 0 || file.some((one) => anchored.includes(one));
    return isUsable ? [] : describeUnanchored(flag, file);
  });
}

/** The intermediate CAs of a chain. Sending a root does not make it trusted. */
function linksIn(chain: readonly Certificate[]): Certificate[] {
  return IS_DENO ? [] : chain.slice(1).filter(({ isRoot }) => !isRoot);
}

function warnOfHosts(settings: Settings, [certificate]: readonly Certificate[]): string[] {
  if (certificate === undefined) return [];
  const advertised = {
    "--advertise": settings.advertise ?? (settings.join.length > 0 ? settings.listen : undefined),
    "--external-advertise": settings["external-advertise"],
    "--kafka-advertise": settings["kafka-advertise"],
  };
  return Object.entries(advertised).flatMap(([flag, address]) => {
    if (address === undefined || certificate.isValidFor(address.host)) return [];
    const names = certificate.x509.subjectAltName ?? "it has no subjectAltName";
    return `The certificate of --tls-cert is not valid for the advertised host ${address.host} (${names}): correct ${flag}, or use a certificate for that host`;
  });
}

/** The Fetch standard sends preflights without credentials, and Firefox counts a client certificate among them. */
function warnOfPreflights(settings: Settings): string[] {
  const isRequired = settings["tls-client-ca"] !== "" && settings["tls-client-auth"] === "require";
  if (!isRequired || settings["cors-origins"].length === 0) return [];
  return [
    "Pages of --cors-origins cannot call this server in Firefox, which sends its preflights without a client certificate: set --tls-client-auth request, and grant access to the names of the certificates",
  ];
}

function warnOfIssuer(
  settings: Settings,
  chain: readonly Certificate[],
  { clientCa }: TlsMaterial,
): string[] {
  const authorities = certificatesIn(clientCa ?? defaultAuthorities().join("\n"));
  const isTrusted = (certificate: Certificate) =>
    authorities.some((authority) => certificate.isIssuedBy(authority));
  const problem = (ca: string) =>
    `The certificate of --tls-cert is not signed by ${ca}, so other servers with these settings will reject it`;
  if (!chain.some(isTrusted)) {
    return clientCa === undefined
      ? [
          `${problem("a public CA")}: set --cluster-ca to the servers' CA. If that CA also signs other certificates, use --tls-client-ca with --cluster-secret-file instead`,
        ]
      : [`${problem(`the CA of ${caFlagsOf(settings)}`)}: use the same CA for all servers`];
  }
  if (clientCa === undefined) return [];
  const anchored = anchoredAmong([...authorities, ...linksIn(chain)]);
  const issuers = authorities.filter((one) => chain.some((below) => below.isIssuedBy(one)));
  if (!issuers.some((one) => anchored.includes(one)))
    return [describeUnanchored(caFlagsOf(settings), issuers)];
  // `isServerOf` does not follow a chain when it authenticates a server.
  const needsIssuer = settings["cluster-ca"] !== "" && settings["cluster-secret-file"] === "";
  return needsIssuer && !chain.slice(0, 1).some(isTrusted)
    ? [`${problem("the CA of --cluster-ca itself")}: add the intermediate CA to that file`]
    : [];
}

/** Bun also trusts the system's store, but does not list it among its defaults. */
function defaultAuthorities(): string[] {
  return [...getCACertificates(), ...(IS_BUN ? getCACertificates("system") : [])];
}

type CaSettings = Pick<Settings, "tls-client-ca" | "cluster-ca">;

/** The flags whose files make up {@link TlsMaterial.clientCa}. */
function caFlagsOf(settings: CaSettings): string {
  return (["tls-client-ca", "cluster-ca"] as const)
    .filter((name) => settings[name] !== "")
    .map((name) => `--${name}`)
    .join(" or ");
}

/**
 * Warnings about certificates that have expired or are not valid yet. The server starts all the same, but TLS
 * connections fail, and clients mostly report no more than that.
 *
 * @param nowMs milliseconds since 1970
 */
export function warnOfDates(
  settings: CaSettings,
  { cert, clientCa = "" }: TlsMaterial,
  nowMs: number,
): string[] {
  const chain = certificatesIn(cert).flatMap((certificate, at) => {
    const fault = dateFault(certificate, nowMs);
    const name = `${at === 0 ? "The certificate" : `Certificate ${at + 1}`} of --tls-cert`;
    if (fault !== undefined) return [`${name} ${fault}: clients will reject it`];
    const { endMs } = certificate;
    return endMs - nowMs > EXPIRES_SOON_MS
      ? []
      : [`${name} expires at ${printDay(endMs)}: replace it`];
  });
  // A bundle may keep old ones beside those in use.
  const faults = certificatesIn(clientCa).map((certificate) => dateFault(certificate, nowMs));
  if (faults[0] === undefined || faults.includes(undefined)) return chain;
  return [
    ...chain,
    `The CA of ${caFlagsOf(settings)} ${faults[0]}: all certificates that it has signed will be rejected`,
  ];
}

/**
 * Warnings about a certificate that is not meant for what the server does with it.
 * @param isClustered it is shown to other servers too
 */
export function warnOfUsage({ cert, clientCa }: TlsMaterial, isClustered: boolean): string[] {
  const [certificate] = certificatesIn(cert);
  if (certificate === undefined) return [];
  const warnings: string[] = [];
  const { publicKey } = certificate;
  if (publicKey !== undefined && !isCommonKey(publicKey)) {
    warnings.push(
      `The certificate of --tls-cert has a type of key that many clients do not support: ${COMMON_KEYS}`,
    );
  }
  if (!certificate.allows(SERVER_AUTH)) {
    warnings.push(
      "The certificate of --tls-cert is not valid for server authentication (no serverAuth): clients will reject it",
    );
  }
  if (isClustered && clientCa !== undefined && !certificate.allows(CLIENT_AUTH)) {
    warnings.push(
      "The certificate of --tls-cert is not valid for client authentication (no clientAuth), but this server presents it to its peers: " +
        "they will reject its connections and consider it down. Issue a certificate with extendedKeyUsage serverAuth,clientAuth",
    );
  }
  return warnings;
}

function dateFault({ startMs, endMs }: Certificate, nowMs: number): string | undefined {
  if (nowMs > endMs) return `expired at ${printDay(endMs)}`;
  return nowMs < startMs ? `is not valid before ${printDay(startMs)}` : undefined;
}

function printDay(timeMs: number): string {
  return new Date(timeMs).toISOString().replace(".000Z", "Z");
}
