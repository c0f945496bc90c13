/** A transactional producer that sends each request once. A test decides about connections and retries. */
import assert from "node:assert/strict";
import { KAFKA_CODES, type KafkaCodeName } from "../../../src/base/kafka-errors.ts";
import * as APIS from "../../../src/kafka/gen/messages.ts";
import { eventually } from "../../support/eventually.ts";
import { type BatchOptions, batchOf } from "./batches.ts";
import type { Membership } from "./groups.ts";
import type { WireClient } from "./wire-client.ts";

type Client = Pick<WireClient, "call">;

/** The versions of the APIs in each version of the protocol (KIP-890). */
const VERSIONS = { 1: { produce: 11, offsets: 4, end: 4 }, 2: { produce: 12, offsets: 5, end: 5 } };

export const TRANSACTIONAL = 16;

export function nameOfCode(code: number | undefined): KafkaCodeName {
  const names = Object.keys(KAFKA_CODES) as KafkaCodeName[];
  return names.find((name) => KAFKA_CODES[name] === code) ?? assert.fail(`Unknown code ${code}`);
}

/** The methods return the name of the response's code. */
export class WireProducer {
  /** Gets the next request. */
  client: Client;
  protocol: 1 | 2;
  identity: { transactionalId: string; producerId: number; producerEpoch: number };
  #sequences = new Map<string, number>();

  constructor(client: Client, transactionalId: string, protocol: 1 | 2 = 2) {
    this.client = client;
    this.protocol = protocol;
    this.identity = { transactionalId, producerId: -1, producerEpoch: -1 };
  }

  /** A producer in the present state, whose requests stand for repeated or delayed ones. */
  copy(client = this.client): WireProducer {
    const copy = new WireProducer(client, "", this.protocol);
    copy.identity = this.identity;
    copy.#sequences = new Map(this.#sequences);
    return copy;
  }

  findCoordinator() {
    return this.client.call(
      APIS.FIND_COORDINATOR,
      { keyType: 1, key: this.identity.transactionalId },
      3,
    );
  }

  async init(transactionTimeoutMs = 600_000) {
    return this.#adopt(
      await this.client.call(APIS.INIT_PRODUCER_ID, { ...this.identity, transactionTimeoutMs }),
    );
  }

  /** Joins the codes of the partitions with commas. */
  async addPartitions(name: string, partitions = [0]): Promise<string> {
    const request = addPartitionsRequest(this.identity, name, partitions);
    const [topic] = (await this.client.call(APIS.ADD_PARTITIONS_TO_TXN, request, 3))
      .resultsByTopicV3AndBelow;
    return `${topic?.resultsByPartition.map((one) => nameOfCode(one.partitionErrorCode))}`;
  }

  async addOffsets(groupId: string) {
    const request = { ...this.identity, groupId };
    return nameOfCode((await this.client.call(APIS.ADD_OFFSETS_TO_TXN, request)).errorCode);
  }

  /** Uses up its sequence numbers at once, so that calls can be pipelined. Retry with an earlier {@link copy}. */
  async produce(
    name: string,
    values: Parameters<typeof batchOf>[0],
    index = 0,
    options: BatchOptions = {},
  ) {
    const { producerEpoch: epoch, producerId: id, transactionalId } = this.identity;
    const sequence = this.#sequences.get(`${name} ${index}`) ?? 0;
    this.#sequences.set(`${name} ${index}`, sequence + values.length);
    const records = batchOf(values, {
      attributes: TRANSACTIONAL,
      producer: { id, epoch, sequence },
      ...options,
    });
    const request = {
      transactionalId,
      acks: -1,
      topicData: [{ name, partitionData: [{ index, records }] }],
    };
    const { responses } = await this.client.call(
      APIS.PRODUCE,
      request,
      VERSIONS[this.protocol].produce,
    );
    return nameOfCode(responses[0]?.partitionResponses[0]?.errorCode);
  }

  async commitOffset(
    { generationId, ...member }: Membership,
    name: string,
    committedOffset: number,
    partitionIndex = 0,
  ) {
    const topics = [{ name, partitions: [{ partitionIndex, committedOffset }] }];
    const request = {
      ...this.identity,
      ...member,
      generationIdOrMemberEpoch: generationId,
      topics,
    };
    const response = await this.client.call(
      APIS.TXN_OFFSET_COMMIT,
      request,
      VERSIONS[this.protocol].offsets,
    );
    return nameOfCode(response.topics[0]?.partitions[0]?.errorCode);
  }

  async end(committed: boolean) {
    return this.#adopt(
      await this.client.call(
        APIS.END_TXN,
        { ...this.identity, committed },
        VERSIONS[this.protocol].end,
      ),
    );
  }

  #adopt({ errorCode, producerEpoch, producerId }: APIS.EndTxnResponse) {
    if (producerId >= 0) {
      this.identity = { ...this.identity, producerId, producerEpoch };
      this.#sequences.clear();
    }
    return nameOfCode(errorCode);
  }
}

export function addPartitionsRequest(
  identity: WireProducer["identity"],
  name: string,
  partitions: readonly number[],
) {
  return {
    v3AndBelowTransactionalId: identity.transactionalId,
    v3AndBelowProducerId: identity.producerId,
    v3AndBelowProducerEpoch: identity.producerEpoch,
    v3AndBelowTopics: [{ name, partitions }],
  };
}

/** Initializes a producer at a real server that is, or will become, the coordinator. */
export async function startProducer(...args: ConstructorParameters<typeof WireProducer>) {
  const producer = new WireProducer(...args);
  await eventually(
    "the coordinator",
    async () => {
      await producer.findCoordinator();
      return await producer.init();
    },
    { is: "NONE" },
  );
  return producer;
}
