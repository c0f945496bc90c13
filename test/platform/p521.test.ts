// @tiers fast release
// @runtimes node

import assert from "node:assert/strict";
import { generateKeyPairSync, sign, verify } from "node:crypto";
import { test } from "node:test";
import { isSignedWithP521 } from "../../src/platform/p521.ts";
import { isAtLeast } from "../support/tier.ts";

const newKeys = () => generateKeyPairSync("ec", { namedCurve: "secp521r1" });
const MESSAGE = Buffer.from("a certificate");
const ORDER =
  "01fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffa51868783bf2f966b7fcc0148f709a5d03bb5c9b8899c47aebb6fb71e91386409";

test("a signature with P-521 and SHA-256 gets the same verdict as from OpenSSL", () => {
  const other = newKeys().publicKey;
  for (let turn = 0; turn < (isAtLeast("release") ? 100 : 2); turn += 1) {
    const { publicKey, privateKey } = newKeys();
    const signature = sign("sha256", MESSAGE, privateKey);
    assert.equal(isSignedWithP521(MESSAGE, publicKey, signature), true, signature.toString("hex"));
    assert.equal(isSignedWithP521(MESSAGE, other, signature), false);
    assert.equal(isSignedWithP521(MESSAGE.subarray(1), publicKey, signature), false);
    const altered = [0, 1, 2, 3, 4, 30, 100].map((at) => signature.with(at, ~(signature[at] ?? 0)));
    for (const bad of [...altered, signature.subarray(0, -1), Uint8Array.of(...signature, 0)])
      assert.equal(
        isSignedWithP521(MESSAGE, publicKey, bad),
        verify("sha256", MESSAGE, publicKey, bad),
      );
  }
});

test("signatures with numbers outside their range are refused", () => {
  const { publicKey } = newKeys();
  const bad = [
    "",
    "3000",
    "3006020100020100",
    "3006020101020100",
    `3081880242${ORDER}0242${ORDER}`,
  ];
  for (const hex of bad)
    assert.equal(isSignedWithP521(MESSAGE, publicKey, Buffer.from(hex, "hex")), false, hex);
});
