/**
 * The tier that is running. A test file lists its tiers in its header (`scripts/test/files.ts`), and uses this module to
 * do more in the later ones. docs/internals/testing.md describes the tiers.
 */

/** `npm test`, `npm run test:ci` and `npm run test:release`. */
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
