/* Refuses a request that is meant for another server or cluster, or for a newer version. See `base/routing-headers.ts`. */

import { ProglogError } from "../../base/errors.ts";
import { addresseeOf, MINOR_VERSION } from "../../base/routing-headers.ts";

const USUAL_ADDRESSEE = addresseeOf();
const [MAJOR = 0, MINOR = 0] = MINOR_VERSION.split(".").map(Number);
const WITH_VERSION = /^([^;]+);min-version=(\d{1,9}\.\d{1,9})$/;

/** @param serverId undefined while the server is starting @throws WRONG_SERVER, SERVER_TOO_OLD */
export function checkAddressee(addressee: string, serverId: string | undefined): void {
  if (addressee === USUAL_ADDRESSEE || addressee === serverId) return;
  const [, id = addressee, version = MINOR_VERSION] = WITH_VERSION.exec(addressee) ?? [];
  if (id !== "*" && id !== serverId) {
    const message =
      "Cannot accept the request: its proglog-server-id header names a different server";
    // Clients take this error without `serverId` for that of a server which does not know `min-version`.
    const metadata = { outcome: "none", serverId: serverId ?? "" };
    throw new ProglogError("WRONG_SERVER", message, { metadata });
  }
  if (isNewer(version)) {
    const message = `The server is too old for this client, which needs version ${version} or later`;
    throw new ProglogError("SERVER_TOO_OLD", message, { metadata: { outcome: "none" } });
  }
}

function isNewer(version: string): boolean {
  if (version === MINOR_VERSION) return false;
  const [major = 0, minor = 0] = version.split(".").map(Number);
  return (major - MAJOR || minor - MINOR) > 0;
}

/** The call cannot wait for a starting server, because that server may be about to create another cluster. */
export function checkCluster(expectedId: string, clusterId: string): void {
  if (clusterId === "") {
    throw new ProglogError("STARTING", "Cannot serve the request yet: the server is starting");
  }
  if (clusterId === expectedId) return;
  const message = `Cannot accept the request: this server belongs to cluster ${clusterId}, but the client uses another cluster`;
  throw new ProglogError("WRONG_SERVER", message, { metadata: { outcome: "none", clusterId } });
}
