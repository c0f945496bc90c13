/** Prints new `Certificates` as JSON. */
import { makeAuthority, makeCertificate, validFor } from "../../src/cli/commands/cert.ts";
import type { Certificates } from "./certificates.ts";

const HOSTS = ["localhost", "127.0.0.1"];
const validity = validFor(Date.now(), 2 * 86_400_000);
const authority = await makeAuthority("ca", validity);
const issue = (name: string, issuer = authority) => makeCertificate(name, HOSTS, issuer, validity);

const certificates: Certificates = {
  ca: authority.cert,
  server: await issue("server"),
  secondServer: await issue("second-server"),
  client: await issue("client"),
  stranger: await issue("stranger", await makeAuthority("other-ca", validity)),
};
process.stdout.write(JSON.stringify(certificates));
