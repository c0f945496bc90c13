/* The operations of a share group's member on one partition that this server leads. */
import { KafkaError } from "../../../base/kafka-errors.ts";
import { SHARE_MEMBER_PREFIX } from "../../../cluster/kafka/share-deliveries.ts";
import { showsAppendTime } from "../../../topics/definitions/kafka-configs.ts";
import { PRODUCER_ID } from "../../../topics/definitions/names.ts";
import { hasQuota } from "../../../topics/definitions/settings.ts";
import type { ReceivedRecords, ResponseMemory } from "../../../topics/delivery/calls.ts";
import { type GroupRequest, useOfGroup } from "../../groups.ts";
import { AT_LEADER_ONLY, type Operation, operation, withUse } from "../../operation.ts";
import { expectedBytes } from "../../reserved-receive.ts";
import { type AcknowledgementBatch, toSettlements } from "./acknowledgements.ts";
import { ShareLease } from "./share-lease.ts";
import { waitInTurn } from "./waiting-members.ts";

/** The name of a member in the consumer groups, which shows operators the client's address. */
export function shareMemberName(host: string, memberId: string): string {
  const prefix = SHARE_MEMBER_PREFIX + host.replace(/^\//, "");
  const name = `${prefix.slice(0, PRODUCER_ID.max - 1 - memberId.length)}-${memberId}`;
  return name.replace(/[^\w.-]/g, "-");
}

export interface MemberRequest extends GroupRequest {
  readonly member: string;
}

export interface AcquireLimits {
  readonly recordsMax: number;
  readonly bytesMax: number;
  readonly memory?: ResponseMemory;
}

/** How often a waiting member looks at a partition whose leader is about to move. */
const PAUSED_POLL_MS = 50;

const OF_MEMBER = withUse(AT_LEADER_ONLY, useOfGroup);

/** What a member can expect of a partition. */
export interface SharedPartition {
  /** {@link ACQUIRE} may get records now. */
  readonly isReady: boolean;
  /** The member holds some of its records. */
  readonly isHeld: boolean;
  /** The consumer group has a concurrency or a rate. */
  readonly hasQuota: boolean;
  readonly leaseMs: number | undefined;
  /** The memory to reserve for such a read. */
  expectedBytes(limits: AcquireLimits): number;
  /** See {@link waitInTurn}. */
  waitInTurn(listener: () => void): () => void;
}

export const INSPECT = operation(
  OF_MEMBER,
  async (node, request: MemberRequest, { server }): Promise<SharedPartition> => {
    const { group, member } = request;
    const topic = node.topicOf(request);
    const { groups } = topic;
    const isPaused = node.view.kafka.shareDeliveries.isPaused(topic.info.id);
    const settings = groups.settingsOf(group);
    return {
      isReady: !isPaused && groups.isReady(group),
      isHeld: groups.holdsAny(group, member),
      hasQuota: settings !== undefined && hasQuota(settings),
      leaseMs: settings?.leaseMs,
      expectedBytes: (limits) => expectedBytes(topic, { ...limits, group }),
      waitInTurn: (listener) =>
        isPaused
          ? server.clock.schedule(PAUSED_POLL_MS, listener)
          : waitInTurn(groups, group, listener),
    };
  },
);

interface AcknowledgeRequest extends MemberRequest {
  readonly batches: readonly AcknowledgementBatch[];
  /** The member is stopping, so all records that it has not finished have failed. */
  readonly isClosing: boolean;
}

/**
 * Settles records. The settlements are proposed before this yields, so a delivery that follows can share their entry.
 * @returns the duration of a lease
 * @throws INVALID_RECORD_STATE if the member did not hold all of them; the others are settled
 */
export const ACKNOWLEDGE = operation(
  { ...OF_MEMBER, isWrite: true },
  async (node, request: AcknowledgeRequest) => {
    const { batches, group, isClosing, member } = request;
    const { groups } = node.topicOf(request);
    const { isComplete, settlements } = toSettlements(
      batches,
      groups.heldBy(group, member),
      isClosing,
    );
    const settled =
      settlements.length > 0
        ? await groups.settle({ group, member, sequence: 0, settlements })
        : undefined;
    if (isComplete && !settled?.lostCount && !settled?.isRenewalRefused)
      return groups.settingsOf(group)?.leaseMs;
    // Kafka's protocol cannot say that a lease continues without being renewed.
    const message = settled?.isRenewalRefused
      ? `The lease is not renewed, because the record at offset ${settled.canceled?.[0]} was canceled`
      : "The member does not hold all of these records: their lease has expired, or they were acknowledged already";
    throw new KafkaError("INVALID_RECORD_STATE", "FENCED", message);
  },
);

/** Returns the unordered records that a member got in earlier sessions, which it will not acknowledge any more. */
export const ABANDON = operation({ ...OF_MEMBER, isWrite: true }, (node, request: MemberRequest) =>
  new ShareLease(node.topicOf(request).groups, request, Number.POSITIVE_INFINITY).abandon(),
);

export interface AcquiredRecords extends Pick<ReceivedRecords, "attempts" | "parts"> {
  readonly showsAppendTime: boolean;
}

export interface Acquired extends AcquiredRecords {
  readonly lease: ShareLease;
  /** The only record has failed before, and becomes a dead letter if it fails again. */
  readonly isLastAttempt: boolean;
}

/** Leases records to the member, without waiting for any. Returns undefined while the leader is about to move. */
export const ACQUIRE: Operation<MemberRequest & AcquireLimits, Acquired | undefined> = {
  ...OF_MEMBER,
  isWrite: true,

  async serve(node, request, context) {
    const { groups, info } = node.topicOf(request);
    const call = {
      ...request,
      sequence: 0,
      settlements: [],
      waitMs: 0,
      takesOnePerLane: true,
      triesOnce: true,
    };
    const result = await node.view.kafka.shareDeliveries.unlessPaused(info.id, () =>
      context.keepingShare(() => groups.receive(call, context, context.server.draining)),
    );
    if (result === undefined) return undefined;
    const { delivered, records } = result.received;
    const lease = new ShareLease(groups, request, delivered?.deliveryId ?? 0);
    if (context.reason !== undefined && delivered !== undefined) {
      // Unlike our own workers, a Kafka client cannot repeat a request to get the records of a lost response.
      await lease.giveBack();
      throw context.reason;
    }
    const [attempt = 0, another] = records.attempts;
    const attemptsMax = groups.settingsOf(call.group)?.attemptsMax;
    return {
      ...records,
      showsAppendTime: showsAppendTime(info.settings),
      lease,
      isLastAttempt: another === undefined && attempt > 1 && attempt === attemptsMax,
    };
  },

  meterResult(records, meter) {
    meter.use("records", records?.attempts.length ?? 0);
    return records;
  },
};
