// Generated from src/client-core/link-window.ts by "npm run generate -- code". Do not edit.
/** The size of the pages and batches that a client transfers one after another (ADR 92). */
/** Below this time, a larger window would only cost memory. */
const NEAR_MS = 10;
/** A window should take less than this, so that it stays far from any timeout. */
const SLOW_MS = 1_000;
/** The most that a server puts into one response, and that gRPC's proxies accept in one message by default. */
export const MESSAGE_BYTES_MAX = 4_000_000;
/** The first size of a page. It arrives in time on a slow connection. */
export const PAGE_BYTES_MIN = 500_000;
/** The size of the next window, after `usedBytes` of the last one were transferred in `elapsedMs`. */
export function nextWindow(bytes, usedBytes, elapsedMs, bytesMin, bytesMax = MESSAGE_BYTES_MAX) {
    if (elapsedMs > SLOW_MS)
        return bytesMin;
    const grows = 2 * usedBytes > bytes && elapsedMs >= NEAR_MS && 2 * elapsedMs < SLOW_MS;
    return grows ? Math.min(2 * bytes, bytesMax) : bytes;
}
