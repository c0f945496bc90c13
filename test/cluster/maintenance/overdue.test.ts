// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB } from "../../../src/base/units.ts";
import type { Node } from "../../../src/cluster/node.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { type Life, startNode } from "../../support/simulated/node.ts";
import { toBody } from "../../topics/cleanup/mirror.ts";

const MINUTE_MS = 60_000;
const COMPACTED = { compaction: 1, compactionMaxLagMs: 1_000, conflictWindowRecords: 1 } as const;
const ERASING = { eraseDeletedKeys: 1, compactionMaxLagMs: 1_000 } as const;

async function overdue(node: Node): Promise<string[]> {
  const { problems } = await node.cluster.survey();
  const found = problems.filter(({ kind }) => kind === "maintenanceOverdue");
  assert.ok(found.every(({ blocksRestart }) => !blocksRestart));
  return found.map(({ message }) => /the [a-z ]+ of "\w+"/.exec(message)?.[0] ?? message);
}

async function write(node: Node, topic: string): Promise<void> {
  const record = toBody({ key: "k", value: "x".repeat(KIB) });
  const { eraseDeletedKeys } = node.topics.topic(topic).info.effectiveSettings;
  const tombstones = eraseDeletedKeys === 1 ? [toBody({ key: "k", value: undefined })] : [];
  for (let count = 0; count < 3; count += 1)
    await node.topics.topic(topic).produce({ records: [record, ...tombstones] });
}

/** The rewritten segments of a topic have a generation in their names. */
const REWRITTEN = /\.\d+\.log$/;

/** Each fault returns what repairs it. */
const CASES: readonly [string, string, TopicSettings, (life: Life) => () => void][] = [
  [
    "compaction",
    "fails",
    COMPACTED,
    ({ fs }) => {
      fs.failNext({ op: "open", path: REWRITTEN, times: Number.POSITIVE_INFINITY }, "EMFILE");
      return () => fs.clearFaults();
    },
  ],
  ["compaction", "hangs", COMPACTED, ({ fs }) => fs.hold({ op: "open", path: REWRITTEN })],
  // The workers of compaction also rewrite the files of an erasure.
  [
    "compaction",
    "hangs in an erasure of keys",
    ERASING,
    ({ fs }) => fs.hold({ op: "open", path: REWRITTEN }),
  ],
  [
    "erasure of deleted keys",
    "hangs in the journal",
    ERASING,
    ({ fs }) => fs.hold({ op: "remove", path: /^journal\// }),
  ],
  [
    "compression",
    "hangs",
    { compression: 1 },
    ({ fs }) => fs.hold({ op: "open", path: REWRITTEN }),
  ],
  [
    "retention",
    "cannot delete files",
    { retentionAgeMs: 1_000 },
    ({ fs }) => fs.hold({ op: "remove", path: /\.log$/ }),
  ],
  ...(
    [
      ["retention", { retentionAgeMs: 1_000 }],
      ["compaction", COMPACTED],
      ["erasure of deleted keys", ERASING],
    ] as const
  ).map(([work, settings]): (typeof CASES)[number] => [
    work,
    "waits for the archive",
    settings,
    ({ node }) => {
      const { offsets } = node.work.archiver;
      const { confirm } = offsets;
      offsets.confirm = async () => false;
      return () => {
        offsets.confirm = confirm;
      };
    },
  ]),
];

for (const [work, why, settings, begin] of CASES) {
  test(`The status reports ${work} that ${why}, until it continues`, async () => {
    const life = await startNode();
    const { node, clock } = life;
    await node.topics.create("t", settings);
    const repair = begin(life);
    await write(node, "t");
    await clock.advance(14 * MINUTE_MS);
    assert.deepEqual(await overdue(node), []);
    await clock.advance(5 * MINUTE_MS);
    assert.deepEqual(await overdue(node), [`the ${work} of "t"`]);
    assert.equal(node.work.retention.overdue.replicaCount, 1);
    repair();
    await clock.advance(2 * MINUTE_MS);
    assert.deepEqual(await overdue(node), []);
  });
}

test("Nothing is overdue in topics that are busy, idle, or kept for a consumer group", async () => {
  const { node, clock } = await startNode();
  const busy = {
    compacted: COMPACTED,
    compressed: { compression: 1 },
    trimmed: { retentionAgeMs: 1_000 },
    held: { retentionAgeMs: 1_000 },
  } as const;
  for (const [name, settings] of Object.entries({ ...busy, idle: COMPACTED }))
    await node.topics.create(name, settings);
  await node.topics.topic("held").groups.create("slow", 0, { holdsRetention: 1 });
  await write(node, "idle");
  for (let round = 0; round < 40; round += 1) {
    for (const name of Object.keys(busy)) await write(node, name);
    await clock.advance(MINUTE_MS / 2);
    assert.deepEqual(await overdue(node), []);
  }
  assert.equal(node.topics.topic("held").status().firstOffset, 0);
});

test("The status reports a split that holds up requests within minutes", async () => {
  const { node, clock, fs } = await startNode();
  await node.topics.create("t", {});
  await write(node, "t");
  const release = fs.hold({ op: "link", path: /seed/ });
  await node.topics.grow("t", { partitionCount: 2, isByClient: false, validateOnly: false }, {});
  await clock.advance(4 * MINUTE_MS);
  assert.match(`${await overdue(node)}`, /no progress with the split of "t~0"/);
  release();
  await clock.advance(2 * MINUTE_MS);
  assert.deepEqual(await overdue(node), []);
});
