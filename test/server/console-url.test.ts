// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { DAY_MS } from "../../src/base/units.ts";
import { makeAuthority, makeCertificate, validFor } from "../../src/cli/commands/cert.ts";
import { loadCertificateLibrary } from "../../src/platform/certificate.ts";
import { consoleUrlOf } from "../../src/server/console-url.ts";

test("the console's URL has a host that a browser can call", () => {
  for (const [host, url] of Object.entries({
    "0.0.0.0": "http://127.0.0.1:81/",
    "::": "http://[::1]:81/",
    "::1": "http://[::1]:81/",
    "10.0.0.7": "http://10.0.0.7:81/",
  })) {
    assert.equal(consoleUrlOf({ host, port: 81 }), url);
  }
});

test("with TLS, the console's URL has a host of the certificate", async () => {
  await loadCertificateLibrary();
  const validity = validFor(Date.now(), DAY_MS);
  const ca = await makeAuthority("ca", validity);
  const urlOf = async (host: string, names: string[], advertised?: string) => {
    const { cert } = await makeCertificate("server", names, ca, validity);
    return consoleUrlOf(
      { host, port: 81 },
      advertised === undefined ? undefined : { host: advertised, port: 82 },
      cert,
    );
  };
  assert.equal(await urlOf("127.0.0.1", ["localhost", "127.0.0.1"]), "https://127.0.0.1:81/");
  assert.equal(await urlOf("::", ["localhost"]), "https://localhost:81/");
  assert.equal(await urlOf("0.0.0.0", ["*.a.test", "db.test"]), "https://db.test:81/");
  assert.equal(await urlOf("0.0.0.0", ["*.a.test"], "b.a.test"), "https://b.a.test:82/");
  assert.equal(await urlOf("127.0.0.1", ["db.test"]), "https://127.0.0.1:81/");
});
