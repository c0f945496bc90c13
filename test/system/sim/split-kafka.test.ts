// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { KAFKA_CODES as CODES } from "../../../src/base/kafka-errors.ts";
import { allPartitions, partitionOfKey } from "../../../src/base/partitions.ts";
import type { Transactions } from "../../../src/cluster/transactions/transactions.ts";
import * as APIS from "../../../src/kafka/gen/messages.ts";
import type { Machine } from "../../../src/testing/sim-machine.ts";
import {
  CLUSTER_TOPIC_NAME,
  TRANSACTIONS_TOPIC_NAME,
} from "../../../src/topics/definitions/names.ts";
import { fetchFrom, readBatches } from "../../kafka/support/batches.ts";
import { joinAlone } from "../../kafka/support/groups.ts";
import { WireProducer } from "../../kafka/support/transactions.ts";
import { ConnectionClosed, WireClient } from "../../kafka/support/wire-client.ts";
import { COUNT, failsWith, type PartitionedClients, simulated } from "./partitioned-clients.ts";

const keyIn = (partition: number, nth = 0) =>
  allPartitions(200)
    .map((at) => `key-${at}`)
    .filter((key) => partitionOfKey(Buffer.from(key), 2 * COUNT) === partition)[nth] ??
  assert.fail();

/** Both are in partition 0 of `events`, and a split moves the second one. */
const [STAYS, MOVES] = [keyIn(0), keyIn(COUNT)];
const BOTH = [{ key: STAYS }, { key: MOVES }];

class Scene {
  readonly #world: PartitionedClients;
  readonly #host;

  constructor(world: PartitionedClients) {
    this.#world = world;
    this.#host = world.cluster.addHost("kafka");
  }

