import assert from "node:assert/strict";
import type { KafkaCodeName } from "../../../../../src/base/kafka-errors.ts";
import * as APIS from "../../../../../src/kafka/gen/messages.ts";
import type { ApiSpec, Init } from "../../../../../src/kafka/wire/schema.ts";
import { batchOf, readBatches, type TestRecord } from "../../../../kafka/support/batches.ts";
import { TRANSACTIONAL } from "../../../../kafka/support/transactions.ts";
import type { ActorContext } from "../actor-context.ts";
import { codeOf, KafkaClient, RETRIABLE } from "../kafka/client.ts";
import { CoordinatorClient } from "../kafka/coordinator-client.ts";
import { API_VERSIONS } from "../kafka/transactional-producer.ts";

type Result = { readonly errorCode: number } | undefined;

const TEMPORARY: readonly KafkaCodeName[] = [
  ...RETRIABLE,
  ...(["NOT_COORDINATOR", "COORDINATOR_NOT_AVAILABLE", "COORDINATOR_LOAD_IN_PROGRESS"] as const),
  ...(["REQUEST_TIMED_OUT", "KAFKA_STORAGE_ERROR", "NOT_ENOUGH_REPLICAS"] as const),
  ...(["CONCURRENT_TRANSACTIONS", "UNSTABLE_OFFSET_COMMIT"] as const),
];

const VERSIONS = API_VERSIONS[2];

/** A Kafka client of one topic that repeats each request until its outcome is known. Its group and its transactional ID are `name`. */
export class KafkaSession {
  readonly #world: ActorContext;
  readonly #client: KafkaClient;
  readonly #topic: string;
  readonly #name: string;
  readonly #coordinators: Record<"group" | "transaction", CoordinatorClient>;
  readonly #sequences = new Map<number, number>();
  #identity = { transactionalId: null as string | null, producerId: -1, producerEpoch: -1 };

