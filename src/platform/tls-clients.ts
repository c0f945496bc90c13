import { TLSSocket } from "node:tls";
import { IS_BUN, IS_DENO } from "./runtime.ts";

const describe: (isDetailed: false) => unknown = TLSSocket.prototype.getPeerCertificate;

/**
 * Node.js 24 crashes when it describes a certificate whose curve has no NIST name, such as that of a Brainpool CA. Each of its
 * TLS clients describes the server's issuers after verifying them, although it then checks only the server's own name. No option
 * prevents that, and `fetch` and libraries open their own sockets, so this leaves the issuers out for the whole thread.
 */
export function protectTlsClients(): void {
  if (IS_BUN || IS_DENO) return;
  Object.assign(TLSSocket.prototype, {
    getPeerCertificate(this: TLSSocket) {
      return describe.call(this, false);
    },
  });
}
