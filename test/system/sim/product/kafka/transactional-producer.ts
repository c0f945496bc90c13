import type { KafkaCodeName } from "../../../../../src/base/kafka-errors.ts";
import {
  ADD_OFFSETS_TO_TXN,
  ADD_PARTITIONS_TO_TXN,
  END_TXN,
  INIT_PRODUCER_ID,
  TXN_OFFSET_COMMIT,
} from "../../../../../src/kafka/gen/messages.ts";
import type { ActorContext } from "../actor-context.ts";
import type { TopicHistory } from "../history.ts";
import type { Sent } from "../ledger.ts";
import type { Transaction } from "../transactions/checker.ts";
import { type KafkaClient, RETRIABLE } from "./client.ts";
import type { Commit } from "./commits.ts";
import { CoordinatorClient } from "./coordinator-client.ts";
import { FENCED, type GroupClient, type Membership } from "./group-client.ts";
import { produceOnce } from "./produce.ts";

/** The versions of the requests in each version of the protocol (KIP-890). */
export const API_VERSIONS = {
  1: { produce: 11, offsets: 3, end: 3 },
  2: { produce: 12, offsets: 5, end: 5 },
} as const;

export interface ProducerOptions {
  readonly name: string;
  readonly version: 1 | 2;
  readonly timeoutMs: number;
}

type Result = KafkaCodeName | "retry";

/** As `max.block.ms`. */
const BLOCK_MS = 15_000;

const OUTDATED = ["PRODUCER_FENCED", "INVALID_PRODUCER_EPOCH"] as const;
const BUSY = "CONCURRENT_TRANSACTIONS";
const NO_EPOCH = { producerId: -1, producerEpoch: -1 };

/** A transactional producer. An error that would stop a real one is a violation, unless it says that the producer is fenced. */
export class TransactionalProducer {
  readonly client: KafkaClient;
  readonly options: ProducerOptions;
  /** The present transaction. */
  transaction: Transaction;
  /** An InitProducerId got no response. Whenever it arrives, it fences this producer. */
  mayFenceItself = false;
  readonly #world: ActorContext;
  readonly #coordinator: CoordinatorClient;
  readonly #startedUs: number;
  readonly #sequences = new Map<string, number>();
  /** The partitions and groups that version 1 has added to the transaction. */
  readonly #added = new Set<string>();
  #epoch = NO_EPOCH;
  #needsEpoch = true;

  constructor(client: KafkaClient, options: ProducerOptions) {
    this.client = client;
    this.options = options;
    this.#world = client.world;
    this.#startedUs = client.world.nowUs;
    this.#coordinator = new CoordinatorClient(client, options.name, "transaction");
    this.transaction = client.world.transactions.begin();
  }

  get identity() {
    return { transactionalId: this.options.name, ...this.#epoch };
  }

  /** Begins a transaction, in a new epoch if the last one has failed. This and the next two return false after an error. */
  async begin(): Promise<boolean> {
    this.transaction = this.#world.transactions.begin();
    this.#added.clear();
    if (!this.#needsEpoch) return true;
    const request = { ...this.identity, transactionTimeoutMs: this.options.timeoutMs };
    const code = await this.#retry(async () => {
      const response = await this.#coordinator.call(INIT_PRODUCER_ID, request);
      if (response?.errorCode === 0) this.#adopt(response);
      else this.mayFenceItself = true;
      return this.#judge("InitProducerId", response);
    });
    this.#needsEpoch = code !== "NONE";
    // The application creates a new producer.
    if (code !== "NONE") this.#epoch = NO_EPOCH;
    return code === "NONE";
  }

  async send(topic: TopicHistory, records: readonly Sent[]): Promise<boolean> {
    const { client } = this;
    const [{ name }, index] = [topic.whole, topic.partition ?? 0];
    this.#world.transactions.add(this.transaction, records);
    const key = `${name} ${index}`;
    if (!(await this.#add(key, () => this.#addPartition(name, index)))) return false;
    const { transactionalId, producerId: id, producerEpoch: epoch } = this.identity;
    const sequence = this.#sequences.get(key) ?? 0;
    this.#sequences.set(key, sequence + records.length);
    const options = {
      transactionalId,
      producer: { id, epoch, sequence },
      version: this.#versions.produce,
    };
    const result = await this.#retry(async () => {
      if (topic.isDeleting) return "UNKNOWN_TOPIC_ID";
      const leader = client.placesOf(name)[index]?.leader;
      if (leader === undefined) return "retry";
      const code = await produceOnce(client, leader, { name, index }, records, options);
      if (code === "NONE") return code;
      client.distrust();
      if (code === "unknown" || [...RETRIABLE, BUSY, "NOT_ENOUGH_REPLICAS"].includes(code))
        return "retry";
      const isReplaced = this.#world.witness
        .named(name, this.#startedUs)
        .some((one) => one.isDeleting);
      if (!isReplaced) client.expect(`Produce of ${transactionalId}`, code, OUTDATED);
      return code;
    });
    return result === "NONE";
  }

  async sendOffsets(
    group: GroupClient,
    { generation, ...member }: Membership,
    commits: readonly Commit[],
  ): Promise<boolean> {
    const names = { ...this.identity, groupId: group.group.id };
    const addGroup = async () =>
      this.#judge(
        "AddOffsetsToTxn",
        await this.#coordinator.call(ADD_OFFSETS_TO_TXN, names, { version: 3 }),
      );
    if (!(await this.#add(names.groupId, addGroup))) return false;
    const topics = Array.from(
      Map.groupBy(commits, ({ topic }) => topic.whole.name),
      ([name, some]) => ({
        name,
        partitions: some.map(({ topic, offset, id }) => ({
          partitionIndex: topic.partition ?? 0,
          committedOffset: offset,
          committedMetadata: id,
        })),
      }),
    );
    const request = { ...names, ...member, generationIdOrMemberEpoch: generation, topics };
    const code = await this.#retry(async () => {
      const response = await group.call(TXN_OFFSET_COMMIT, request, {
        version: this.#versions.offsets,
      });
      const results = response?.topics.flatMap(({ partitions }) => partitions) ?? [];
      const worst = results.find(({ errorCode }) => errorCode !== 0) ?? results[0];
      const what = `TxnOffsetCommit ${commits.map(({ id }) => id)} of ${this.transaction.name}`;
      return group.judge(what, worst, [...OUTDATED, ...FENCED, BUSY, "UNKNOWN_TOPIC_OR_PARTITION"]);
    });
    if (code !== "retry" && FENCED.includes(code))
      this.#world.count("transactions: former member fenced");
    return code === "NONE";
  }

