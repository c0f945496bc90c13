import assert from "node:assert/strict";
import {
  SHARE_ACKNOWLEDGE,
  SHARE_FETCH,
  SHARE_GROUP_HEARTBEAT,
  type ShareFetchRequest,
} from "../../../src/kafka/gen/messages.ts";
import type { Init } from "../../../src/kafka/wire/schema.ts";
import { ACKNOWLEDGE_TYPES } from "../../../src/service/kafka/shares/acknowledgements.ts";
import { readBatches } from "./batches.ts";
import type { WireClient } from "./wire-client.ts";

export const GROUP_RESOURCE = 32;

/** By offset. */
type Acknowledgements = Readonly<Record<number, keyof typeof ACKNOWLEDGE_TYPES>>;

/** A member of a share group that reads partition 0 of one topic, on a single server. */
export class ShareMember {
  readonly #client: WireClient;
  readonly #names: { readonly groupId: string; readonly memberId: string };
  #topicId = "";
  #epoch = 0;

  constructor(client: WireClient, groupId: string, memberId: string) {
    this.#client = client;
    this.#names = { groupId, memberId };
  }

  async join(topic: string) {
    const response = await this.#client.call(SHARE_GROUP_HEARTBEAT, {
      ...this.#names,
      subscribedTopicNames: [topic],
    });
    this.#topicId = response.assignment?.topicPartitions[0]?.topicId ?? "";
    return response;
  }

  async leave(): Promise<void> {
    const { errorCode } = await this.#client.call(SHARE_GROUP_HEARTBEAT, {
      ...this.#names,
      memberEpoch: -1,
    });
    assert.equal(errorCode, 0);
  }

  /** @returns each record as `OFFSET#DELIVERY_COUNT` */
  async fetch(
    acknowledgements: Acknowledgements = {},
    fields: Init<ShareFetchRequest> = {},
  ): Promise<string[]> {
    const request = {
      ...this.#request(acknowledgements),
      maxRecords: 500,
      batchSize: 500,
      ...fields,
    };
    const { errorCode, responses } = await this.#client.call(SHARE_FETCH, request);
    assert.equal(errorCode, 0);
    const partition = responses[0]?.partitions[0];
    if (partition === undefined) return [];
    assert.deepEqual([partition.errorCode, partition.acknowledgeErrorCode], [0, 0]);
    return readBatches(partition.records).records.flatMap(({ offset }) => {
      const range = partition.acquiredRecords.find(
        (one) => one.firstOffset <= offset && offset <= one.lastOffset,
      );
      // Kafka sends whole batches, of which only some records are leased.
      return range ? `${offset}#${range.deliveryCount}` : [];
    });
  }

  /** @returns the error code */
  async acknowledge(acknowledgements: Acknowledgements, epoch?: number): Promise<number> {
    const request = this.#request(acknowledgements, epoch);
    const { errorCode, responses } = await this.#client.call(SHARE_ACKNOWLEDGE, {
      ...request,
      isRenewAck: Object.values(acknowledgements).includes("renew"),
    });
    return errorCode || (responses[0]?.partitions[0]?.errorCode ?? 0);
  }

  #request(acknowledgements: Acknowledgements, shareSessionEpoch = this.#epoch++) {
    const acknowledgementBatches = Object.entries(acknowledgements).map(([offset, type]) => ({
      firstOffset: Number(offset),
      lastOffset: Number(offset),
      acknowledgeTypes: [ACKNOWLEDGE_TYPES[type]],
    }));
    const topics = [{ topicId: this.#topicId, partitions: [{ acknowledgementBatches }] }];
    return { ...this.#names, shareSessionEpoch, topics };
  }
}
