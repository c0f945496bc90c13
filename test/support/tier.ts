/**
 * The tier that is running. A test file lists its tiers in its header (`scripts/test/files.ts`), and uses this module to
 * do more in the later ones. docs/internals/testing.md describes the tiers.
 */

/** `npm test`, `npm run suite -- ci` and `npm run suite -- release`. */
export const TIERS = ["fast", "ci", "release"] as const;

export type Tier = (typeof TIERS)[number];

/** A file or a suite that is run directly leaves nothing out. */
const TIER = parseTier(process.env["TEST_TIER"] ?? "release");

/** @throws unless `name` is the name of a tier */
export function parseTier(name: string): Tier {
  const tier = TIERS.find((one) => one === name);
  if (tier === undefined) throw new Error(`"${name}" is not a tier. Use ${TIERS.join(", ")}.`);
  return tier;
}

/** Whether `tier` or a later one is running. */
export function isAtLeast(tier: Tier): boolean {
  return TIERS.indexOf(TIER) >= TIERS.indexOf(tier);
}

/** Returns the options of a test that the tiers before `tier` leave out. */
export function fromTier(tier: Tier): { readonly skip: string | false } {
  return { skip: !isAtLeast(tier) && `runs in the ${tier} tier` };
}

/**
 * Divides the seeds or variants of a test, so that `.ci/run` runs each of them once. The fast tier gets the first
 * `fastCount`, CI gets the others, and the release tier gets all.
 */
export function shareOfTier<T>(cases: readonly T[], fastCount = 1, tier = TIER): readonly T[] {
  if (tier === "release" || cases.length <= fastCount) return cases;
  return tier === "fast" ? cases.slice(0, fastCount) : cases.slice(fastCount);
}
