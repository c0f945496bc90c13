/* Reads that merge all partitions of a topic. */
import { PARTITION_COUNT_MAX, partitionName } from "../../../../src/base/partitions.ts";
import { KIB } from "../../../../src/base/units.ts";
import { FollowService } from "../../../../src/gen/proglog/v1/follow_service_pb.ts";
import { LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadDirection } from "../../../../src/gen/proglog/v1/record_pb.ts";
import { Partitioning, TopicService } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import type { Row } from "./row.ts";
import { rpc } from "./rpc-row.ts";
import type { Scene } from "./scene.ts";

const { consume, consumeStream } = LogService.method;

const LARGE_VALUE_BYTES = 100 * KIB;
const TINY_COUNT = 20_000;
const FROM_END = { case: "lastRecords", value: 0n } as const;

/** Each partition begins with a large record. The newest records are tiny, and cost the most as objects. */
function merged(scene: Scene): Promise<string> {
  const topic = "merged";
  return scene.once(topic, async () => {
    const { listItems } = scene.scale;
    const partitions = listItems < 1_000 ? listItems / 2 : PARTITION_COUNT_MAX;
    const settings = { partitions, partitioning: Partitioning.CLIENT };
    await scene.admin(TopicService).createTopic({ topic, settings });
    const layers = [
      [1, LARGE_VALUE_BYTES],
      [Math.ceil(TINY_COUNT / partitions), 1],
    ] as const;
    for (const [count, bytes] of layers) {
      for (let at = 0; at < partitions; at += 1)
        await scene.fill(partitionName(topic, at), count, new Uint8Array(bytes));
    }
    return topic;
  });
}

export const WHOLE_READ_ROWS: readonly Row[] = [
  rpc(consume, async (scene) => ({ topic: await merged(scene) }), {
    variant: "of large records in all partitions",
    count: 14,
  }),
  rpc(
    consume,
    async (scene) => ({
      topic: await merged(scene),
      direction: ReadDirection.NEWEST_FIRST,
      maxRecords: 100_000,
    }),
    { variant: "of tiny records in all partitions", count: 7 },
  ),
  rpc(
    consume,
    async (scene) => ({ topic: await merged(scene), start: FROM_END, wait: { seconds: 60n } }),
    { variant: "that waits for all partitions", count: 28, waits: true },
  ),
  rpc(consumeStream, async (scene) => ({ topic: await merged(scene) }), {
    variant: "of large records in all partitions",
    count: 7,
    waits: true,
  }),
  rpc(consumeStream, async (scene) => ({ topic: await merged(scene), start: FROM_END }), {
    variant: "that waits for all partitions",
    count: 42,
    waits: true,
  }),
  rpc(
    FollowService.method.follow,
    async (scene) => {
      const read = { topic: await merged(scene) };
      return { subscriptions: [1n, 2n, 3n, 4n].map((id) => ({ id, read })) };
    },
    { variant: "of large records in all partitions", count: 2, waits: true },
  ),
];
