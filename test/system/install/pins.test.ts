// @tiers fast
// @runtimes node

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { directOf, pinsBeside, productionPackages } from "../../../scripts/build/pins.ts";

// Goal: a new release of another package cannot change an installation from Git. `runtimes.test.ts` compares a real
// installation with the lock file, but notices a missing pin only after such a release.

const ADVICE = 'Run "npm run pin"';

/** The second versions of packages, which cannot be pinned. Each must be the last release that its range allows. */
const UNPINNED = ["csv-parse@5.6.0", "tslib@1.14.1"];

const { dependencies, optionalDependencies } = JSON.parse(readFileSync("package.json", "utf8"));
const locked = productionPackages();

test("package.json pins the indirect dependencies at their locked versions", () => {
  const direct = directOf(dependencies);
  const pins = pinsBeside({ ...direct, ...optionalDependencies });
  assert.deepEqual(dependencies, { ...direct, ...pins }, ADVICE);
});

test("every pinned package is needed", () => {
  const needed = {
    ...directOf(dependencies),
    ...Object.assign(
      {},
      ...locked.flatMap((one) => [
        one.dependencies,
        one.optionalDependencies,
        one.peerDependencies,
      ]),
    ),
  };
  assert.deepEqual(
    Object.keys(dependencies).filter((name) => !(name in needed)),
    [],
    ADVICE,
  );
});

test("no package of an installation is chosen by a range", () => {
  const pinned = { ...dependencies, ...optionalDependencies };
  const unpinned = locked.filter(({ name, version, os }) => {
    if (pinned[name] === version || pinned[name]?.endsWith(`@${version}`)) return false;
    return os === undefined || !locked.some((one) => one.optionalDependencies?.[name] === version);
  });
  assert.deepEqual(
    unpinned.map(({ name, version }) => `${name}@${version}`),
    UNPINNED,
  );
});
