import assert from "node:assert/strict";
import type { KafkaCodeName } from "../../../../src/base/kafka-errors.ts";
import { KIB } from "../../../../src/base/units.ts";
import { DELETE_GROUPS, LEAVE_GROUP, SYNC_GROUP } from "../../../../src/kafka/gen/messages.ts";
import { batchOf, produce } from "../../../kafka/support/batches.ts";
import { commit, join, joinAlone } from "../../../kafka/support/groups.ts";
import { nameOfCode, startProducer, WireProducer } from "../../../kafka/support/transactions.ts";
import { gets } from "../../../kafka/transactions/scene.ts";
import { eventually } from "../../../support/eventually.ts";
import type { Row, Stage } from "./row.ts";

const node = { clientStateBytesMax: 128 * KIB };

/** Returns the server's log if the request was refused, which must be with the code `expected`. */
function logged({ lines }: Stage, code: string, expected: KafkaCodeName): string | undefined {
  if (code === "NONE") return undefined;
  assert.equal(code, expected);
  return JSON.stringify(lines);
}

async function transact(stage: Stage, use: (producer: WireProducer) => Promise<string>) {
  const producer = await startProducer(await stage.connect(await stage.token("other")), "other");
  await gets(use(producer));
  await gets(producer.end(true));
}

