// Generated from src/client-core/random.ts by "npm run generate -- code". Do not edit.
import { viewOf } from "../base/bytes.js";
/** The randomness of the clients, from the Web Crypto API, which browsers have too. */
export const WEB_RANDOM = {
    bytes: (count) => crypto.getRandomValues(new Uint8Array(count)),
    safeInteger: () => Number(viewOf(WEB_RANDOM.bytes(8)).getBigUint64(0) >> 11n),
};
/** Returns 128 random bits as text. Browsers have no `crypto.randomUUID` on plain HTTP. */
export function randomId() {
    return Array.from(WEB_RANDOM.bytes(16), (byte) => byte.toString(16).padStart(2, "0")).join("");
}
