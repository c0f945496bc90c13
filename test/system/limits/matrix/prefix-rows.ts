/* Lists and deletions of keys, reads by prefix, and reads of a topic that erases deleted keys. */
import { encodeText } from "../../../../src/base/bytes.ts";
import { KIB } from "../../../../src/base/units.ts";
import { FollowService } from "../../../../src/gen/proglog/v1/follow_service_pb.ts";
import { GroupService } from "../../../../src/gen/proglog/v1/group_service_pb.ts";
import { KeyOrder, LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { SUBSCRIPTIONS_MAX } from "../../../../src/service/limits.ts";
import { list, WIDE, wide } from "./kafka-rows.ts";
import type { Row } from "./row.ts";
import { rpc } from "./rpc-row.ts";
import type { Scene } from "./scene.ts";

const { consume, consumeStream, deleteKeys, listKeys } = LogService.method;

const PREFIX = "user/";
const KEY_BYTES_MAX = KIB;
const LONG_KEY_BYTES = 200;
const LARGE_VALUE_BYTES = 100 * KIB;

/** The server lowers it to its own maximum. */
const PAGE_SIZE = 2 ** 31 - 1;

interface Entry {
  readonly key: string;
  /** Without it, the record is a tombstone. */
  readonly valueBytes?: number;
}

/** Creates a topic with indexed prefixes at its first use. */
function indexed(topic: string, entriesOf: (scene: Scene) => Entry[], eraseDeletedKeys = false) {
  return (scene: Scene) =>
    scene.once(topic, async () => {
      const settings = { prefixDelimiter: "/", eraseDeletedKeys };
      await scene.admin(TopicService).createTopic({ topic, settings });
      const records = entriesOf(scene).map(({ key, valueBytes }) => ({
        key: encodeText(PREFIX + key),
        value: new Uint8Array(valueBytes ?? 0),
        deletion: valueBytes === undefined,
      }));
      const { batchRecords, requestBytes } = scene.scale;
      const largest = records.reduce(
        (max, one) => Math.max(max, one.key.length + one.value.length),
        0,
      );
      const step = Math.min(batchRecords, Math.floor(requestBytes / (largest + 32)));
      for (let at = 0; at < records.length; at += step)
        await scene.admin(LogService).produce({ topic, records: records.slice(at, at + step) });
      return topic;
    });
}

const empty = indexed("no-keys", () => []);

const largeValues = indexed("large-values", ({ scale }) =>
  list(Math.ceil(scale.storedBytes / LARGE_VALUE_BYTES), (at) => ({
    key: `${at}`,
    valueBytes: LARGE_VALUE_BYTES,
  })),
);

const tinyRecords = indexed("tiny-keys", ({ scale }) =>
  list(scale.batchRecords, (at) => ({ key: `${at}`, valueBytes: 1 })),
);

/** The key index has each of these keys whole. */
const longKeys = indexed("long-keys", ({ scale }) =>
  list(Math.floor(scale.storedBytes / LONG_KEY_BYTES), (at) => ({
    key: `${at}`.padEnd(LONG_KEY_BYTES - PREFIX.length, "x"),
    valueBytes: 1,
  })),
);

const doomed = indexed("doomed-keys", ({ scale }) =>
  list(scale.storedBytes / KEY_BYTES_MAX, (at) => ({
    key: `${at}`.padEnd(KEY_BYTES_MAX - PREFIX.length, "x"),
    valueBytes: 1,
  })),
);

/** A page lists none of these keys, but has to remember them all. */
const deletedKeys = indexed("deleted-keys", ({ scale }) =>
  list(scale.storedBytes / KEY_BYTES_MAX, (at) => ({
    key: `${at}`.padEnd(KEY_BYTES_MAX - PREFIX.length, "x"),
  })),
);

/** The history of one key, and a tombstone amid it. */
const history = indexed(
  "erased-keys",
  ({ scale }) => {
    const half = list(Math.ceil(scale.storedBytes / LARGE_VALUE_BYTES), () => ({
      key: "1",
      valueBytes: LARGE_VALUE_BYTES,
    }));
    return [...half, { key: "1" }, ...half];
  },
  true,
);

type TopicOf = (scene: Scene) => Promise<string>;

function firstPage(topicOf: TopicOf) {
  return async (scene: Scene) => ({
    topic: await topicOf(scene),
    keyPrefix: encodeText(PREFIX),
    pageSize: PAGE_SIZE,
  });
}

function deletable(topicOf: TopicOf) {
  return async (scene: Scene) => ({ ...(await firstPage(topicOf)(scene)), deletable: true });
}

function counted(topicOf: TopicOf) {
  return async (scene: Scene) => ({
    topic: await topicOf(scene),
    keyPrefix: encodeText(PREFIX),
    validateOnly: true,
  });
}

/** A consumer group has yet to receive all records of the topic. */
function withBacklog(topicOf: TopicOf): TopicOf {
  return async (scene) => {
    const topic = await topicOf(scene);
    await scene.once(`backlog of ${topic}`, () =>
      scene.admin(GroupService).createGroup({ topic, group: "backlog" }),
    );
    return topic;
  };
}

function ascending(topicOf: TopicOf) {
  return async (scene: Scene) => ({
    ...(await firstPage(topicOf)(scene)),
    order: KeyOrder.ASCENDING,
  });
}

/** Only a later page looks its keys up in the key index. */
function secondPage(topicOf: TopicOf) {
  return async (scene: Scene) => {
    const request = await firstPage(topicOf)(scene);
    const first = await scene.admin(LogService).listKeys({ ...request, pageSize: 1 });
    return { ...request, pageToken: first.nextPageToken };
  };
}

/** Resumes a list at its second record. */
function resumed(topicOf: TopicOf) {
  return async (scene: Scene) => {
    const request = await firstPage(topicOf)(scene);
    const first = await scene.admin(LogService).listKeys({ ...request, pageSize: 2 });
    const { beforeOffsets, readOffset } = first;
    return { ...request, readOffset, beforeOffset: beforeOffsets.at(-1) ?? 0n };
  };
}

function byPrefix(topicOf: TopicOf, prefix = PREFIX) {
  return async (scene: Scene) => ({
    topic: await topicOf(scene),
    key: encodeText(prefix),
    keyIsPrefix: true,
  });
}

const LONGEST_PREFIX = PREFIX.padEnd(KEY_BYTES_MAX, "x");

export const PREFIX_ROWS: readonly Row[] = [
  rpc(listKeys, firstPage(largeValues), { count: 14 }),
  rpc(listKeys, secondPage(largeValues), { variant: "after the first page", count: 14 }),
  rpc(listKeys, secondPage(tinyRecords), { variant: "of tiny records", count: 7 }),
  rpc(listKeys, secondPage(longKeys), { variant: "of long keys", count: 7 }),
  rpc(listKeys, resumed(largeValues), { variant: "from an offset", count: 14 }),
  rpc(listKeys, ascending(largeValues), { variant: "by key", count: 14 }),
  rpc(listKeys, ascending(deletedKeys), { variant: "by key, of deleted keys", count: 14 }),
  rpc(listKeys, firstPage(deletedKeys), { variant: "of deleted keys", count: 14 }),
  rpc(listKeys, deletable(largeValues), { variant: "of deletable keys", count: 14 }),
  rpc(deleteKeys, counted(withBacklog(largeValues)), { variant: "that counts", count: 14 }),
  rpc(deleteKeys, counted(withBacklog(tinyRecords)), { variant: "of tiny records", count: 7 }),
  rpc(deleteKeys, async (scene) => ({ ...(await counted(doomed)(scene)), validateOnly: false }), {
    count: 7,
  }),
  rpc(
    deleteKeys,
    async (scene) => {
      await wide(scene);
      return { topic: WIDE, keyPrefix: encodeText(LONGEST_PREFIX) };
    },
    { variant: "in all partitions", count: 7 },
  ),
  rpc(
    listKeys,
    async (scene) => ({
      topic: await empty(scene),
      pageToken: "x".repeat(scene.scale.paddingBytes),
    }),
    { variant: "with a long page token", expected: /^FIELD_INVALID$/ },
  ),
  rpc(consume, byPrefix(largeValues), { variant: "by prefix", count: 14 }),
  rpc(consume, byPrefix(largeValues, LONGEST_PREFIX), {
    variant: "by the longest prefix",
    count: 14,
  }),
  rpc(consume, async (scene) => ({ topic: await history(scene), key: encodeText(`${PREFIX}1`) }), {
    variant: "of a deleted key",
    count: 14,
  }),
  rpc(consumeStream, byPrefix(largeValues), { variant: "by prefix", count: 12, waits: true }),
  rpc(consumeStream, byPrefix(empty, LONGEST_PREFIX), {
    variant: "by prefix that waits",
    count: 100,
    waits: true,
  }),
  rpc(
    FollowService.method.follow,
    async (scene) => ({
      subscriptions: await Promise.all(
        list(SUBSCRIPTIONS_MAX, async (at) => ({
          id: BigInt(at + 1),
          read: await byPrefix(empty, `${PREFIX}${at}/`)(scene),
        })),
      ),
    }),
    { variant: "by prefixes", count: 2, waits: true },
  ),
];
