import { forEachOf } from "../../base/for-each.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import { GROUP_SETTINGS } from "../../base/setting-definitions.ts";
import { invalid } from "../../service/kafka/groups/errors.ts";
import type { AcknowledgementBatch } from "../../service/kafka/shares/acknowledgements.ts";
import { ACKNOWLEDGE, type MemberRequest } from "../../service/kafka/shares/records.ts";
import { resolvePartition } from "../addressing.ts";
import type { KafkaCall } from "../call.ts";
import { type ErrorCodes, type ErrorFields, MESSAGES_MAX, OF_PARTITIONS } from "../errors.ts";
import type { ShareAcknowledgeRequest } from "../gen/messages.ts";
import { clientOf } from "../group-fields.ts";
import type { encodeAcquired } from "../records/encode-acquired.ts";
import { CLOSING_EPOCH, OPENING_EPOCH } from "../session-epochs.ts";
import { type SessionPartition, ShareSession } from "./share-session.ts";

/** The partitions of one request that are acknowledged at the same time. */
const ACKNOWLEDGED_AT_ONCE = 256;

/** Java's consumer fails on most codes. It logs UNKNOWN_SERVER_ERROR, and continues when an operator has removed the cause. */
export const SHARE_CODES: ErrorCodes = {
  byReason: {
    ...OF_PARTITIONS,
    GROUP_NOT_FOUND: "UNKNOWN_SERVER_ERROR",
    GROUP_ASIDE_FULL: "UNKNOWN_SERVER_ERROR",
    GROUP_MEMBERS_FULL: "UNKNOWN_SERVER_ERROR",
    INTERNAL: "UNKNOWN_SERVER_ERROR",
  },
  otherwise: "NOT_LEADER_OR_FOLLOWER",
};

/** Clients find the leader with Metadata. */
const NO_LEADER_HINT = { leaderId: -1, leaderEpoch: -1 };

/** What a response says about one partition. */
export interface PartitionResult {
  acknowledgeError?: ErrorFields;
  fetchError?: ErrorFields;
  acquired?: ReturnType<typeof encodeAcquired>;
}

/** What ShareFetch and ShareAcknowledge have in common: the session, the acknowledgements, and the results by partition. */
export class ShareRequest {
  readonly call: KafkaCall;
  readonly session: ShareSession;
  readonly #request: ShareAcknowledgeRequest;
  readonly #results = new Map<string, Map<number, PartitionResult>>();
  #leaseMs: number | undefined;
  #errorCount = 0;

  /** Opens, continues or closes the connection's session. @throws the errors of a whole request */
  constructor(request: ShareAcknowledgeRequest, call: KafkaCall) {
    const { groupId, memberId, shareSessionEpoch: epoch, topics } = request;
    const { shares } = call.session;
    const known = shares?.group === groupId && shares.memberId === memberId ? shares : undefined;
    const open = () => new ShareSession(groupId ?? "", memberId ?? "", clientOf(call).clientHost);
    if (epoch === OPENING_EPOCH) {
      if (
        topics.some(({ partitions }) =>
          partitions.some((one) => one.acknowledgementBatches.length > 0),
        )
      )
        throw invalid("The first request of a share session cannot acknowledge records");
      this.session = open();
    } else if (epoch === CLOSING_EPOCH) {
      // A client may close its connection to end a ShareFetch, and send its last acknowledgements on a new one.
      this.session = known ?? open();
    } else {
      if (known === undefined)
        throw new KafkaError(
          "SHARE_SESSION_NOT_FOUND",
          "FENCED",
          "The connection has no share session of this member",
        );
      known.advance(epoch);
      this.session = known;
    }
    call.session.shares = epoch === CLOSING_EPOCH ? undefined : this.session;
    this.call = call;
    this.#request = request;
  }

  /** Settles the request's acknowledgements. The first partitions are proposed during this call. It never rejects. */
  async acknowledge(): Promise<void> {
    const { call, session } = this;
    const isClosing = this.#request.shareSessionEpoch === CLOSING_EPOCH;
    const work: {
      partition: SessionPartition;
      batches: readonly AcknowledgementBatch[];
      result: PartitionResult;
    }[] = [];
    for (const { partitions, topicId } of this.#request.topics) {
      for (const { acknowledgementBatches: batches, partitionIndex } of partitions) {
        const partition = session.find(topicId, partitionIndex);
        const isRepeated = this.#results.get(topicId)?.has(partitionIndex) === true;
        const result = this.resultOf(partition);
        if (batches.length === 0) continue;
        if (isRepeated)
          result.acknowledgeError ??= this.report(invalid("The request names the partition twice"));
        else work.push({ partition, batches, result });
      }
    }
    if (isClosing) {
      const named = new Set(work.map(({ partition }) => partition));
      for (const partition of session.partitions())
        if (partition.mayBeHeld && !named.has(partition))
          work.push({ partition, batches: [], result: {} });
    }
    await forEachOf(work, ACKNOWLEDGED_AT_ONCE, async ({ batches, partition, result }) => {
      try {
        this.noteLease(
          await call.run(ACKNOWLEDGE, { ...this.address(partition), batches, isClosing }),
        );
      } catch (thrown) {
        result.acknowledgeError = this.report(thrown);
      }
      await call.pace();
    });
  }

  /** @throws as `resolvePartition` */
  address({ index, topicId: uuid }: SessionPartition): MemberRequest {
    const { topic, topicId } = resolvePartition(this.call, { name: null, topicId: uuid }, index);
    return { topic, topicId, group: this.session.group, member: this.session.member };
  }

  report(thrown: unknown): ErrorFields {
    const fields = this.call.report(thrown, SHARE_CODES);
    this.#errorCount += 1;
    return this.#errorCount > MESSAGES_MAX ? { ...fields, errorMessage: "" } : fields;
  }

  /** A response states one duration of leases for all its partitions. */
  noteLease(leaseMs: number | undefined): void {
    if (leaseMs !== undefined) this.#leaseMs = Math.min(this.#leaseMs ?? leaseMs, leaseMs);
  }

  /** Adds the partition to the response. */
  resultOf({ index, topicId }: SessionPartition): PartitionResult {
    const ofTopic = this.#results.get(topicId) ?? new Map<number, PartitionResult>();
    const result = ofTopic.get(index) ?? {};
    this.#results.set(topicId, ofTopic.set(index, result));
    return result;
  }

  toResponse<Fields>(fieldsOf: (result: PartitionResult) => Fields) {
    const responses = Array.from(this.#results, ([topicId, results]) => ({
      topicId,
      partitions: Array.from(results, ([partitionIndex, result]) => ({
        partitionIndex,
        currentLeader: NO_LEADER_HINT,
        ...fieldsOf(result),
      })),
    }));
    return {
      responses,
      acquisitionLockTimeoutMs: this.#leaseMs ?? GROUP_SETTINGS.leaseMs.fallback,
    };
  }
}
