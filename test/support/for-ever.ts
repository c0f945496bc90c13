import { DAY_MS } from "../../src/base/units.ts";

/**
 * A grace period or timeout that must not be what ends a test's wait. It exceeds every runner's
 * time limit; with a shorter one, faulty code would only make the test slow.
 */
export const FOR_EVER_MS = DAY_MS;
