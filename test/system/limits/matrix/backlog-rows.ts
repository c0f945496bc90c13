/* Consumer groups on backlogs for which the mean size of a record says little about the memory of a delivery. */
import assert from "node:assert/strict";
import { zstdCompressSync } from "node:zlib";
import { KIB } from "../../../../src/base/units.ts";
import { GroupService } from "../../../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { FETCH, METADATA, SHARE_FETCH } from "../../../../src/kafka/gen/messages.ts";
import { ZSTD } from "../../../../src/storage/batches/kafka-format.ts";
import { batchOf, produce } from "../../../kafka/support/batches.ts";
import { skewedKeys } from "../../../support/skewed-keys.ts";
import { list, prepared, withToken } from "./kafka-rows.ts";
import type { Flood, Row } from "./row.ts";
import { rpc } from "./rpc-row.ts";
import type { Scene } from "./scene.ts";

/** Creates a topic at its first use. */
type Backlog = (scene: Scene) => Promise<string>;

/** The members of a flood are divided among this many new consumer groups. */
const GROUP_COUNT = 8;

/** The batches, and the largest records. */
function batchBytesOf({ scale }: Scene): number {
  return Math.min(scale.requestBytes / 2, 900 * KIB);
}

function backlog(
  name: string,
  batchesOf: (scene: Scene) => Parameters<typeof batchOf>[0][],
): Backlog {
  const options = { attributes: ZSTD, compress: (body: Uint8Array) => zstdCompressSync(body) };
  return (scene) =>
    scene.once(name, async () => {
      await scene.topic(name, undefined, true);
      await withToken(scene, async (client) => {
        for (const records of batchesOf(scene))
          assert.equal((await produce(client, name, batchOf(records, options))).errorCode, 0);
      });
      return name;
    });
}

/** The records of a delivery lie in many batches. */
const skewed = backlog("kafka-skewed", (scene) => {
  const value = "x".repeat(KIB);
  const records = skewedKeys((4 * scene.scale.storedBytes) / KIB, 1_000).map((key) => ({
    key,
    value,
  }));
  return [
    ...Map.groupBy(records, (_, at) => Math.floor((at * KIB) / batchBytesOf(scene))).values(),
  ];
});

/** The large records come first, and the others lower the mean size. */
const mixed = backlog("kafka-mixed", (scene) => [
  ...list(32, () => ["x".repeat(batchBytesOf(scene))]),
  ...list(32, () => list(scene.scale.batchRecords, () => "")),
]);

async function newGroup(scene: Scene, topicOf: Backlog) {
  const names = { topic: await topicOf(scene), group: scene.newName() };
  await scene.admin(GroupService).createGroup(names);
  return names;
}

async function idOf(scene: Scene, name: string): Promise<string> {
  const { topics } = await withToken(scene, (client) =>
    client.call(METADATA, { topics: [{ name }] }),
  );
  return topics[0]?.topicId ?? assert.fail();
}

function receive(topicOf: Backlog): Row {
  return rpc(GroupService.method.receive, async (scene) => ({
    ...(await newGroup(scene, topicOf)),
    member: "m",
  }));
}

function shareFetch(topicOf: Backlog): Row {
  return prepared(SHARE_FETCH, {}, async (scene) => {
    const { group: groupId, topic } = await newGroup(scene, topicOf);
    const topics = [{ topicId: await idOf(scene, topic), partitions: [{ partitionIndex: 0 }] }];
    return () => ({ groupId, memberId: "m", maxRecords: 500, topics });
  });
}

const fetch = prepared(FETCH, {}, async (scene) => {
  const partitions = [{ partitionMaxBytes: scene.scale.storedBytes }];
  const topics = [{ topicId: await idOf(scene, await skewed(scene)), partitions }];
  return () => ({ topics });
});

const consume = rpc(LogService.method.consume, async (scene) => ({ topic: await mixed(scene) }));

const append = rpc(LogService.method.produce, async (scene) => ({
  topic: await scene.once("beside backlogs", () => scene.topic()),
  records: [{ value: new Uint8Array(32 * KIB) }],
}));

/** Divides each flood among several rows. They are prepared again each time, because a delivery uses up its records. */
function together(name: string, rows: readonly Row[]): Row {
  return {
    name,
    entrances: rows.flatMap(({ entrances }) => entrances),
    count: 2 * rows.length,
    prepare: (scene) => ({
      encodingCount: rows.length,
      requestBytes: 0,
      async send(caller, manner, count) {
        const senders = await Promise.all(rows.map((row) => row.prepare(scene)));
        const countOf = (at: number) => Math.floor((count + at) / rows.length);
        return joined(
          await Promise.all(senders.map((one, at) => one.send(caller, manner, countOf(at)))),
        );
      },
    }),
  };
}

function joined(floods: readonly Flood[]): Flood {
  return {
    get outcomes() {
      return floods.flatMap(({ outcomes }) => outcomes);
    },
    get progress() {
      return floods.reduce((sum, { progress }) => sum + progress, 0);
    },
    close() {
      for (const flood of floods) flood.close();
    },
  };
}

function ofBacklog(what: string, row: Row): Row {
  return together(
    `${row.name} of a compressed backlog with ${what}`,
    list(GROUP_COUNT, () => row),
  );
}

export const BACKLOG_ROWS: readonly Row[] = [
  ...[receive, shareFetch].flatMap((rowOf) => [
    ofBacklog("skewed keys", rowOf(skewed)),
    ofBacklog("mixed sizes", rowOf(mixed)),
  ]),
  together("a mix of requests on compressed backlogs", [
    ...[skewed, mixed].flatMap((topicOf) => [receive(topicOf), shareFetch(topicOf)]),
    ...[fetch, consume, append],
  ]),
];
