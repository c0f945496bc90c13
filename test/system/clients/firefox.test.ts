// @tiers release
// @runtimes node
// @needs certutil firefox geckodriver openssl
// @schedule real-timers

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { findFirefox } from "../../../scripts/test/programs.ts";
import { makeCertificates } from "../../support/certificates.ts";
import { makeDirectory, removeDirectory, runCommand } from "../../support/child-process/server.ts";
import { CHECKS } from "./engines/checks.ts";
import { Session } from "./engines/session.ts";
import { startSite, writeTlsFiles } from "./engines/site.ts";

const PREFERENCES = {
  // Only the servers of the tests can be reached, which need no look-up.
  "network.dns.disabled": true,
  "security.default_personal_cert": "Select Automatically",
};

/** Makes a profile that trusts the tests' CA, and has a client certificate. */
function makeProfile(dir: string): string {
  const { ca, client } = makeCertificates();
  mkdirSync(join(dir, "profile"));
  writeFileSync(join(dir, "ca.pem"), ca);
  writeFileSync(join(dir, "client.pem"), `${client.key}\n${client.cert}`);
  const script = `certutil -N -d profile --empty-password
    certutil -A -d profile -n ca -t C,, -i ca.pem
    openssl pkcs12 -export -in client.pem -out client.p12 -passout pass:test
    pk12util -d profile -i client.p12 -W test`;
  execFileSync("sh", ["-ec", script], { cwd: dir, stdio: "pipe" });
  return join(dir, "profile");
}

async function checkCertificate(t: TestContext, page: Session, home: string): Promise<void> {
  const ca = join(home, "ca.pem");
  const { dir, origin, url } = await startSite(t, undefined, (dir) => [
    ...writeTlsFiles(dir),
    ...["--tls-client-ca", ca, "--tls-client-auth", "request"],
  ]);
  const env = { PROGLOG_SERVER: url, PROGLOG_TLS_CA: ca, PROGLOG_DATA_DIR: join(dir, "data") };
  const grant = ["access", "grant", "client", "--may", "produce", "--topic", "default"];
  const { code, stderr } = await runCommand(grant, { env });
  assert.equal(code, 0, stderr);
  writeFileSync(join(dir, "application.js"), "");
  await page.goto(origin);
  // The content type makes the browser send a preflight.
  const produce = (credentials: string) =>
    page.evaluate(`fetch("${url}/proglog.v1.LogService/Produce", {
      method: "POST",
      credentials: "${credentials}",
      headers: { "content-type": "application/json" },
      body: '{"topic": "default", "records": [{"value": "YQ=="}]}',
    }).then(({ status }) => status)`);
  assert.deepEqual([await produce("include"), await produce("omit")], [200, 401]);
}

test("pages work in Firefox", async (t) => {
  const home = makeDirectory("firefox");
  const args = ["--headless", "--profile", makeProfile(home)];
  const options = { binary: findFirefox(), args, prefs: PREFERENCES };
  const capabilities = { "moz:firefoxOptions": options };
  const page = await Session.start(t, { command: ["geckodriver"], capabilities, home });
  t.after(() => removeDirectory(home));
  t.diagnostic(page.browser);
  for (const [name, check] of Object.entries(CHECKS)) await t.test(name, (t) => check(t, page));
  await t.test("a page of another origin uses the client certificate, as the guide says", (t) =>
    checkCertificate(t, page, home),
  );
});
