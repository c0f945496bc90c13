// @tiers ci
// @runtimes node

import { test } from "node:test";
import { runLargeCluster } from "./large-cluster.ts";

// `npm run suite -- sim-large` runs the same with 50 servers and 5,000 partitions.
test("partitions stay balanced, apart and writable while servers are added, drained and lost", async () => {
  await runLargeCluster(
    { machines: 5, serversPerMachine: 2, topics: 1, partitionsPerTopic: 12 },
    1,
  );
});
