import assert from "node:assert/strict";
import { test } from "node:test";
import "reflect-metadata";
import {
  AuthorityKeyIdentifierExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
} from "@peculiar/x509";
import { DAY_MS } from "../../src/base/units.ts";
import { makeAuthority, makeCertificate, validFor } from "../../src/cli/commands/cert.ts";

test("a certificate identifies the key of its CA, as strict clients require", async () => {
  const validity = validFor(Date.now(), DAY_MS);
  const ca = await makeAuthority("ca", validity);
  const { cert } = await makeCertificate("server", ["localhost"], ca, validity);
  const ofCa = new X509Certificate(ca.cert).getExtension(SubjectKeyIdentifierExtension);
  const named = new X509Certificate(cert).getExtension(AuthorityKeyIdentifierExtension);
  assert.match(ofCa?.keyId ?? "", /^[\da-f]{40}$/);
  assert.equal(named?.keyId, ofCa?.keyId);
});
