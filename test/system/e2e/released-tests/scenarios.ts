import assert from "node:assert/strict";
import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { LANGUAGES, type Language } from "../../clients/scenarios/scenario.ts";
import { extractRevision } from "../../released/extract.ts";
import { PREVIOUS_RELEASE, type Release } from "../../released/releases.ts";
import { ReleasedCheckout } from "./checkout.ts";
import { SCENARIOS_FILE } from "./exceptions.ts";
import { applyUpgradeSteps } from "./upgrade-steps.ts";

const GO_DRIVER = "clients/go/internal/driver";

/** The libraries, and a variant of the server. The harness keeps the release's source, so internal changes do not affect it. */
const CURRENT = ["src/sdk", "clients/python/src", "test/system/clients/scenarios/late-outcomes.ts"];

/** Runs the scenarios and drivers of the previous release with the current server and libraries. */
export function testReleasedScenarios(languages: readonly Language[] = LANGUAGES): void {
  const release = PREVIOUS_RELEASE;
  test(`the scenarios of ${release.version} pass`, async (t) => {
    const outcomes = await checkoutOf(release).check(SCENARIOS_FILE, {
      LANGUAGES: languages.join(),
    });
    for (const language of languages) {
      const count = outcomes.filter(({ name }) => name.startsWith(`${language}: `)).length;
      assert.notEqual(count, 0, `No scenario ran in ${language}`);
      t.diagnostic(`${count} scenarios in ${language}`);
    }
  });
}

function checkoutOf(release: Release): ReleasedCheckout {
  const checkout = new ReleasedCheckout("scenarios", release, CURRENT);
  // Go's driver is inside the library's module, so that cannot be a link.
  const module = join(checkout.dir, "clients/go");
  rmSync(module, { recursive: true });
  cpSync("clients/go", module, { recursive: true, filter: (path) => path !== GO_DRIVER });
  extractRevision(release.revision, checkout.dir, [GO_DRIVER]);
  applyUpgradeSteps(checkout.dir);
  return checkout;
}
