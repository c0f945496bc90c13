/** `npm run suite`: the tests that `npm test` does not run. docs/internals/testing.md describes their arguments. */
import { runByName } from "./by-name.ts";

runByName("suite", {
  quick: [
    "node scripts/test/quick.ts",
    "Lint, types, generated files, and the tests of what you changed",
  ],
  ci: [
    "node scripts/test/main.ts --tier ci",
    "The CI tier, or the steps that further arguments name",
  ],
  release: [
    "node scripts/test/main.ts --tier release",
    "The release tier, or the steps that further arguments name",
  ],
  coverage: ["node scripts/strength/coverage.ts", "The changed statements that no test executes"],
  mutate: [
    "node scripts/strength/mutate.ts",
    "The changed conditions whose failure no test notices",
  ],
  sim: ["node scripts/suites/sim.ts", "Simulations of clusters, from a seed"],
  "sim-large": ["bun scripts/suites/sim-large.ts", "A simulation of 50 servers"],
  faults: ["node scripts/suites/faults.ts", "Faults in a cluster of real executables"],
  soak: ["node scripts/suites/soak.ts", "Three real servers under a light load for hours"],
  kafka: ["node scripts/suites/kafka.ts", "Kafka's clients and tools"],
  conformance: ["node scripts/suites/conformance.ts", "The conformance suite of Connect"],
  h2spec: ["node scripts/suites/h2spec.ts", "The conformance suite of HTTP/2"],
  streams: ["node scripts/suites/streams.ts", "The conformance suite of Durable Streams"],
});
