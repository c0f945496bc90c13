import { parseHostPort } from "../../base/text.ts";
import { isLoopback } from "../../server/load-settings.ts";
import type { TransportTls } from "../client/connection.ts";
import { failureOf } from "../client/failure.ts";
import type { ServerConnection } from "../server-connection.ts";
import { type Diagnosis, fine, warning } from "./diagnosis.ts";

const CHECK = "access";
const LOCKOUT = "the first token or grant locks out every client without credentials";

/**
 * For `doctor`: says whether access control is on, and finds servers that other machines can use without it or without TLS.
 * @param addresses that the servers advertise, even if this machine cannot reach them, as with a forwarded port
 * @param tls undefined if the connection does not use TLS
 */
export async function* examineAccess(
  { access }: ServerConnection,
  addresses: readonly string[],
  tls: TransportTls | undefined,
): AsyncGenerator<Diagnosis> {
  const exposed = addresses.find((address) => !isLoopback(parseHostPort(address)?.host ?? ""));
  if (exposed !== undefined && tls === undefined) {
    const what = `${exposed} is not a loopback address, and its records and tokens are not encrypted`;
    const fix =
      "Set --tls-cert and --tls-key on all servers, or tls.secretName in the Helm chart, and restart them together.";
    yield warning(CHECK, what, fix);
  }
  try {
    if (!(await access.whoAmI({})).unguarded) yield fine(CHECK, "access control is on");
    else if (exposed === undefined || tls?.certificate !== undefined)
      yield fine(CHECK, `every client that can connect has full access; ${LOCKOUT}`);
    else {
      const fix = `Run proglog token create for each client. Note that ${LOCKOUT}. See docs/operations/security.md.`;
      yield warning(CHECK, `anyone who can reach ${exposed} can read and change everything`, fix);
    }
  } catch (thrown) {
    const what = `it is not known whether access control is on: ${failureOf(thrown).message}`;
    yield warning(CHECK, what, "Run doctor again when the servers are ready.");
  }
}
