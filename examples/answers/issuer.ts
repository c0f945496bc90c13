/** A minimal identity provider with two users. In production, use one such as Auth0 or Keycloak. */
import { createPrivateKey, createPublicKey } from "node:crypto";
import { readFileSync } from "node:fs";
import { jwtVerify, SignJWT } from "jose";

/** A name becomes a key prefix, so it must not contain a slash. */
const PASSWORDS = new Map([
  ["ann", "apple"],
  ["ben", "banana"],
]);

const PRIVATE_KEY = createPrivateKey(readFileSync("jwt.key"));
const PUBLIC_KEY = createPublicKey(PRIVATE_KEY);

/** Returns a JWT, or undefined if the password is wrong. The JWT has no grants: setup.ts stores them. */
export async function signIn(user: string, password: string): Promise<string | undefined> {
  if (!PASSWORDS.has(user) || PASSWORDS.get(user) !== password) return undefined;
  return await new SignJWT()
    .setProtectedHeader({ alg: "EdDSA" })
    .setSubject(user)
    .setAudience("proglog")
    .setIssuedAt()
    .setExpirationTime("1h")
    .sign(PRIVATE_KEY);
}

/** Returns the user that a JWT names, or undefined if the JWT is invalid or has expired. */
export async function userOf(jwt: string): Promise<string | undefined> {
  const verified = await jwtVerify(jwt, PUBLIC_KEY, { audience: "proglog" }).catch(() => undefined);
  return verified?.payload.sub;
}
