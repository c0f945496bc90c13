import { type HostPort, isWildcard, printHostPort } from "../base/text.ts";
import { certificatesIn } from "../platform/certificate.ts";
import { isLoopback } from "./load-settings.ts";

/**
 * The URL at which a browser on this machine opens the console. With TLS, it has a host for which the certificate is valid.
 *
 * @param listening with the port that was bound
 * @param chain the server's certificates in PEM, if it uses TLS
 */
export function consoleUrlOf(listening: HostPort, advertised?: HostPort, chain?: string): string {
  const { host, port } = listening;
  const loopback = host.includes(":") ? "::1" : "127.0.0.1";
  const local = { host: isWildcard(host) ? loopback : host, port };
  if (chain === undefined) return `http://${printHostPort(local)}/`;
  const [certificate] = certificatesIn(chain);
  const names = certificate?.fields.dnsNames.filter((name) => !name.includes("*")) ?? [];
  const candidates = [
    local,
    ...(isLoopback(local.host) ? [{ host: "localhost", port }] : []),
    ...(advertised === undefined ? [] : [advertised]),
    // Other names of this machine do not lead to a server that listens only on the loopback interface.
    ...(isLoopback(host) ? [] : names.map((name) => ({ host: name, port }))),
  ];
  const valid = candidates.find((one) => certificate?.isValidFor(one.host));
  return `https://${printHostPort(valid ?? local)}/`;
}
