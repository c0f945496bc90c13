/* Appends that use all partitions of a topic. */
import { encodeText } from "../../../../src/base/bytes.ts";
import { PARTITION_COUNT_MAX } from "../../../../src/base/partitions.ts";
import { LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { Partitioning, TopicService } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { TransactionService } from "../../../../src/gen/proglog/v1/transaction_service_pb.ts";
import { TRANSACTION_PARTITIONS_MAX, UNCHANGED_KEYS_MAX } from "../../../../src/service/limits.ts";
import { list } from "./kafka-rows.ts";
import type { Row } from "./row.ts";
import { rpc } from "./rpc-row.ts";
import type { Scene } from "./scene.ts";

const { produce } = LogService.method;

const longKey = (at: number, length = 1_024) => encodeText(`${at}`.padEnd(length, "x"));

/** A topic that is partitioned by client. In the release step, it has `partitionsMax` partitions. */
function spread(scene: Scene, partitionsMax: number) {
  const topic = `spread-appends-${partitionsMax}`;
  return scene.once(topic, async () => {
    const { listItems } = scene.scale;
    const partitions = listItems < 1_000 ? Math.min(listItems / 2, partitionsMax) : partitionsMax;
    const settings = { partitions, partitioning: Partitioning.CLIENT };
    await scene.admin(TopicService).createTopic({ topic, settings });
    return { topic, partitions };
  });
}

/** Records with IDs that nearly fill a request, also in base64. */
function manyRecords({ scale }: Scene) {
  const value = new Uint8Array(
    Math.max(0, Math.floor(scale.requestBytes / scale.batchRecords / 2) - 64),
  );
  return {
    records: list(scale.batchRecords, (at) => ({ key: encodeText(`k${at}`), value })),
    recordOptions: list(scale.batchRecords, (index) => ({ index, id: `${index}` })),
  };
}

/** The most keys that can be expected in all partitions. */
async function expectation(scene: Scene) {
  const { partitions, topic } = await spread(scene, TRANSACTION_PARTITIONS_MAX);
  const count = Math.floor(UNCHANGED_KEYS_MAX / partitions);
  return { topic, keys: list(count, (at) => ({ key: longKey(at) })) };
}

export const WHOLE_APPEND_ROWS: readonly Row[] = [
  rpc(
    produce,
    async (scene) => ({
      topic: (await spread(scene, PARTITION_COUNT_MAX)).topic,
      ...manyRecords(scene),
    }),
    { variant: "to all partitions", count: 6 },
  ),
  rpc(
    produce,
    async (scene) => ({
      topic: `${(await spread(scene, PARTITION_COUNT_MAX)).topic}~0`,
      records: list(64, (at) => ({ key: longKey(at), deletion: true })),
      coversTopic: true,
    }),
    { variant: "that copies tombstones", count: 6 },
  ),
  rpc(
    produce,
    async (scene) => {
      const { keys: expectedKeys, topic } = await expectation(scene);
      return { topic, expectedKeys, ...manyRecords(scene) };
    },
    // The requests have the same record IDs, so one may find those of another's open transaction.
    {
      variant: "that expects keys in all partitions",
      count: 6,
      expected: /^(ok|TRANSACTION_PENDING)$/,
    },
  ),
  rpc(
    TransactionService.method.commit,
    async (scene) => ({ id: "expecting", expectations: [await expectation(scene)] }),
    { variant: "that expects keys in all partitions", count: 6 },
  ),
];
