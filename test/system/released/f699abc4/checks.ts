import {
  CONSUMER_GROUP_DESCRIBE,
  DESCRIBE_CONFIGS,
  OFFSET_FETCH,
} from "../../../../src/kafka/gen/messages.ts";
import { fetchFrom } from "../../../kafka/support/batches.ts";
import { heartbeat } from "../../../kafka/support/groups.ts";
import { send } from "../kafka-producer.ts";
import { type Checks, pick, print } from "../session.ts";

/*
 * Release 0.6.0, revision f699abc4, wrote these fixtures at feature level 10. `crash.tar.gz` is a data directory after
 * SIGKILL: the first half of its history is in checkpoints, and the second half only in the journal. `archive.tar.gz`
 * has a backup after each half. The topic `copy` was restored from the first backup of `orders`. Committed offsets do not
 * expire within a day after a start or a restore.
 */

const TEXT = { "content-type": "text/plain" };
const TOPIC_RESOURCE = 2;

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  async *"records with empty keys, null values and null headers"(session) {
    const client = await session.kafka();
    for (const [topic, partition] of [
      ["orders", 0],
      ["copy", 0],
      ["events", 0],
      ["events", 1],
    ] as const) {
      const { records } = await fetchFrom(client, topic, 0, { partition });
      yield records.map((record) => `${topic} ${partition} ${print(Object.values(record))}`);
    }
  },
  async *"settings that Kafka's tools have set"(session) {
    const configurationKeys = ["cleanup.policy", "max.message.bytes", "min.compaction.lag.ms"];
    const resources = [{ resourceType: TOPIC_RESOURCE, resourceName: "events", configurationKeys }];
    const { results } = await (await session.kafka()).call(DESCRIBE_CONFIGS, { resources });
    yield results
      .flatMap(({ configs }) => configs.map(({ name, value }) => `${name}=${value}`))
      .sort();
  },
  async *"committed offsets"(session) {
    const client = await session.kafka();
    for (const groupId of ["simple", "classic", "consumer", "deleted"]) {
      const { topics } = await client.call(OFFSET_FETCH, { groupId, topics: null }, 7);
      const lines = topics.flatMap(({ name, partitions }) =>
        partitions.map(
          (one) =>
            `${groupId} ${name} ${print(pick(one, "partitionIndex", "committedOffset", "metadata"))}`,
        ),
      );
      yield lines.sort();
    }
  },
  async *"idempotent producers repeat their batches and continue"(session) {
    yield send(session, "orders", { id: 7, sequence: 0 }, "a", "b");
    yield send(session, "orders", { id: 7, sequence: 2 }, "c");
    yield send(session, "orders", { id: 8, epoch: 1, sequence: 0 }, "epoch 1");
    yield send(session, "orders", { id: 7, sequence: 3 }, "d");
    yield send(session, "orders", { id: 7, sequence: 9 }, "gap");
  },
  async *"the producer of a stream repeats its append and continues"(session) {
    const producer = { ...TEXT, "producer-id": "p", "producer-epoch": "0" };
    yield session.stream("room", { ...producer, "producer-seq": "1" }, "two ");
    yield session.stream("room", { ...producer, "producer-seq": "2" }, "three");
    yield session.stream("room");
  },
  // The only output that is not the release's: it acknowledged this batch at offset 0, and did not store it.
  async *"a producer counts from 0 in the copy"(session) {
    yield send(session, "copy", { id: 7, sequence: 0 }, "x", "y");
  },
};

export const OPENED_CHECKS: Checks = {
  async *"members of groups"(session) {
    const client = await session.kafka();
    const memberId = session.issued("classic-member");
    yield `classic ${await heartbeat(client, { groupId: "classic", memberId, generationId: 1 })}`;
    const { groups } = await client.call(CONSUMER_GROUP_DESCRIBE, { groupIds: ["consumer"] });
    for (const member of groups.flatMap(({ members }) => members)) {
      const assigned = member.assignment.topicPartitions.map((one) =>
        pick(one, "topicName", "partitions"),
      );
      yield print({ ...pick(member, "memberId", "memberEpoch"), assigned });
    }
  },
  async *"an earlier epoch is fenced"(session) {
    yield send(session, "orders", { id: 8, sequence: 1 }, "late");
  },
};

export const RESTORED_CHECKS: Checks = {};
