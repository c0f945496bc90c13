/** Transactions in both versions of KIP-890: the codes for repeated, late and fenced requests, and what readers see. */
import assert from "node:assert/strict";
import * as messages from "../../../../../src/kafka/gen/messages.ts";
import { TRANSACTION_COORDINATOR, TRANSACTIONAL } from "../tools/requests.ts";
import {
  HIGHEST_TIME,
  LATEST,
  outcome,
  recentBatch,
  type Scenario,
  type ServerUnderTest,
  settled,
} from "./scenario.ts";

const READ_COMMITTED = 1;
/**
 * Code 120 is TRANSACTION_ABORTABLE. Kafka replaces it with INVALID_TXN_STATE for old requests, except when it verifies
 * one in a batch that began with a new request of another scenario.
 */
const RETRIABLE = /CONCURRENT_TRANSACTIONS|COORDINATOR|`120`/;

type Version = 1 | 2;

export const TRANSACTION_SCENARIOS: readonly Scenario[] = [
  ...([1, 2] as const).map((version) => ({
    name: `transactions of version ${version}`,
    run: (server: ServerUnderTest) => sendLateRequests(server, version),
  })),
  { name: "visibility of transactions", run: observeTransaction },
  { name: "searches and deletions during transactions", run: searchAndDelete },
  { name: "topics that are recreated during transactions", run: recreateTopics },
];

/** A producer on a single server. Its transactional ID is also the name of its topic and of its group. */
class WireProducer {
  readonly #server: ServerUnderTest;
  readonly #version: Version;
  #identity: { transactionalId: string; producerId: number; producerEpoch: number };
  #sequence = 0;

  constructor(server: ServerUnderTest, transactionalId: string, version: Version) {
    this.#server = server;
    this.#version = version;
    this.#identity = { transactionalId, producerId: -1, producerEpoch: -1 };
  }

