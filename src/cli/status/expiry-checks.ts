import { timestampMs } from "@bufbuild/protobuf/wkt";
import { certificatesIn } from "../../platform/certificate.ts";
import { isDue } from "../../server/expiries.ts";
import type { TransportTls } from "../client/connection.ts";
import { failureOf } from "../client/failure.ts";
import type { ServerConnection } from "../server-connection.ts";
import { printRoughly } from "../time.ts";
import { type Diagnosis, warning } from "./diagnosis.ts";

/** For `doctor`: finds the credentials of clients that expire soon. */
export async function* examineCredentials(
  connection: ServerConnection,
  tls: TransportTls | undefined,
): AsyncGenerator<Diagnosis> {
  const nowMs = Date.now();
  for (const { startMs, endMs } of certificatesIn(tls?.certificate?.cert ?? "")) {
    if (!isDue(startMs, endMs, nowMs)) continue;
    const what = `a certificate of --client-cert expires in ${printRoughly(endMs - nowMs)}`;
    yield warning("certificates", what, "Issue a new client certificate.");
  }
  try {
    for (const { name, createTime, expireTime } of await connection.listTokens()) {
      if (createTime === undefined || expireTime === undefined) continue;
      const endMs = timestampMs(expireTime);
      if (!isDue(timestampMs(createTime), endMs, nowMs)) continue;
      const fix = `Run proglog token replace ${name} --expires DURATION, or revoke the token if it is no longer needed.`;
      yield warning("tokens", `token ${name} expires in ${printRoughly(endMs - nowMs)}`, fix);
    }
  } catch (thrown) {
    const { reason, message } = failureOf(thrown);
    // Only administrators can list tokens, or renew them.
    if (reason === "ACCESS_DENIED" || reason === "CREDENTIALS_MISSING") return;
    const what = `it is not known whether tokens expire soon: ${message}`;
    yield warning("tokens", what, "Run doctor again when the servers are ready.");
  }
}
