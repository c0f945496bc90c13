import { hex } from "./text.ts";

/** Returns 32 hexadecimal digits. Browsers have `randomUUID` only on HTTPS and localhost. */
export function randomId(): string {
  return hex(crypto.getRandomValues(new Uint8Array(16))).replaceAll(" ", "");
}
