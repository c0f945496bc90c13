// @tiers ci
// @runtimes node
// @needs go root

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { globSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { MIB } from "../../../src/base/units.ts";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import { stallMisses, writeDelayedServer } from "../../support/child-process/delayed-disk.ts";
import { EXECUTABLE, makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { evict } from "../../support/page-cache.ts";
import { buildGo } from "../clients/kafka/install.ts";

// Goal: the server reads the page cache on its event loop, but a stalled disk delays only the calls that need it.

const RECORDS = 2_000;
/** The sizes of the values tell the topics' files apart. */
const VALUE_BYTES = { warm: 100, cold: 1_000 };
const TIMEOUT = { timeoutMs: 20_000 };

const bytesOf = (text: string) => new TextEncoder().encode(text);

test("look-ups and appends continue while cold look-ups wait for a stalled disk", async (t) => {
  const dir = makeDirectory("stalled-reads");
  const disk = await buildGo("disk", resolve("bench/pauses/disk/main.go"));
  const executable = writeDelayedServer(join(dir, "server.sh"), disk, EXECUTABLE);
  const cluster = await ClusterProcesses.start({ dir, size: 1, executable });
  const [node] = cluster.nodes;
  assert.ok(node);
  t.after(async () => {
    await node.kill();
    await cluster.close();
    removeDirectory(dir);
  });
  const lookUp = async (topic: string, number: number) => {
    const request = { topic, keys: [bytesOf(`${number}`)] };
    const { results } = await node.calls.log.getLatest(request, TIMEOUT);
    assert.equal(results[0]?.record?.offset, BigInt(number));
  };
  for (const [topic, valueBytes] of Object.entries(VALUE_BYTES)) {
    await node.calls.topics.createTopic({ topic });
    const records = Array.from({ length: RECORDS }, (_, number) => ({
      key: bytesOf(`${number}`),
      value: new Uint8Array(valueBytes),
    }));
    await node.calls.log.produce({ topic, records });
  }
  // Afterwards, the records are only in the segments.
  await node.stop();
  await cluster.restart(node);
  for (const topic of Object.keys(VALUE_BYTES))
    for (const number of [1_000, 1_001, 1_002]) await lookUp(topic, number);

  const [store, ...others] = globSync(`${node.place.dataDir}/data/topics/**/*.log`).filter(
    (path) => statSync(path).size > MIB,
  );
  assert.ok(store !== undefined && others.length === 0);
  evict(store);
  // This leaves the first pages in the cache, one of them with the mark that starts readahead.
  execFileSync("dd", [`if=${store}`, "of=/dev/null", "bs=4096", "count=1", "status=none"]);
  const stalledCount = stallMisses(node);
  let endedCount = 0;
  for (const [before, number] of [1_500, 5].entries()) {
    const end = () => (endedCount += 1);
    lookUp("cold", number).then(end, end);
    await eventually("a stalled read", async () => stalledCount() > before);
    for (let warm = 0; warm < RECORDS; warm += 100) await lookUp("warm", warm);
    await node.calls.log.produce({ topic: "warm", records: [{ value: bytesOf("new") }] }, TIMEOUT);
  }
  assert.equal(endedCount, 0);
});