  /** A repeated call claims the present epoch, as a client does to recover from an error. */
  init(transactionTimeoutMs = 600_000): Promise<string> {
    return retried(async () => {
      const key = { key: this.#identity.transactionalId, keyType: TRANSACTION_COORDINATOR };
      await this.#server.call(messages.FIND_COORDINATOR, key, 3);
      const response = await this.#server.call(
        messages.INIT_PRODUCER_ID,
        { ...this.#identity, transactionTimeoutMs },
        4,
      );
      const { errorCode, producerId, producerEpoch } = response;
      if (errorCode === 0) this.#identity = { ...this.#identity, producerId, producerEpoch };
      return response;
    });
  }

  /** Starts a transaction with one record. */
  async begin(timeoutMs?: number): Promise<this> {
    assert.equal(await this.init(timeoutMs), "accepted");
    if (this.#version === 1) assert.equal(await this.addPartition(), "accepted");
    // A short timeout may have passed already.
    const result = await this.produce();
    if (timeoutMs === undefined) assert.equal(result, "accepted");
    return this;
  }

  addPartition(): Promise<string> {
    const { transactionalId, producerId, producerEpoch } = this.#identity;
    const fields = {
      v3AndBelowTransactionalId: transactionalId,
      v3AndBelowProducerId: producerId,
      v3AndBelowProducerEpoch: producerEpoch,
      v3AndBelowTopics: [{ name: transactionalId, partitions: [0] }],
    };
    return retried(async () => {
      const response = await this.#server.call(messages.ADD_PARTITIONS_TO_TXN, fields, 3);
      return {
        errorCode:
          response.resultsByTopicV3AndBelow[0]?.resultsByPartition[0]?.partitionErrorCode ?? NaN,
      };
    });
  }

  produce(): Promise<string> {
    const { transactionalId, producerId: id, producerEpoch: epoch } = this.#identity;
    const producer = { id, epoch, sequence: this.#sequence++ };
    const records = recentBatch(["a"], { attributes: TRANSACTIONAL, producer });
    const topicData = [{ name: transactionalId, partitionData: [{ index: 0, records }] }];
    const fields = { transactionalId, acks: -1, timeoutMs: 30_000, topicData };
    return retried(async () => {
      const { responses } = await this.#server.call(
        messages.PRODUCE,
        fields,
        this.#version === 1 ? 9 : 12,
      );
      return responses[0]?.partitionResponses[0];
    });
  }

  commitOffset(committedOffset: number): Promise<string> {
    const name = this.#identity.transactionalId;
    const topics = [{ name, partitions: [{ partitionIndex: 0, committedOffset }] }];
    const fields = { ...this.#identity, groupId: name, topics };
    return retried(async () => {
      const response = await this.#server.call(
        messages.TXN_OFFSET_COMMIT,
        fields,
        this.#version === 1 ? 3 : 5,
      );
      return response.topics[0]?.partitions[0];
    });
  }

  /** Ignores the new epoch, so that further requests look like delayed ones. */
  end(committed: boolean): Promise<string> {
    return retried(() =>
      this.#server.call(
        messages.END_TXN,
        { ...this.#identity, committed },
        this.#version === 1 ? 3 : 5,
      ),
    );
  }
}

async function retried(send: () => Promise<Parameters<typeof outcome>[0]>): Promise<string> {
  let result = "";
  await settled(false, async () => {
    result = outcome(await send());
    return RETRIABLE.test(result);
  });
  return result;
}

async function stateOf(server: ServerUnderTest, name: string): Promise<string> {
  const {
    transactionStates: [state],
  } = await server.call(messages.DESCRIBE_TRANSACTIONS, { transactionalIds: [name] }, 0);
  return outcome(state, state?.transactionState);
}

async function sendLateRequests(server: ServerUnderTest, version: Version): Promise<void> {
  const note = (name: string, result: string) =>
    server.note(`${name}, in version ${version} of transactions`, result);
  const name = await server.create(`transactions-${version}`);
  const newProducer = () => new WireProducer(server, name, version);

  const idle = newProducer();
  await idle.init();
  note("A commit without a transaction", await idle.end(true));
  note("An abort without a transaction", await idle.end(false));

  for (const [ending, committed] of [
    ["a commit", true],
    ["an abort", false],
  ] as const) {
    const producer = await newProducer().begin();
    note(`The response to ${ending}`, await producer.end(committed));
    note(`A repeat of ${ending}`, await producer.end(committed));
    note(`The opposite decision after ${ending}`, await producer.end(!committed));
    note(`A late batch after ${ending}`, await producer.produce());
    note(`A late offset after ${ending}`, await producer.commitOffset(1));
    note(`The state after ${ending}`, await stateOf(server, name));
  }

  const noteRefusals = async (when: string, producer: WireProducer) => {
    if (version === 1) note(`AddPartitionsToTxn ${when}`, await producer.addPartition());
    note(`A batch ${when}`, await producer.produce());
    note(`An offset ${when}`, await producer.commitOffset(1));
    note(`A commit ${when}`, await producer.end(true));
    note(`An abort ${when}`, await producer.end(false));
    note(`InitProducerId ${when}`, await producer.init());
  };
  const fenced = await newProducer().begin();
  await newProducer().init();
  await noteRefusals("of a fenced producer", fenced);
  const expired = await newProducer().begin(2_000);
  note("The state after a timeout", await settled("CompleteAbort", () => stateOf(server, name)));
  await noteRefusals("after a timeout", expired);
}

async function observeTransaction(server: ServerUnderTest): Promise<void> {
  const name = await server.create("visibility");
  const noteOffsets = async (when: string) => {
    const latest = [{ name, partitions: [{ partitionIndex: 0, timestamp: LATEST }] }];
    const listed = await server.call(
      messages.LIST_OFFSETS,
      { replicaId: -1, isolationLevel: READ_COMMITTED, topics: latest },
      8,
    );
    const ends = [listed.topics[0]?.partitions[0]?.offset, await server.offsetAt(name, LATEST)];
    server.note(
      `The stable offset and the end offset ${when} a transaction with one record`,
      ends.join(" and "),
    );
    for (const requireStable of [false, true]) {
      const topics = [{ name, partitionIndexes: [0] }];
      const fetched = await server.call(
        messages.OFFSET_FETCH,
        { groupId: name, topics, requireStable },
        7,
      );
      const partition = fetched.topics[0]?.partitions[0];
      server.note(
        `OffsetFetch ${when} a transaction, with \`require_stable=${requireStable}\``,
        outcome(partition, `${partition?.committedOffset}`),
      );
    }
  };
  const producer = await new WireProducer(server, name, 2).begin();
  server.note("An offset in a transaction", await producer.commitOffset(1));
  await noteOffsets("during");
  await producer.end(true);
  await settled("CompleteCommit", () => stateOf(server, name));
  await noteOffsets("after");

  for (const minutes of [0, 15, 60, 61]) {
    server.note(
      `A transaction timeout of ${minutes} minutes`,
      await new WireProducer(server, name, 2).init(minutes * 60_000),
    );
  }
  const claim = {
    transactionalId: name,
    transactionTimeoutMs: 60_000,
    producerId: 0,
    producerEpoch: 0,
  };
  server.note(
    "InitProducerId with another producer ID",
    outcome(await server.call(messages.INIT_PRODUCER_ID, claim, 4)),
  );
  server.note("DescribeTransactions for an unknown ID", await stateOf(server, "unknown"));
}

async function searchAndDelete(server: ServerUnderTest): Promise<void> {
  const name = await server.create("searched");
  const noteSearches = async (record: string) => {
    for (const [isolationLevel, level] of ["read_uncommitted", "read_committed"].entries()) {
      for (const [what, timestamp] of Object.entries({ a: 1, "the highest": HIGHEST_TIME })) {
        const topics = [{ name, partitions: [{ partitionIndex: 0, timestamp }] }];
        const fields = { replicaId: -1, isolationLevel, topics };
        const found = (await server.call(messages.LIST_OFFSETS, fields, 8)).topics[0]
          ?.partitions[0];
        server.note(
          `A search for ${what} time with \`${level}\`, if the only record is ${record}`,
          outcome(found, `${found?.offset}`),
        );
      }
    }
  };
  const producer = await new WireProducer(server, name, 2).begin();
  await noteSearches("open");
  await producer.end(false);
  await settled("CompleteAbort", () => stateOf(server, name));
  await noteSearches("aborted");

  for (const offset of [1, LATEST]) {
    const topic = await server.create(`trimmed${offset}`);
    await new WireProducer(server, topic, 2).begin();
    server.note(
      `DeleteRecords before offset ${offset}, if the only record is open`,
      await server.deleteRecords(topic, offset),
    );
  }
}

async function recreateTopics(server: ServerUnderTest): Promise<void> {
  for (const version of [1, 2] as const) {
    const name = await server.create(`recreated-${version}`);
    const producer = await new WireProducer(server, name, version).begin();
    await server.call(messages.DELETE_TOPICS, { topicNames: [name], timeoutMs: 30_000 }, 5);
    await settled(false, async () => (await server.describe(name)).errorCode === 0);
    await server.create(name);
    const when = `after its topic was recreated, in version ${version} of transactions`;
    server.note(`A batch ${when}`, await producer.produce());
    server.note(`A commit ${when}`, await producer.end(true));
  }
}
