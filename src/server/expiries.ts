/** Finds the certificates and tokens whose expiry would cause an outage. */
import type { Token } from "../access/access-state.ts";
import type { MetricSource, MetricTable } from "../base/environment.ts";
import { DAY_MS } from "../base/units.ts";
import { EXPIRES_SOON_MS } from "../cluster/status/problems.ts";
import type { TlsMaterial } from "../http/port.ts";
import { type Certificate, certificatesIn } from "../platform/certificate.ts";
import { issuersOf } from "../platform/certificate-trust.ts";
import type { TlsFiles } from "./tls-files.ts";

export const EXPIRY_METRICS = {
  proglog_tls_certificate_expiry_seconds: {
    kind: "gauge",
    help: "Earliest expiry time of the server's certificate, its issuers and the CAs in use, in seconds since the Unix epoch. A CA that was issued for less than six weeks counts only when it is due for renewal. Absent without TLS.",
  },
  proglog_tokens_expiring: {
    kind: "gauge",
    help: "Long-lived access tokens that expire soon.",
  },
} as const satisfies MetricTable;

/** When the first certificate of `--tls-cert` expires, in milliseconds since 1970; undefined without TLS. */
export function certificateExpireMs(tls: TlsMaterial | undefined): number | undefined {
  const ends = certificatesIn(tls?.cert ?? "").map(({ endMs }) => endMs);
  return ends.length === 0 ? undefined : Math.min(...ends);
}

/** A bundle can be too large to parse for each status request. */
const PARSED = new WeakMap<TlsFiles, Certificate[][]>();

/**
 * The configured CAs that connections depend on: the issuers of this server and of its clients, and the one that lasts
 * longest in each file. A bundle may hold others, which are unused or have been replaced.
 */
export function authoritiesInUse(
  tls: TlsFiles | undefined,
  clientIssuers: readonly Certificate[] = [],
): Certificate[] {
  const [own, ...intermediates] = certificatesIn(tls?.cert ?? "");
  if (tls?.authorityFiles === undefined || own === undefined) return [];
  const files =
    PARSED.get(tls) ??
    tls.authorityFiles.map((file) =>
      certificatesIn(file.join("")).sort((a, b) => b.endMs - a.endMs),
    );
  PARSED.set(tls, files);
  const used = files.flatMap((file) => [
    ...file.slice(0, 1),
    ...issuersOf(own, intermediates, file).filter((issuer) => file.includes(issuer)),
    ...clientIssuers.flatMap((issuer) => file.find((one) => one.hasHolderOf(issuer)) ?? []),
  ]);
  return used.filter((one, at) => used.findIndex((other) => other.equals(one)) === at);
}

/** Such as `"O=example, CN=ca"`. */
export function printSubject({ subject }: Certificate): string {
  return JSON.stringify(subject.replaceAll("\n", ", "));
}

/** A sentence for each CA that is due for renewal or has expired. */
export function describeExpiring(authorities: readonly Certificate[], nowMs: number): string[] {
  return authorities
    .filter((authority) => needsReplacement(authority, nowMs))
    .map((authority) => {
      const { endMs } = authority;
      return `The CA ${printSubject(authority)} ${endMs < nowMs ? "expired" : "expires"} at ${new Date(endMs).toISOString()}`;
    });
}

function needsReplacement({ startMs, endMs }: Certificate, nowMs: number): boolean {
  return endMs <= nowMs || isDue(startMs, endMs, nowMs);
}

/**
 * Whether a CA or a client's credential is due for renewal: in the last third of its life, and for two weeks at most. One that
 * was issued for a day or less is meant to expire.
 */
export function isDue(startMs: number, endMs: number, nowMs: number): boolean {
  const [lifeMs, leftMs] = [endMs - startMs, endMs - nowMs];
  return (
    Math.round(lifeMs / DAY_MS) > 1 && leftMs > 0 && leftMs < Math.min(lifeMs / 3, EXPIRES_SOON_MS)
  );
}

interface Expiring {
  readonly nowMs: number;
  readonly tls: TlsMaterial | undefined;
  readonly authorities: readonly Certificate[];
  /** Undefined until the server has recovered. */
  readonly tokens: readonly Token[] | undefined;
}

export function expiryMetrics(current: () => Expiring): MetricSource {
  return {
    table: EXPIRY_METRICS,
    read() {
      const { nowMs, tls, authorities, tokens } = current();
      const ownMs = certificateExpireMs(tls);
      // The alert fires two weeks ahead, which is too early for a short-lived CA.
      const ends = authorities
        .filter(
          (one) => one.endMs - one.startMs >= 3 * EXPIRES_SOON_MS || needsReplacement(one, nowMs),
        )
        .map(({ endMs }) => endMs);
      const due = tokens
        ?.flatMap(({ secrets }) => secrets.slice(-1))
        .filter((secret) => isDue(secret.createTimeUs / 1_000, secret.expireTimeUs / 1_000, nowMs));
      return [
        ...(ownMs === undefined
          ? []
          : [
              {
                name: "proglog_tls_certificate_expiry_seconds",
                value: Math.min(ownMs, ...ends) / 1_000,
              },
            ]),
        ...(due === undefined ? [] : [{ name: "proglog_tokens_expiring", value: due.length }]),
      ];
    },
  };
}
