/* Look-ups and lists of keys in all partitions of a topic. */
import { encodeText } from "../../../../src/base/bytes.ts";
import { PARTITION_COUNT_MAX, partitionOfKey } from "../../../../src/base/partitions.ts";
import { KIB } from "../../../../src/base/units.ts";
import { KeyOrder, LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { Partitioning, TopicService } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { list } from "./kafka-rows.ts";
import type { Row } from "./row.ts";
import { rpc } from "./rpc-row.ts";
import type { Scene } from "./scene.ts";

const { getLatest, listKeys } = LogService.method;

const LARGE_VALUE_BYTES = 100 * KIB;

const keysOf = ({ scale }: Scene) =>
  list(scale.listItems, (at) => encodeText(`${at}`.padEnd(200, "x")));

/** The topic is partitioned by client, so a look-up reads all partitions too. Its first keys have large values. */
function spread(scene: Scene): Promise<string> {
  const topic = "spread-keys";
  return scene.once(topic, async () => {
    const { listItems, storedBytes } = scene.scale;
    const partitions = listItems < 1_000 ? listItems / 2 : PARTITION_COUNT_MAX;
    const settings = { partitions, partitioning: Partitioning.CLIENT };
    await scene.admin(TopicService).createTopic({ topic, settings });
    for (const [at, key] of keysOf(scene).entries()) {
      const value = new Uint8Array(at * LARGE_VALUE_BYTES < storedBytes ? LARGE_VALUE_BYTES : 1);
      const partition = `${topic}~${partitionOfKey(key, partitions)}`;
      await scene.admin(LogService).produce({ topic: partition, records: [{ key, value }] });
    }
    return topic;
  });
}

const page = (order: KeyOrder) => async (scene: Scene) => ({
  topic: await spread(scene),
  pageSize: scene.scale.listItems,
  order,
});

export const WHOLE_KEY_ROWS: readonly Row[] = [
  rpc(getLatest, async (scene) => ({ topic: await spread(scene), keys: keysOf(scene) }), {
    variant: "in all partitions",
    count: 7,
  }),
  rpc(listKeys, page(KeyOrder.NEWEST_FIRST), { variant: "of all partitions", count: 14 }),
  rpc(listKeys, page(KeyOrder.ASCENDING), { variant: "of all partitions by key", count: 14 }),
];