export const KAFKA_ROWS: readonly Row[] = [
  {
    name: "open transactions",
    covers: ["clientStateBytesMax", "transactions", "TRANSACTION_LIMIT"],
    node,
    limit: /64 ?KiB of memory for open and aborted transactions.*--memory-limit/,
    async begin(stage) {
      await stage.createTopic("wide", 4);
      const first = await startProducer(stage.client, "first");
      await gets(first.produce("wide", ["begun"]));
      return {
        async add(index) {
          const producer = await startProducer(stage.client, `${index}`);
          return logged(stage, await producer.produce("wide", ["x"]), "NOT_ENOUGH_REPLICAS");
        },
        other: () => transact(stage, (producer) => producer.produce("other", ["x"])),
        async finish() {
          for (const partition of [1, 2, 3]) await gets(first.produce("wide", ["last"], partition));
          await gets(first.end(true));
          assert.deepEqual(await stage.read("wide", 3), ["last"]);
        },
      };
    },
  },
  {
    name: "ranges of transactions",
    covers: [],
    node: { clientStateBytesMax: 24 * KIB },
    limit: /memory for open and aborted transactions.*--memory-limit/,
    async begin(stage) {
      const long = [await startProducer(stage.client, "a"), await startProducer(stage.client, "b")];
      const short = await startProducer(stage.client, "short");
      let sentCount = 0;
      const interleave = async () => {
        for (let round = 0; round < 50; round += 1)
          await Promise.all(long.map((producer) => gets(producer.produce("t", ["long"]))));
        sentCount += 50 * long.length;
      };
      return {
        async add() {
          await interleave();
          const code = await short.produce("t", ["short"]);
          await gets(short.end(false));
          return logged(stage, code, "NOT_ENOUGH_REPLICAS");
        },
        other: () => transact(stage, (producer) => producer.produce("other", ["x"])),
        async finish() {
          for (let round = 0; round < 6; round += 1) await interleave();
          for (const producer of long.splice(0)) await gets(producer.end(true));
          assert.deepEqual(await stage.read("t"), Array(sentCount).fill("long"));
        },
      };
    },
  },
  {
    name: "transactional IDs",
    covers: ["kafka_transactional_ids"],
    node,
    limit: /limit of \d+ bytes of transactional IDs/,
    async begin(stage) {
      const first = await startProducer(stage.client, "first");
      await gets(first.produce("t", ["x"]));
      return {
        async add(index) {
          const producer = new WireProducer(stage.client, "x".repeat(500) + index);
          return logged(stage, await producer.init(), "COORDINATOR_LOAD_IN_PROGRESS");
        },
        async other() {
          await transact(stage, (producer) => producer.produce("t", ["x"]));
          await gets(new WireProducer(stage.client, "application".padEnd(500, "x")).init());
        },
        async finish() {
          await eventually("the offset", () => first.commitOffset({ groupId: "g" }, "t", 1), {
            is: "NONE",
          });
          await gets(first.produce("other", ["x"]));
          await gets(first.end(true));
        },
        staysFull: true,
      };
    },
  },
  {
    name: "idempotent producers",
    covers: ["kafka_producers"],
    node,
    limit: /idempotent producers.*--memory-limit/,
    async begin(stage) {
      const begun = await startProducer(stage.client, "begun");
      await gets(begun.produce("other", ["x"]));
      const send = async (topic: string, id: number, sequence = 0, client = stage.client) => {
        const batch = batchOf(["x"], { producer: { id, epoch: 0, sequence } });
        const { errorCode, errorMessage } = await produce(client, topic, batch);
        return errorCode === 0 ? undefined : `${errorMessage}`;
      };
      return {
        add: (index) => send("t", index),
        async other() {
          const stranger = await stage.connect(await stage.token("other"));
          assert.equal(await send("t", 1_000_001, 0, stranger), undefined);
          assert.equal(await send("other", 1_000_000), undefined);
        },
        async finish() {
          assert.equal(await send("t", 0, 1), undefined);
          await gets(begun.produce("t", ["x"]));
          await gets(begun.end(true));
        },
        staysFull: true,
      };
    },
  },
  {
    name: "committed and pending offsets",
    covers: ["kafka_offsets"],
    node: { clientStateBytesMax: 32 * KIB },
    limit: /memory for the offsets of Kafka's groups.*--memory-limit/,
    async begin(stage) {
      const save = async (groupId: string, topic = "t", offset = 0, metadata = "") =>
        nameOfCode(await commit(stage.client, { groupId }, topic, offset, metadata));
      await eventually("the coordinator", () => save("running"), { is: "NONE" });
      const producer = await startProducer(stage.client, "pipeline");
      await gets(producer.produce("other", ["x"]));
      return {
        add: async (index) => logged(stage, await save(`g${index}`), "INVALID_COMMIT_OFFSET_SIZE"),
        other: () => gets(save("new", "other")),
        async finish() {
          // Kafka Streams stores times in the metadata, so its length varies.
          await gets(save("running", "t", 1, "longer"));
          await gets(producer.commitOffset({ groupId: "running" }, "t", 2));
          await gets(producer.end(true));
          await stage.client.call(DELETE_GROUPS, { groupsNames: ["g0", "g1", "g2"] });
        },
      };
    },
  },
  {
    name: "members of Kafka's groups",
    covers: ["kafkaGroupBytesMax", "kafka_members"],
    node: { kafkaGroupBytesMax: 64 * KIB },
    limit: /64 ?KiB of memory for Kafka's groups.*--memory-limit/,
    async begin(stage) {
      const { client } = stage;
      const { groupId, memberId } = await joinAlone(client, "running", ["t"]);
      const spare = await joinAlone(client, "spare", ["t"]);
      return {
        async add(index) {
          const { errorCode } = await join(client, `g${index}`, ["t"]);
          return logged(stage, nameOfCode(errorCode), "GROUP_MAX_SIZE_REACHED");
        },
        other: async () => joinAlone(await stage.connect(await stage.token("other")), "new", ["t"]),
        async finish() {
          // In a rebalance, a member's subscription and its assignment can both grow.
          const joined = await join(client, groupId, ["t", "other"], { memberId });
          assert.equal(nameOfCode(joined.errorCode), "NONE");
          const assignments = [{ memberId, assignment: new Uint8Array(KIB) }];
          const { generationId } = joined;
          const synced = await client.call(SYNC_GROUP, {
            groupId,
            memberId,
            generationId,
            assignments,
          });
          assert.equal(nameOfCode(synced.errorCode), "NONE");
          for (const member of [spare, { groupId, memberId }])
            await client.call(LEAVE_GROUP, { groupId: member.groupId, members: [member] });
        },
      };
    },
  },
];