  /** @returns "retry" if the outcome is still unknown */
  async end(committed: boolean): Promise<Result> {
    const {
      transaction,
      identity,
      options: { version },
    } = this;
    const world = this.#world;
    if (version === 1 && this.#added.size === 0) return "NONE";
    let isInDoubt = transaction.isCommitRequested;
    transaction.isCommitRequested ||= committed;
    const result = await this.#retry(async () => {
      const response = await this.#coordinator.call(
        END_TXN,
        { ...identity, committed },
        { version: this.#versions.end },
      );
      if (response?.errorCode === 0 && version === 2) {
        this.#adopt(response);
        transaction.endedUs = world.nowUs;
      }
      const code = this.#judge(`EndTxn (${committed}) of ${transaction.name}`, response);
      isInDoubt ||= code === "retry" || code === BUSY;
      return code;
    });
    if (result === "NONE") {
      if (committed) world.transactions.acknowledge(transaction);
      world.count(`transactions: ${committed ? "commit" : "abort"} in version ${version}`);
    } else if (!isInDoubt) world.transactions.refuse(transaction);
    return result;
  }

  /** As Flink after a crash: another process, which knows only the saved epoch and speaks version 1. */
  resumedBy(client: KafkaClient): TransactionalProducer {
    const resumed = new TransactionalProducer(client, { ...this.options, version: 1 });
    resumed.transaction = this.transaction;
    resumed.#epoch = this.#epoch;
    resumed.#added.add("unknown");
    return resumed;
  }

  get #versions() {
    return API_VERSIONS[this.options.version];
  }

  #adopt({ producerId, producerEpoch }: typeof NO_EPOCH): void {
    if (producerEpoch !== this.#epoch.producerEpoch) this.#sequences.clear();
    this.#epoch = { producerId, producerEpoch };
  }

  async #add(key: string, request: () => Promise<Result>): Promise<boolean> {
    if (this.options.version === 2 || this.#added.has(key)) return true;
    if ((await this.#retry(request)) === "NONE") this.#added.add(key);
    return this.#added.has(key);
  }

  async #addPartition(name: string, index: number): Promise<Result> {
    const request = {
      v3AndBelowTransactionalId: this.options.name,
      v3AndBelowProducerId: this.#epoch.producerId,
      v3AndBelowProducerEpoch: this.#epoch.producerEpoch,
      v3AndBelowTopics: [{ name, partitions: [index] }],
    };
    const response = await this.#coordinator.call(ADD_PARTITIONS_TO_TXN, request, { version: 3 });
    const result = response?.resultsByTopicV3AndBelow[0]?.resultsByPartition[0];
    return this.#judge(
      "AddPartitionsToTxn",
      result && { errorCode: result.partitionErrorCode },
      "UNKNOWN_TOPIC_OR_PARTITION",
    );
  }

  #judge(
    api: string,
    result: { readonly errorCode: number } | undefined,
    ...expected: KafkaCodeName[]
  ) {
    return this.#coordinator.judge(`${api} with epoch ${this.#epoch.producerEpoch}`, result, [
      ...OUTDATED,
      BUSY,
      ...expected,
    ]);
  }

  async #retry(attempt: () => Promise<Result>): Promise<Result> {
    const world = this.#world;
    for (
      const endUs = world.nowUs + BLOCK_MS * 1_000;
      world.nowUs < endUs;
      await world.sleep(50, 300)
    ) {
      const code = await attempt();
      // In version 1, no server can tell a delayed request from one of the next transaction, unless the epochs differ.
      this.#needsEpoch ||= code === "retry" && this.options.version === 1;
      if (code === "retry" || code === BUSY) continue;
      this.#needsEpoch ||= code !== "NONE";
      if (OUTDATED.some((one) => one === code)) world.count("transactions: producer fenced");
      return code;
    }
    this.#needsEpoch = true;
    return "retry";
  }
}
