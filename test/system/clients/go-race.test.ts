// @runtimes node own-process

// Goal: the Go library has no data race. Method: its own tests and the scenarios run with the race detector.
// `go vet` runs here too, because it is as slow with an empty build cache.

import { test } from "node:test";
import { FULL_RUN_ONLY } from "../../support/test-scope.ts";
import { goTest, MODULE_DIR } from "./support/go-module.ts";
import { runBuildStep, skipWithout } from "./support/test-client.ts";

// The race detector needs a C compiler and cgo, which scripts/test/main.ts turns off for the other steps.
process.env["CGO_ENABLED"] = "1";
const OPTIONS = { skip: skipWithout(["go", "cc"]), timeout: 900_000 };
const IN_FULL_RUN = { ...OPTIONS, skip: FULL_RUN_ONLY.skip || OPTIONS.skip };

test("the Go library passes go vet", IN_FULL_RUN, async () => {
  await runBuildStep(["go", "vet", "./..."], { cwd: MODULE_DIR });
});

test("the tests of the Go library pass with the race detector", OPTIONS, async (context) => {
  await goTest(context, "-race");
});

test("the scenarios pass in Go with the race detector", IN_FULL_RUN, async () => {
  await runBuildStep(["node", "test/system/clients/scenarios.test.ts"], {
    env: { LANGUAGES: "go", GO_RACE: "1", NODE_TEST_CONTEXT: "" },
  });
});
