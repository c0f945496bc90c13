import { TLSSocket } from "node:tls";
import { IS_BUN, IS_DENO } from "./runtime.ts";

const describe: (isDetailed: false) => unknown = TLSSocket.prototype.getPeerCertificate;

/**
 * Node.js 26.0 crashes when it describes a certificate whose curve has no NIST name, such as that of a Brainpool CA. Each of its
 * TLS clients describes the server's issuers after verifying them, although it then checks only the server's own name. No option
 * prevents that, and `fetch` and libraries open their own sockets, so this leaves the issuers out for the whole thread.
 * Node.js 26.15 no longer crashes.
 */
export function protectTlsClients(): void {
  if (IS_BUN || IS_DENO) return;
  Object.assign(TLSSocket.prototype, {
    getPeerCertificate(this: TLSSocket) {
      return describe.call(this, false);
    },
  });
}
