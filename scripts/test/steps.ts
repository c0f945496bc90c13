/** The steps of each tier. Test files and Kafka's suites declare their own tiers, and all other commands do so here. */
import type { Tier } from "../../test/support/tier.ts";
import { KAFKA_SUITES } from "../../test/system/clients/kafka/suites.ts";
import { PREVIOUS_RELEASE } from "../../test/system/released/releases.ts";
import { countSuite } from "./counts.ts";
import { findTestFiles } from "./files.ts";
import type { Step } from "./step.ts";
import { fileSteps } from "./suites.ts";

interface Command extends Step {
  readonly tiers: readonly Tier[];
}

/** @param line words that are separated by spaces */
function command(
  name: string,
  tiers: readonly Tier[],
  line: string,
  options: Partial<Step> = {},
): Command {
  return { name, tiers, command: line.split(" "), needs: [], schedule: "own-process", ...options };
}

const BUILDS = [
  command("build:executable", ["fast"], "node scripts/build/executable.ts", { schedule: "build" }),
  command("build:npm", ["fast"], "node scripts/build/npm-package.ts", { schedule: "build" }),
  command("build", ["ci", "release"], "node scripts/release/main.ts --quick", {
    schedule: "build",
  }),
];

const CHECKS = [
  command("lint", ["ci"], "biome check --error-on-warnings ."),
  command("workflow", ["ci"], "actionlint .github/workflows/ci.yml", { needs: ["actionlint"] }),
  command("proto:lint", ["ci"], "buf lint"),
  command("proto:format", ["ci"], "buf format -d --exit-code"),
  command(
    "proto:breaking",
    ["ci"],
    `buf breaking --against test/system/released/${PREVIOUS_RELEASE.revision}/api.binpb`,
  ),
  // With several threads, tsc does part of its work more than once.
  command("types", ["ci"], "tsc -p . --singleThreaded"),
  command("types:console", ["ci"], "tsc -p src/console"),
  command("generated:code", ["ci"], "node scripts/generate/code.ts --check"),
  command("generated:docs", ["ci"], "node scripts/docs/main.ts --check"),
  command("generated:codecs", ["ci"], "node scripts/build/codecs-wasm.ts --check"),
  command("generated:openapi", ["ci"], "node scripts/generate/openapi.ts --check", {
    needs: ["go"],
  }),
  command("generated:raft", ["ci"], "node scripts/build/raft-wasm.ts --check", { needs: ["go"] }),
];

const TIMED_SUITE = { count: countSuite, schedule: "real-timers" } as const;

const SUITES = [
  ...KAFKA_SUITES.map(({ name, tiers, needs }) =>
    command(`kafka:${name}`, tiers, `node scripts/suites/kafka.ts ${name}`, {
      ...TIMED_SUITE,
      needs,
    }),
  ),
  command("conformance", ["ci", "release"], "node scripts/suites/conformance.ts", {
    ...TIMED_SUITE,
    needs: ["go"],
  }),
  command("h2spec", ["ci"], "node scripts/suites/h2spec.ts", { count: countSuite, needs: ["go"] }),
  command("streams", ["ci", "release"], "node scripts/suites/streams.ts", TIMED_SUITE),
  // These tests call streams only half a second before they expire.
  command(
    "streams:expiry",
    ["ci", "release"],
    "node scripts/suites/streams.ts --run ^TTL.Expiration",
    { count: countSuite, schedule: "alone" },
  ),
  command("faults", ["release"], "node scripts/suites/faults.ts --minutes 5", {
    schedule: "real-timers",
    needs: ["root", "ip", "mkfs", "faketime"],
  }),
  command("soak", ["release"], "node scripts/suites/soak.ts --minutes 1", {
    schedule: "real-timers",
    needs: ["python"],
  }),
  command("sim:new-seeds", ["release"], "node scripts/suites/sim.ts --minutes 2", {
    needs: ["go"],
  }),
  command("sim:large", ["release"], "bun scripts/suites/sim-large.ts"),
];

/** Returns the steps of a tier. Those with the same schedule start in this order. */
export function stepsOf(tier: Tier): Step[] {
  const commands = [...BUILDS, ...CHECKS, ...SUITES].filter(({ tiers }) => tiers.includes(tier));
  return [...commands, ...fileSteps(tier, findTestFiles())];
}