  async connect({ address }: Machine): Promise<WireClient> {
    const { cluster } = this.#world;
    const client = new WireClient(cluster.dialKafka(this.#host, address) ?? assert.fail());
    await client.authenticate(cluster.administratorToken);
    return client;
  }

  /** Sends each request to the present leader, on a new connection. */
  at(topic: string): WireClient {
    const { cluster } = this.#world;
    const call: WireClient["call"] = async (...request) => {
      await this.#world.until(() => cluster.leaderOf(topic));
      const client = await this.connect(cluster.leaderOf(topic) ?? assert.fail());
      return await client.call(...request).finally(() => client.close());
    };
    return { call } as WireClient;
  }

  async producer(name: string): Promise<WireProducer> {
    const producer = new WireProducer(this.at(CLUSTER_TOPIC_NAME), name);
    await this.#world.until(async () => (await producer.findCoordinator()).errorCode === 0);
    producer.client = this.at(TRANSACTIONS_TOPIC_NAME);
    assert.equal(await producer.init(), "NONE");
    return producer;
  }

  /** Begins a transaction with both keys. */
  async open(name: string): Promise<WireProducer> {
    const producer = await this.producer(name);
    assert.equal(await producer.copy(this.at("events~0")).produce("events", BOTH), "NONE");
    return producer;
  }

  async split(): Promise<void> {
    await this.#world.rpc.topics.addPartitions({ topic: "events", partitions: 2 * COUNT });
  }

  /** The offsets of the committed records, and the last stable offset. */
  async read(partition: number) {
    const client = this.at(`events~${partition}`);
    const fetched = await fetchFrom(client, "events", 0, { partition, isolationLevel: 1 });
    assert.equal(fetched.errorCode, 0);
    return [fetched.records.map(({ offset }) => offset), fetched.lastStableOffset];
  }
}

test("an operator lists and aborts an inherited transaction in a child, and deletes a topic that has one", () =>
  simulated(
    1,
    1,
    async (world) => {
      const [scene, { transactions, topics }] = [new Scene(world), world.rpc];
      await topics.createTopic({ topic: "other" });
      const [aborted, marked, kept] = [
        await scene.open("a"),
        await scene.open("m"),
        await scene.open("k"),
      ];
      assert.equal(await kept.copy(scene.at("other")).produce("other", ["kept"]), "NONE");
      await scene.split();
      const child = `events~${COUNT}`;
      const list = async () =>
        (await transactions.listTransactions({ topic: "events" })).list?.transactions ?? [];
      const listed = (await list()).filter(({ transactionalId }) => transactionalId === "a");
      assert.deepEqual(listed.map(({ topic }) => topic).sort(), ["events~0", child]);
      await transactions.abortTransaction({
        topic: child,
        transaction: listed[0]?.transaction ?? "",
      });
      assert.notEqual(await aborted.end(true), "NONE");

      const inChild = [{ name: "events", partitionIndexes: [COUNT] }];
      const described = await scene.at(child).call(APIS.DESCRIBE_PRODUCERS, { topics: inChild });
      assert.deepEqual(
        described.topics[0]?.partitions[0]?.activeProducers.map((one) => [
          one.producerId,
          one.currentTxnStartOffset,
        ]),
        [
          [marked.identity.producerId, 2],
          [kept.identity.producerId, 4],
        ],
      );
      const markers = [{ ...marked.identity, transactionResult: false, topics: inChild }];
      await scene.at(child).call(APIS.WRITE_TXN_MARKERS, { markers });
      await world.sleep(2_000);
      for (const partition of [0, COUNT]) assert.deepEqual(await scene.read(partition), [[], 4]);

      await topics.deleteTopic({ topic: "events" });
      assert.equal(await kept.end(true), "NONE");
      await world.sleep(2_000);
      assert.equal((await world.rpc.log.consume({ topic: "other" })).records.length, 1);
      assert.deepEqual((await transactions.listClusterTransactions({})).list?.transactions, []);
    },
    1,
  ));

test("a child without a leader gets the outcomes of its inherited transactions later", () =>
  simulated(
    2,
    1,
    async (world) => {
      const scene = new Scene(world);
      const [aborted, committed] = [await scene.open("a"), await scene.open("c")];
      await scene.split();
      const machine = world.leaderOf(0);
      const transactions = world.cluster.nodeOf(machine)?.cluster.transactions as Transactions;
      const [{ calls }, childId] = [transactions, transactions.partitionIdOf(`events~${COUNT}`)];
      const call = calls.call.bind(calls);
      // Until the restart, the parent finds no leader of the child.
      calls.call = (id, ...rest) => call(id === childId ? Number.MAX_SAFE_INTEGER : id, ...rest);
      await Promise.all([aborted.end(false), committed.end(true)]);
      // The child asks the coordinator meanwhile, and must not take the commit to be abandoned.
      await world.sleep(20_000);
      assert.deepEqual(await scene.read(0), [[2], 4]);
      assert.deepEqual(await scene.read(COUNT), [[], 0]);
      machine.crash();
      machine.start();
      await world.sleep(5_000);
      assert.deepEqual(await scene.read(COUNT), [[3], 4]);
    },
    1,
  ));

test("a consumer is told to rewind only when no follower serves the foreign records", () =>
  simulated(
    3,
    3,
    async (world) => {
      const [scene, { cluster }] = [new Scene(world), world];
      await world.produce([STAYS, MOVES]);
      const producer = await scene.producer("pipeline");
      const busy = ["events~0", CLUSTER_TOPIC_NAME].map((one) => cluster.leaderOf(one));
      const idle = cluster.machines.filter((one) => !busy.includes(one));
      const follower =
        idle.find((one) => one !== cluster.leaderOf(TRANSACTIONS_TOPIC_NAME)) ??
        idle[0] ??
        assert.fail();
      const fetch = async (partition = 0) => {
        const options = { partition, rackId: follower.name, isolationLevel: 1 };
        const { records } = await fetchFrom(await scene.connect(follower), "events", 0, options);
        return records.map(({ key }) => key);
      };
      assert.deepEqual(await fetch(), [STAYS, MOVES]);
      // The follower is cut off when it has agreed to the split.
      const splitting = scene.split();
      const countOn = (one: Machine) =>
        cluster.nodeOf(one)?.cluster.kafka.topic("events")?.partitionCount;
      while (cluster.machines.every((one) => countOn(one) === COUNT)) await world.sleep(0.05);
      const heal = cluster.isolate(follower);
      splitting.catch(() => {});
      await world.sleep(300);
      assert.deepEqual(await fetch(), [STAYS, MOVES]);
      producer.client = scene.at(CLUSTER_TOPIC_NAME);
      const stage = () => producer.commitOffset({ groupId: "g" }, "events", 2);
      await world.until(async () => {
        const code = await stage();
        assert.ok(["ILLEGAL_GENERATION", "COORDINATOR_LOAD_IN_PROGRESS"].includes(code), code);
        return code === "ILLEGAL_GENERATION";
      });
      const tryFetch = (partition = 0) =>
        fetch(partition).catch((thrown) =>
          thrown instanceof ConnectionClosed ? [] : Promise.reject(thrown),
        );
      assert.deepEqual(await tryFetch(), []);
      heal();
      await world.until(async () => (await tryFetch()).length + (await tryFetch(COUNT)).length > 1);
      assert.deepEqual([await fetch(), await fetch(COUNT)], [[STAYS], [MOVES]]);
    },
    3,
    true,
  ));

test("a share consumer acknowledges after a split what it has acquired before, and a fetch session passes foreign records", () =>
  simulated(
    4,
    1,
    async (world) => {
      const scene = new Scene(world);
      const client = await scene.connect(world.leaderOf(0));
      const member = { groupId: "s", memberId: "m", subscribedTopicNames: ["events"] };
      const { assignment } = await client.call(APIS.SHARE_GROUP_HEARTBEAT, member);
      const topicId = assignment?.topicPartitions[0]?.topicId ?? assert.fail();
      let shareSessionEpoch = 0;
      const share = async (
        partitionIndex: number,
        acknowledgementBatches: {
          firstOffset: number;
          lastOffset: number;
          acknowledgeTypes: number[];
        }[] = [],
      ) => {
        const topics = [{ topicId, partitions: [{ partitionIndex, acknowledgementBatches }] }];
        const request = {
          ...member,
          topics,
          maxRecords: 9,
          maxWaitMs: 5_000,
          shareSessionEpoch: shareSessionEpoch++,
        };
        const response = await client.call(APIS.SHARE_FETCH, request);
        const partitions = response.responses.flatMap((one) => one.partitions);
        assert.ok(
          !response.errorCode &&
            partitions.every((one) => !one.errorCode && !one.acknowledgeErrorCode),
        );
        return partitions.flatMap(({ partitionIndex: index, records }) =>
          readBatches(records).records.map(({ offset }) => `${index}:${offset}`),
        );
      };
      await world.produce([STAYS, MOVES, keyIn(COUNT, 1)]);
      assert.deepEqual(await share(0), ["0:0", "0:1", "0:2"]);

      const fetch = (fetchOffset: number, sessionId = 0, sessionEpoch = 0) => {
        const partitions = [{ partition: 0, fetchOffset, partitionMaxBytes: 100 }];
        const request = { sessionId, sessionEpoch, topics: [{ topic: "events", partitions }] };
        return client.call(APIS.FETCH, request, 12);
      };
      const { sessionId } = await fetch(0);
      await scene.split();
      await world.sleep(2_000);
      await world.produce([STAYS]);
      const fetched = (await fetch(1, sessionId, 1)).responses[0]?.partitions[0];
      assert.equal(fetched?.errorCode, CODES.NONE);
      assert.deepEqual(
        readBatches(fetched.records).records.map(({ offset }) => offset),
        [3],
      );

      // The last record is released, so only that one is delivered again, by the child.
      const settled = [{ firstOffset: 0, lastOffset: 2, acknowledgeTypes: [1, 1, 2] }];
      const later = [await share(0, settled)];
      await world.sleep(2_000);
      later.push(await share(COUNT), await share(COUNT));
      assert.deepEqual(later.flat().sort(), ["0:3", `${COUNT}:2`]);
    },
    1,
  ));

for (const protocol of ["classic", "consumer"]) {
  test(`a running ${protocol} group has an offset in every child, or prevents the split`, () =>
    simulated(5, 1, async (world) => {
      const scene = new Scene(world);
      const coordinator = scene.at(CLUSTER_TOPIC_NAME);
      const subscribe = async (groupId: string, topic: string) => {
        if (protocol === "classic") return await joinAlone(coordinator, groupId, [topic]);
        const member = { groupId, memberId: "m", rebalanceTimeoutMs: 1_000 };
        const request = { ...member, subscribedTopicNames: [topic] };
        const { memberEpoch } = await coordinator.call(APIS.CONSUMER_GROUP_HEARTBEAT, request);
        return { ...member, generationId: memberEpoch };
      };
      const offsetsOf = async (groupId: string, count: number) => {
        const topics = [{ name: "events", partitionIndexes: allPartitions(count) }];
        const found = await coordinator.call(APIS.OFFSET_FETCH, { groupId, topics }, 7);
        return found.topics[0]?.partitions.map(({ committedOffset }) => committedOffset);
      };
      // Partition 0 has no records left, 1 has two, and the others never had any.
      await world.produce([STAYS, MOVES, STAYS, keyIn(1), keyIn(1)]);
      await world.rpc.topics.trimTopic({ topic: "events~0", beforeOffset: 3n });
      const { generationId, ...member } = await subscribe("g", "events");
      await subscribe("other", "default");

      const refusal = /group "g" has members but no committed offset in "events~1".*Let it commit/;
      await failsWith(scene.split(), "SPLIT_BLOCKED", refusal);
      const grown = [{ name: "events", count: 2 * COUNT, assignments: null }];
      const { results } = await coordinator.call(APIS.CREATE_PARTITIONS, { topics: grown });
      assert.equal(results[0]?.errorCode, CODES.POLICY_VIOLATION);
      assert.match(results[0].errorMessage ?? "", refusal);
      assert.deepEqual(await offsetsOf("g", COUNT), Array(COUNT).fill(-1));

      const topics = [{ name: "events", partitions: [{ partitionIndex: 1, committedOffset: 1 }] }];
      const commit = { ...member, generationIdOrMemberEpoch: generationId, topics };
      await coordinator.call(APIS.OFFSET_COMMIT, commit, 9);
      await scene.split();
      await world.produce([MOVES]);
      const offsets = allPartitions(2 * COUNT).map((at) => [3, 1][at % COUNT] ?? 0);
      assert.deepEqual(await offsetsOf("g", 2 * COUNT), offsets);
      assert.deepEqual(await offsetsOf("other", 2 * COUNT), Array(2 * COUNT).fill(-1));
    }));
}

test("a member that has failed with its coordinator stops preventing a split", () =>
  simulated(
    6,
    1,
    async (world) => {
      const scene = new Scene(world);
      await world.produce([MOVES]);
      await joinAlone(scene.at(CLUSTER_TOPIC_NAME), "g", ["events"], { sessionTimeoutMs: 6_000 });
      const machine = world.leaderOf(0);
      machine.crash();
      machine.start();
      await world.sleep(10_000);
      // The error advises this call, which starts the coordinator.
      await failsWith(
        world.rpc.groups.getKafkaGroup({ topic: "events", group: "g" }),
        "GROUP_NOT_FOUND",
      );
      await scene.split();
    },
    1,
  ));
