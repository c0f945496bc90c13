// @tiers ci release
// @runtimes node
// @needs go cc
// @schedule real-timers

// Goal: the Go library has no data race. Method: its own tests and the scenarios run with the race detector.
// `go vet` runs here too, because it is as slow with an empty build cache.

import { test } from "node:test";
import { fromTier } from "../../support/tier.ts";
import { goTest, MODULE_DIR } from "./support/go-module.ts";
import { runBuildStep } from "./support/test-client.ts";

// The race detector needs a C compiler and cgo, which scripts/test/environment.ts turns off for the other steps.
process.env["CGO_ENABLED"] = "1";
const OPTIONS = { timeout: 900_000 };
const IN_RELEASE = { ...OPTIONS, ...fromTier("release") };

test("the Go library passes go vet", OPTIONS, async () => {
  await runBuildStep(["go", "vet", "./..."], { cwd: MODULE_DIR });
});

test("the tests of the Go library pass with the race detector", OPTIONS, async (context) => {
  await goTest(context, "-race");
});

test("the scenarios pass in Go with the race detector", IN_RELEASE, async () => {
  await runBuildStep(["node", "test/system/clients/scenarios.test.ts"], {
    env: { LANGUAGES: "go", GO_RACE: "1", NODE_TEST_CONTEXT: "" },
  });
});
