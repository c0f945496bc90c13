import assert from "node:assert/strict";
import * as APIS from "../../../../src/kafka/gen/messages.ts";
import { TRANSACTIONAL_ID_LENGTH_MAX } from "../../../../src/topics/transactions/transactional-ids.ts";
import { addPartitionsRequest, startProducer } from "../../../kafka/support/transactions.ts";
import { list, NO_TOPIC, names, prepared, row, WIDE, wide, withToken } from "./kafka-rows.ts";
import type { Row } from "./row.ts";
import type { Scene } from "./scene.ts";

/** Only the caller with a token owns the transaction. */
const OF_OWNER = { expected: /^(?:ok|INVALID_PRODUCER_ID_MAPPING|COORDINATOR_LOAD_IN_PROGRESS)$/ };

function longest(name: string): string {
  return name.padEnd(TRANSACTIONAL_ID_LENGTH_MAX, "€");
}

/** An open transaction that includes all partitions of {@link WIDE}. */
function wideTransaction(scene: Scene) {
  return scene.once("kafka-transaction", async () => {
    const partitions = list(await wide(scene), (at) => at);
    return await withToken(scene, async (client) => {
      const producer = await startProducer(client, longest("wide"));
      assert.match(await producer.addPartitions(WIDE, partitions), /^NONE/);
      return { ...producer.identity, partitions };
    });
  });
}

function partitionsOf(count: number) {
  return { topics: [{ name: WIDE, partitionIndexes: list(count, (at) => at) }] };
}

export const KAFKA_TRANSACTION_ROWS: readonly Row[] = [
  prepared(
    APIS.INIT_PRODUCER_ID,
    { variant: "of a Txn", expected: /^(?:ok|CONCURRENT_TRANSACTIONS)$/ },
    async (scene) => {
      await wideTransaction(scene);
      return ({ callerName }) => ({
        transactionalId: longest(callerName),
        transactionTimeoutMs: 1,
      });
    },
  ),
  prepared(APIS.ADD_PARTITIONS_TO_TXN, { ...OF_OWNER, version: 3 }, async (scene) => {
    const open = await wideTransaction(scene);
    return ({ items }) =>
      addPartitionsRequest(
        open,
        WIDE,
        list(items, (at) => at % open.partitions.length),
      );
  }),
  prepared(APIS.ADD_OFFSETS_TO_TXN, OF_OWNER, async (scene) => {
    const open = await wideTransaction(scene);
    return () => ({ ...open, groupId: "x".repeat(30_000) });
  }),
  // A producer that is refused asks the coordinator for every partition each time, and leaves no state.
  prepared(
    APIS.TXN_OFFSET_COMMIT,
    {
      version: 5,
      expected:
        /^(?:,?(?:INVALID_PRODUCER_EPOCH|INVALID_COMMIT_OFFSET_SIZE|COORDINATOR_LOAD_IN_PROGRESS))+$/,
    },
    async (scene) => {
      const open = await wideTransaction(scene);
      const partitions = open.partitions.map((partitionIndex) => ({ partitionIndex }));
      return () => ({
        ...open,
        producerId: 1,
        groupId: "kafka-pending",
        topics: [{ name: WIDE, partitions }],
      });
    },
  ),
  prepared(APIS.END_TXN, {}, async (scene) => {
    const { identity } = await withToken(scene, (client) =>
      startProducer(client, longest("ended")),
    );
    return () => identity;
  }),
  prepared(
    APIS.DESCRIBE_TRANSACTIONS,
    { expected: /TRANSACTIONAL_ID_NOT_FOUND$/ },
    async (scene) => {
      const { transactionalId } = await wideTransaction(scene);
      return ({ items }) => ({ transactionalIds: [transactionalId, ...names(items)] });
    },
  ),
  prepared(APIS.LIST_TRANSACTIONS, {}, async (scene) => {
    await withToken(scene, async (client) => {
      for (const name of names(Math.min(1_000, scene.scale.listItems)))
        await startProducer(client, longest(name));
    });
    return ({ items }) => ({ stateFilters: [...names(items), "Empty"] });
  }),
  row(APIS.DESCRIBE_PRODUCERS, NO_TOPIC, ({ items }) => partitionsOf(items)),
  row(
    APIS.WRITE_TXN_MARKERS,
    { expected: /^INVALID_TXN_STATE(?:,UNKNOWN_TOPIC_OR_PARTITION)?$/ },
    ({ items }) => ({ markers: [partitionsOf(items >> 4)] }),
  ),
];