  constructor(world: ActorContext, topic: string, name: string) {
    const host = world.cluster.addHost(name);
    this.#world = world;
    this.#client = new KafkaClient(world, host, world.cluster.administratorToken, [topic]);
    this.#topic = topic;
    this.#name = name;
    this.#coordinators = {
      group: new CoordinatorClient(this.#client, name),
      transaction: new CoordinatorClient(this.#client, name, "transaction"),
    };
  }

  /** The number that the client has heard last. */
  async partitionCount(): Promise<number> {
    const count = () => this.#client.placesOf(this.#topic).length;
    await this.#world.insist(`find ${this.#topic}`, async () => (count() ? undefined : "unknown"));
    return count();
  }

  refresh(): Promise<void> {
    return this.#client.refresh();
  }

  async init(isTransactional: boolean): Promise<void> {
    const transactionalId = isTransactional ? this.#name : null;
    const request = { transactionalId, transactionTimeoutMs: 900_000 };
    const response = await this.#coordinate("transaction", APIS.INIT_PRODUCER_ID, request);
    this.#identity = { ...this.#identity, transactionalId };
    this.#adopt(response);
  }

  /** @returns false if the partition has refused a key. An idempotent producer then begins a new epoch, as Java's does */
  async produce(index: number, given: readonly Partial<TestRecord>[]): Promise<boolean> {
    const { producerEpoch: epoch, producerId: id, transactionalId } = this.#identity;
    const sequence = this.#sequences.get(index) ?? 0;
    const attributes = transactionalId === null ? 0 : TRANSACTIONAL;
    const records = batchOf(given, { attributes, producer: { id, epoch, sequence } });
    const topicData = [{ name: this.#topic, partitionData: [{ index, records }] }];
    const request = { transactionalId, acks: -1, timeoutMs: 3_000, topicData };
    const { errorCode } = await this.#until(["INVALID_RECORD"], async () => {
      const response = await this.#atLeader(index, APIS.PRODUCE, request, VERSIONS.produce);
      return response?.responses[0]?.partitionResponses[0];
    });
    if (errorCode === 0) this.#sequences.set(index, sequence + given.length);
    else if (transactionalId === null) this.#adopt({ producerId: id, producerEpoch: epoch + 1 });
    return errorCode === 0;
  }

  /** The committed records from an offset on, and the position after them. */
  async fetch(partition: number, fetchOffset: number) {
    const partitions = [{ partition, fetchOffset, partitionMaxBytes: 1 << 20 }];
    const request = { isolationLevel: 1, topics: [{ topic: this.#topic, partitions }] };
    const fetched = await this.#until([], async () => {
      const response = await this.#atLeader(partition, APIS.FETCH, request, 12);
      return response?.responses[0]?.partitions[0];
    });
    const { records, position = fetchOffset } = readBatches(fetched.records);
    return { records: records.filter(({ offset }) => offset >= fetchOffset), position };
  }

  /** It is 0 if the group has committed none. */
  async committedOffset(partition: number): Promise<number> {
    const topics = [{ name: this.#topic, partitionIndexes: [partition] }];
    const request = { groupId: this.#name, topics, requireStable: true };
    const found = await this.#until([], async () => {
      const response = await this.#ask("group", APIS.OFFSET_FETCH, request, 7);
      const result = response?.topics[0]?.partitions[0];
      return response?.errorCode ? { ...response, committedOffset: -1 } : result;
    });
    return Math.max(0, found.committedOffset);
  }

  /** @returns false if the transaction must be aborted */
  async stageOffset(partitionIndex: number, committedOffset: number): Promise<boolean> {
    const topics = [{ name: this.#topic, partitions: [{ partitionIndex, committedOffset }] }];
    const request = { ...this.#transactional, groupId: this.#name, topics };
    const { errorCode } = await this.#until(["ILLEGAL_GENERATION"], async () => {
      const response = await this.#ask("group", APIS.TXN_OFFSET_COMMIT, request, VERSIONS.offsets);
      return response?.topics[0]?.partitions[0];
    });
    return errorCode === 0;
  }

  async end(committed: boolean): Promise<void> {
    const request = { ...this.#transactional, committed };
    this.#adopt(await this.#coordinate("transaction", APIS.END_TXN, request));
  }

  get #transactional() {
    return { ...this.#identity, transactionalId: this.#name };
  }

  #adopt({ producerId, producerEpoch }: { producerId: number; producerEpoch: number }): void {
    this.#identity = { ...this.#identity, producerId, producerEpoch };
    this.#sequences.clear();
  }

  #coordinate<Request, Response extends Result>(
    kind: "transaction",
    spec: ApiSpec<Request, Response>,
    request: NoInfer<Init<Request>>,
  ) {
    return this.#until([], () => this.#ask(kind, spec, request, spec.last));
  }

  #ask<Request, Response>(
    kind: "group" | "transaction",
    spec: ApiSpec<Request, Response>,
    request: NoInfer<Init<Request>>,
    version: number,
  ) {
    return this.#coordinators[kind].call(spec, request, { version });
  }

  async #atLeader<Request, Response>(
    partition: number,
    spec: ApiSpec<Request, Response>,
    request: NoInfer<Init<Request>>,
    version: number,
  ) {
    const leader = this.#client.placesOf(this.#topic)[partition]?.leader;
    if (leader !== undefined) return await this.#client.call(leader, spec, request, { version });
    return undefined;
  }

  async #until<T extends Result>(
    expected: readonly KafkaCodeName[],
    attempt: () => Promise<T>,
  ): Promise<NonNullable<T>> {
    let result: T | undefined;
    await this.#world.insist(`get a response for ${this.#name}`, async () => {
      result = await attempt();
      const code = result && codeOf(result);
      this.#world.trace(`${this.#name} gets ${code}`);
      if (code === "NONE" || expected.some((one) => one === code)) return undefined;
      assert.ok(code === undefined || TEMPORARY.includes(code), `${this.#name} got ${code}`);
      this.#client.distrust();
      for (const one of Object.values(this.#coordinators)) one.coordinator = undefined;
      return code ?? "no response";
    });
    return result ?? assert.fail();
  }
}
