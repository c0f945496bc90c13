/** `npm test` sets `TEST_SCOPE=short`. `npm run test:release` and a run of single files do not, and run everything. */
export const IS_SHORT_RUN = process.env["TEST_SCOPE"] === "short";

/** The options of a test that checks another test, repeats it in a variant, or runs a long recipe. */
export const FULL_RUN_ONLY = { skip: IS_SHORT_RUN && "runs in npm run test:release" };

/** A test that injects a fault at one disk operation after another advances by this many operations. */
export const FAULT_STRIDE = IS_SHORT_RUN ? 3 : 1;

/** The options of an expensive test in a file for both runtimes. `npm test` runs it only on Bun. */
export const FULL_RUN_OR_BUN = process.versions["bun"] === undefined ? FULL_RUN_ONLY : {};
