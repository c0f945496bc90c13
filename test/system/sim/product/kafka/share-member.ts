import {
  INCREMENTAL_ALTER_CONFIGS,
  SHARE_ACKNOWLEDGE,
  SHARE_FETCH,
  SHARE_GROUP_HEARTBEAT,
  type ShareFetchResponse,
} from "../../../../../src/kafka/gen/messages.ts";
import {
  ACKNOWLEDGE_TYPES,
  type AcknowledgementBatch,
} from "../../../../../src/service/kafka/shares/acknowledgements.ts";
import { readBatches } from "../../../../kafka/support/batches.ts";
import { GROUP_RESOURCE } from "../../../../kafka/support/shares.ts";
import type { ActorContext } from "../actor-context.ts";
import { describe, type Entry } from "../history.ts";
import { codeOf, type KafkaClient, type Place, RETRIABLE } from "./client.ts";
import { CoordinatorClient } from "./coordinator-client.ts";
import { toEntry } from "./reader.ts";

/** @returns whether the record is done */
type Handler = (place: Place, entry: Entry, attempt: number) => Promise<boolean>;

/** Makes the consumer groups that are created for a share group begin with the oldest record. */
export async function startAtOldest(admin: KafkaClient, resourceName: string): Promise<void> {
  const { world } = admin;
  const configs = [{ name: "share.auto.offset.reset", value: "earliest" }];
  const resources = [{ resourceType: GROUP_RESOURCE, resourceName, configs }];
  const configure = async () => {
    const { address } = world.pick(world.cluster.machines);
    const result = (await admin.call(address, INCREMENTAL_ALTER_CONFIGS, { resources }))
      ?.responses[0];
    return result?.errorCode === 0 ? undefined : `${result?.errorMessage}`;
  };
  await world.insist("configure the share group", configure, true);
  admin.close();
}

/** A member of a share group. It works on one partition at a time, in short sessions. */
export class ShareMember {
  /** Called when the server has confirmed that a record is done. */
  onAccepted: ((entry: Entry) => void) | undefined;
  readonly #client: KafkaClient;
  readonly #world: ActorContext;
  readonly #coordinator: CoordinatorClient;
  readonly #names: { readonly groupId: string; readonly memberId: string };
  readonly #handle: Handler;
  #epoch = 0;
  #topicIds: readonly string[] = [];

  constructor(client: KafkaClient, groupId: string, handle: Handler) {
    this.#client = client;
    this.#world = client.world;
    this.#coordinator = new CoordinatorClient(client, groupId);
    this.#names = { groupId, memberId: "member" };
    this.#handle = handle;
  }

  async step(topics: readonly string[]): Promise<void> {
    const request = {
      ...this.#names,
      memberEpoch: this.#epoch,
      subscribedTopicNames: this.#epoch === 0 ? topics : null,
    };
    const response = await this.#coordinator.call(SHARE_GROUP_HEARTBEAT, request);
    const code = this.#coordinator.judge("ShareGroupHeartbeat", response, ["UNKNOWN_MEMBER_ID"]);
    if (code !== "retry") this.#epoch = response?.memberEpoch ?? 0;
    this.#topicIds =
      response?.assignment?.topicPartitions.map(({ topicId }) => topicId) ?? this.#topicIds;
    const place = this.#client.pickPlace(this.#world.pick(topics));
    if (place?.leader !== undefined && this.#topicIds.includes(place.topicId))
      await this.#work(place, place.leader);
  }

  async #work(place: Place, leader: string): Promise<void> {
    const client = this.#client;
    let acknowledgementBatches: AcknowledgementBatch[] = [];
    let done: Entry[] = [];
    const requestOf = (shareSessionEpoch: number) => {
      const partitions = [{ partitionIndex: place.index, acknowledgementBatches }];
      return {
        ...this.#names,
        shareSessionEpoch,
        topics: [{ topicId: place.topicId, partitions }],
      };
    };
    for (let epoch = 0; epoch === 0 || acknowledgementBatches.length > 0; epoch += 1) {
      const limits = { maxWaitMs: 500, maxRecords: this.#world.pick([1, 500]) };
      const response = await client.call(leader, SHARE_FETCH, { ...requestOf(epoch), ...limits });
      if (response === undefined) break;
      const fetched = response.responses[0]?.partitions[0];
      for (const errorCode of [
        response.errorCode,
        fetched?.errorCode,
        fetched?.acknowledgeErrorCode,
      ]) {
        if (errorCode)
          client.expect(`ShareFetch of ${place.name}`, codeOf({ errorCode }), [
            ...RETRIABLE,
            "SHARE_SESSION_NOT_FOUND",
            "INVALID_RECORD_STATE",
            "REQUEST_TIMED_OUT",
          ]);
      }
      if (response.errorCode === 0 && fetched?.acknowledgeErrorCode === 0)
        for (const entry of done) this.onAccepted?.(entry);
      acknowledgementBatches = [];
      // A member that closes fails what it has fetched ahead, which must not use up a record's attempts.
      const isNew = fetched?.acquiredRecords.every(({ deliveryCount }) => deliveryCount === 1);
      if (fetched === undefined || (this.#world.chance(0.1) && isNew)) break;
      ({ batches: acknowledgementBatches, done } = await this.#process(place, fetched));
    }
    await client.call(leader, SHARE_ACKNOWLEDGE, requestOf(-1));
  }

  /** As with real clients, a failure does not keep it from handling the following records. */
  async #process(
    place: Place,
    { acquiredRecords, records }: ShareFetchResponse["responses"][0]["partitions"][0],
  ): Promise<{ batches: AcknowledgementBatch[]; done: Entry[] }> {
    const batches = [];
    const done = [];
    for (const entry of readBatches(records).records.map(toEntry)) {
      const { offset } = entry;
      const range = acquiredRecords.find(
        (one) => one.firstOffset <= offset && offset <= one.lastOffset,
      );
      if (range === undefined)
        throw new Error(`A ShareFetch of ${place.name} has ${describe(entry)} without a lease`);
      const isDone = await this.#handle(place, entry, range.deliveryCount);
      if (isDone) done.push(entry);
      batches.push({
        firstOffset: offset,
        lastOffset: offset,
        acknowledgeTypes: [ACKNOWLEDGE_TYPES[isDone ? "accept" : "release"]],
      });
    }
    return { batches, done };
  }
}
