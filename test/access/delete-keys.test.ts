// @tiers ci
// @runtimes bun

// Goal: DeleteKeys deletes only what the caller's grants cover, and its tombstones name the caller. Method: two servers, of
// which one forwards, with one partition and with several.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { encodeText } from "../../src/base/bytes.ts";
import { LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../../src/gen/proglog/v1/topic_service_pb.ts";
import {
  NO_PROGRESS,
  type Progress,
  writeResumeToken,
} from "../../src/service/log/deletion-progress.ts";
import { failsWith } from "../support/in-process/api.ts";
import type { Grant } from "./matrix/callers.ts";
import { GuardedCluster } from "./matrix/cluster.ts";
import { newName } from "./matrix/requests.ts";

let cluster: GuardedCluster;
before(async () => {
  cluster = await GuardedCluster.start(false);
});
after(() => cluster.stop());

const KEYS = ["ann/1", "ann/2", "ann/3", "ann/4", "anna/1"].map(encodeText);
const OWN: Grant[] = [{ may: ["delete"], topic: "*", key: "ann/*" }];

for (const [server, partitions] of [0, 1].flatMap((at) => [1, 4].map((count) => [at, count]))) {
  test(`a caller deletes only its own keys (server ${server}, ${partitions} partitions)`, async () => {
    const topic = newName();
    const admin = cluster.admin(LogService);
    const settings = { partitions: partitions ?? 1, stampWriter: true };
    await cluster.admin(TopicService).createTopic({ topic, settings });
    await cluster.settle();
    for (const key of KEYS) await admin.produce({ topic, records: [{ key }] });
    const clientOf = async (grants: Grant[]) =>
      cluster.client(LogService, await cluster.issuer.jwt("ann", grants), server ?? 0);
    const ann = await clientOf(OWN);
    const own = { topic, keyPrefix: encodeText("ann/") };

    const scope = { named: topic, selector: { key: own.keyPrefix, isPrefix: true } };
    const tokenOf = (fields: Partial<Progress>) =>
      writeResumeToken({ ...NO_PROGRESS, ...fields }, { ...scope, validateOnly: false });
    for (const request of [
      { topic, keyPrefix: encodeText("ann") },
      { topic, keyPrefix: encodeText("ann"), validateOnly: true },
      { topic, key: encodeText("anna/1") },
      { ...own, erase: true, resumeToken: tokenOf({ erasesAll: true }) },
    ])
      await failsWith(ann.deleteKeys(request), "ACCESS_DENIED");
    for (const grants of [
      [{ may: ["delete"], topic: "*", key: "ann/" }],
      [{ may: ["manage", "consume"], topic: "*" }],
    ] satisfies Grant[][])
      await failsWith((await clientOf(grants)).deleteKeys(own), "ACCESS_DENIED");
    // A part of a request is not audited.
    const resumeToken = tokenOf({ part: { workMs: 0, defersErasure: true } });
    await failsWith(ann.deleteKeys({ ...own, resumeToken }), "FIELD_INVALID");

    const first = { topic, key: encodeText("ann/1"), erase: true };
    assert.equal((await ann.deleteKeys(first)).keyCount, 1n);
    const manager = await clientOf([...OWN, { may: ["manage"], topic: "*" }]);
    assert.equal((await manager.deleteKeys(own)).keyCount, 3n);
    const { results } = await admin.getLatest({ topic, keys: KEYS });
    const writers = results.map(({ record: { record } = {} }) =>
      record?.deletion ? `${Buffer.from(record.headers[0]?.value ?? [])}` : "kept",
    );
    assert.deepEqual(writers, [...Array(4).fill("jwt:ann"), "kept"]);
  });
}
