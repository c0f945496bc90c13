import { hash } from "node:crypto";

/** The SHA-256 digest of a short input, computed in one step. */
export function sha256(input: Uint8Array | string): Uint8Array {
  return hash("sha256", input, "buffer");
}

/** The first `byteCount` bytes of {@link sha256}. Hot: a string costs far less than the `Buffer` that it replaces. */
export function sha256Prefix(input: Uint8Array, byteCount: number): Uint8Array {
  const digest = hash("sha256", input, "binary");
  const bytes = new Uint8Array(byteCount);
  for (let at = 0; at < byteCount; at += 1) bytes[at] = digest.charCodeAt(at);
  return bytes;
}
