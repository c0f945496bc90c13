/* The symmetric signatures of Standard Webhooks (https://www.standardwebhooks.com). */
import { createHash, createHmac } from "node:crypto";

const SECRET = /^whsec_([A-Za-z\d+/]+={0,2})$/;
const KEY_BYTES_MIN = 24;
const KEY_BYTES_MAX = 64;

export const SECRET_FORMAT = `whsec_ followed by ${KEY_BYTES_MIN} to ${KEY_BYTES_MAX} bytes in base64`;
export const SIGNATURE_HEADER = /^webhook-(id|timestamp|signature)$/;

/** @returns undefined unless the secret has the {@link SECRET_FORMAT} */
export function signingKeyOf(secret: string): Uint8Array | undefined {
  const key = Buffer.from(SECRET.exec(secret)?.[1] ?? "", "base64");
  return key.length >= KEY_BYTES_MIN && key.length <= KEY_BYTES_MAX ? key : undefined;
}

/** Signs one attempt with each of the keys. */
export function signatureHeaders(
  keys: readonly Uint8Array[],
  idempotencyKey: string,
  body: Uint8Array,
  nowMs: number,
): Record<string, string> {
  if (keys.length === 0) return {};
  // An ID must not contain a full stop, which a topic's name can. Receivers store IDs, so this formula never changes.
  const id = `msg_${createHash("sha256").update(idempotencyKey).digest("hex").slice(0, 32)}`;
  const timestamp = String(Math.floor(nowMs / 1_000));
  const sign = (key: Uint8Array) =>
    createHmac("sha256", key).update(`${id}.${timestamp}.`).update(body).digest("base64");
  return {
    "webhook-id": id,
    "webhook-timestamp": timestamp,
    "webhook-signature": keys.map((key) => `v1,${sign(key)}`).join(" "),
  };
}
