// @runtimes bun

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../../src/gen/proglog/v1/topic_service_pb.ts";
import { ACCESS_RULES, type AccessRule } from "../../src/service/access/rules.ts";
import { failsWith } from "../rpc/api.ts";
import { ENTRANCES, type Entrance } from "./matrix/entrances.ts";
import { Matrix } from "./matrix/matrix.ts";

// The access matrix: every entrance × credential × encoding × direct or forwarded, on real servers. The entrances come
// from the generated descriptors and the server's routes. docs/adr/0039-access-fails-closed.md says how a new one joins.

/** `ONLY=Receive` checks the entrances with that text in their name. */
const ROWS = ENTRANCES.filter(({ name }) => name.includes(process.env["ONLY"] ?? ""));

/** Requests that succeed without a change that the snapshot of the state could show. */
const UNCHANGING =
  /^(?:GET|HEAD) |^grpc\.|\.internal\.|\/(?:Get|List|Find|Read|Capture|Consume|Follow|Who)|\/(?:ChangeSubscriptions|CreateTicket|AddServer|RemoveServer|MoveReplica|TransferLeadership|Rebalance|RaiseFeatureLevel|RestoreState)$/;

let matrix: Matrix;
before(async () => {
  matrix = await Matrix.start();
});
after(() => matrix.stop());

test("every rule of the server belongs to an entrance of the matrix", () => {
  const guarded = new Set(ENTRANCES.map(({ guardName }) => guardName));
  assert.deepEqual([...guarded].toSorted(), Object.keys(ACCESS_RULES).toSorted());
});

for (const entrance of ROWS) {
  test(`${entrance.name} needs: ${entrance.rule}`, async () => {
    const scene = await matrix.newScene();
    assert.deepEqual(await matrix.checkRefusals(entrance, scene), []);
    const { faults, hasChanged } = await matrix.checkAllowed(entrance, scene);
    assert.deepEqual(faults, []);
    // Otherwise "nothing changed" would say nothing about the refused requests.
    assert.ok(
      hasChanged || UNCHANGING.test(entrance.name),
      "the snapshot does not show its change",
    );
  });
}

for (const entrance of ROWS.filter(({ partitioned }) => partitioned !== undefined)) {
  test(`${entrance.name} needs the same on a partitioned topic`, async () => {
    assert.deepEqual(await matrix.checkPartitioned(entrance), []);
  });
}

test("a grant covers the partitions of exactly the topics that it names", async () => {
  const { cluster } = matrix;
  const [topic, others] = ["_Sales", ["_sales", "_Sales.eu", "Sales"]];
  for (const name of [topic, ...others])
    await cluster.admin(TopicService).createTopic({ topic: name, settings: { partitions: 2 } });
  const cases: readonly (readonly [pattern: string, covered: readonly string[]])[] = [
    ["_Sales", ["_Sales"]],
    ["_Sales*", ["_Sales", "_Sales.eu"]],
    ["_Sales.*", ["_Sales.eu"]],
  ];
  for (const [at, [pattern, covered]] of cases.entries()) {
    const grants = [{ may: ["consume"], topic: pattern }] as const;
    const secrets = [
      await cluster.createToken(`sales-${at}`, grants),
      await cluster.issuer.jwt("sales", grants),
    ];
    for (const [server, secret] of secrets.entries()) {
      const log = cluster.client(LogService, secret, server);
      for (const name of [topic, ...others]) {
        const isCovered = covered.includes(name);
        const read = log.consume({ topic: `${name}~1` });
        await (isCovered ? read : failsWith(read, "ACCESS_DENIED"));
        const reason = isCovered ? "PARTITION_REQUIRED" : "ACCESS_DENIED";
        const metadata = await failsWith(log.consume({ topic: name }), reason);
        assert.equal(metadata["partitionCount"], isCovered ? "2" : undefined);
      }
    }
  }
  await assert.rejects(cluster.createToken("part", [{ may: ["consume"], topic: "_Sales~1" }]));
});

/** Ways to lose the guard of a method. The second one checks the caller but forgets the topic. */
function weakenings({ guardName }: Entrance): readonly AccessRule[] {
  const needs = ACCESS_RULES[guardName] ?? assert.fail(guardName);
  const removed = { needs: "nothing" } as const;
  if (needs.needs === "topic") return [removed, { needs: "some topic", action: needs.action }];
  if (needs.needs === "sight") return [removed, { needs: "some sight" }];
  return needs.needs === "nothing" ? [] : [removed];
}

test("the matrix fails when the guard of any one entrance is removed or forgets the topic", {
  timeout: 300_000,
}, async (t) => {
  const table = ACCESS_RULES as Record<string, AccessRule>;
  const survivors: string[] = [];
  let count = 0;
  for (const entrance of ROWS) {
    const original = table[entrance.guardName] ?? assert.fail(entrance.guardName);
    for (const weaker of weakenings(entrance)) {
      const scene = await matrix.newScene();
      table[entrance.guardName] = weaker;
      const faults = await matrix.checkRefusals(entrance, scene, 1).finally(() => {
        table[entrance.guardName] = original;
      });
      count += 1;
      if (faults.length === 0) survivors.push(`${entrance.name} with "${weaker.needs}"`);
    }
  }
  assert.deepEqual(survivors, []);
  t.diagnostic(`${count} weakened guards were noticed; ${matrix.requestCount} requests in all`);
});
