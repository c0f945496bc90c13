/** `npm test` sets `TEST_SCOPE=short`. `npm run test:release` and a run of single files do not, and run everything. */
export const IS_SHORT_RUN = process.env["TEST_SCOPE"] === "short";

/** The options of a test that checks another test, or repeats it in a variant. */
export const FULL_RUN_ONLY = { skip: IS_SHORT_RUN && "runs in npm run test:release" };
