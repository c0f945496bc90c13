/* Keys with deadlines, and the calls that wait while many of them expire. */
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { encodeText } from "../../../../src/base/bytes.ts";
import { HOUR_MS, KIB } from "../../../../src/base/units.ts";
import { LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { list } from "./kafka-rows.ts";
import type { Row } from "./row.ts";
import { rpc } from "./rpc-row.ts";
import type { Scene } from "./scene.ts";

const { getLatest, listKeys, produce } = LogService.method;

const LONG_KEY_BYTES = KIB;

/** The bytes of a record in a request in JSON, besides its key. */
const RECORD_BYTES = 40;

function created(scene: Scene, topic: string, keyTtlMs: number): Promise<string> {
  return scene.once(topic, async () => {
    const settings = { keyTtl: durationFromMs(keyTtlMs) };
    await scene.admin(TopicService).createTopic({ topic, settings });
    return topic;
  });
}

/** As many records as fit into a request. Without `ttlMs`, they have no `ttl` of their own. */
function recordsOf({ scale }: Scene, keyBytes: number, ttlMs?: number, prefix = "") {
  const fitting = Math.floor(scale.requestBytes / (2 * keyBytes + RECORD_BYTES));
  return list(Math.min(scale.batchRecords, fitting), (at) => ({
    key: encodeText(`${prefix}${at}`.padEnd(keyBytes, "x")),
    ...(ttlMs !== undefined && { ttl: durationFromMs(ttlMs) }),
  }));
}

/** Appends long keys that are overdue at once. */
async function expiring(scene: Scene): Promise<string> {
  const topic = await created(scene, "expiring-keys", 0);
  for (let count = 0; count * LONG_KEY_BYTES < scene.scale.storedBytes;) {
    const records = recordsOf(scene, LONG_KEY_BYTES, 1, `${count}/`);
    await scene.admin(LogService).produce({ topic, records });
    count += records.length;
  }
  return topic;
}

export const EXPIRY_ROWS: readonly Row[] = [
  rpc(
    produce,
    async (scene) => ({
      topic: await created(scene, "own-ttls", 0),
      records: recordsOf(scene, 5, HOUR_MS),
    }),
    { variant: "with many ttls", count: 6 },
  ),
  // The leader copies the batch to add the field to each record.
  rpc(
    produce,
    async (scene) => ({
      topic: await created(scene, "key-ttl", HOUR_MS),
      records: recordsOf(scene, LONG_KEY_BYTES),
    }),
    { variant: "to a topic with key-ttl", count: 18 },
  ),
  rpc(
    produce,
    async (scene) => ({
      topic: await expiring(scene),
      records: recordsOf(scene, LONG_KEY_BYTES, 1),
    }),
    { variant: "during a mass expiry", count: 18 },
  ),
  rpc(
    getLatest,
    async (scene) => ({
      topic: await expiring(scene),
      keys: list(scene.scale.listItems, (at) => encodeText(`0/${at}`.padEnd(LONG_KEY_BYTES, "x"))),
    }),
    { variant: "during a mass expiry", count: 14 },
  ),
  rpc(listKeys, async (scene) => ({ topic: await expiring(scene), pageSize: 1_000 }), {
    variant: "during a mass expiry",
    count: 14,
  }),
];
