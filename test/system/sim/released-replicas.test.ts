// @tiers ci release
// @runtimes node
// @needs git
// @schedule background

// Goal: no entry is applied differently than in the previous release. Method: the simulation of
// replicas runs at that release's feature level, and the release's own state machine applies each entry too.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { isAtLeast } from "../../support/tier.ts";
import { PREVIOUS_RELEASE } from "../released/releases.ts";
import { loadRelease } from "./replicas/released-replica.ts";
import { runReplicas } from "./replicas/run.ts";

const SEED_COUNT_MIN = isAtLeast("release") ? 50 : 5;

/** Every change of the product changes all runs, so a search has many more seeds than it usually needs. */
const SEED_COUNT_MAX = 100;

const { version } = PREVIOUS_RELEASE;

test(`release ${version} applies entries as the current version does`, async (t) => {
  const release = await loadRelease(version);
  let missing = release.kinds;
  let seed = 0;
  while (seed < SEED_COUNT_MIN || (missing.length > 0 && seed < SEED_COUNT_MAX)) {
    seed += 1;
    // Only this focus splits the topic.
    const focus = release.kinds.includes("split") && seed % 2 === 0 ? "splits" : undefined;
    const { violations, counts } = await runReplicas(seed, { release, focus });
    const replay = `Repeat it: npm run suite -- sim --replicas --release ${version}${focus ? ` --focus ${focus}` : ""} --seed ${seed} --log`;
    assert.deepEqual(violations, [], `${violations.join("\n")}\n${replay}`);
    assert.ok(counts.has("entry compared with a release"), replay);
    missing = missing.filter((kind) => !counts.has(`command: ${kind}`));
  }
  assert.deepEqual(missing, [], "These kinds of commands were not compared");
  t.diagnostic(`${seed} seeds`);
});

test("the comparison finds a rule that has changed", () => {
  // A mutant edits modules as they are loaded, so it needs a new process.
  const mutant = ["--mutant", "counts append times", "--release", version];
  const seeds = ["--seed", "1", "--seeds", `${SEED_COUNT_MAX}`];
  const command = ["scripts/suites/sim.ts", "--replicas", ...mutant, ...seeds];
  const { stdout, stderr } = spawnSync(process.execPath, command, { encoding: "utf8" });
  assert.match(stdout, /Release \S+ differs at index \d+ /, `${stderr}${stdout}`);
});
