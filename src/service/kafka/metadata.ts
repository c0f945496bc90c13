import { type Caller, deniedSight, mayKnow, writerOf } from "../../access/caller.ts";
import { ProglogError } from "../../base/errors.ts";
import { isTopicName } from "../../base/topic-names.ts";
import { withDeadline } from "../../base/wait.ts";
import type { ClusterView } from "../../cluster/cluster-view.ts";
import type { KafkaBroker, KafkaPartition } from "../../cluster/kafka/kafka-cluster.ts";
import type { TopicRequester } from "../../cluster/kafka/missing-topics.ts";
import { topicNotFound } from "../../topics/definitions/errors.ts";
import type { RequestContext } from "../context.ts";
import { ANYWHERE, operation } from "../operation.ts";
import { reachableBrokers, reachableIds } from "./reachable-brokers.ts";

export type Broker = KafkaBroker;
export type PartitionMetadata = KafkaPartition;

export interface ClusterMetadata {
  readonly clusterId: string;
  /** See `KafkaCluster.brokers`. */
  readonly brokers: readonly Broker[];
  /** The leader of the catalogue; undefined if none is known. */
  readonly controllerId: number | undefined;
}

export interface TopicMetadata {
  readonly name: string;
  readonly id: number;
  readonly partitions: readonly PartitionMetadata[];
}

interface TopicError {
  readonly name: string;
  readonly error: ProglogError;
}

/** Clients ask for metadata most urgently while a cluster has no leader, so the response must not wait for one. */
const CONFIRM_MS_MAX = 500;

export const DESCRIBE_BROKERS = operation(
  ANYWHERE,
  async ({ view }, _request: unknown, context): Promise<ClusterMetadata> => ({
    clusterId: view.clusterId,
    brokers: reachableBrokers(view.kafka, context),
    controllerId: reachableIds(view.kafka, context)(view.kafka.controllerId),
  }),
);

/** Returns the broker ID of the coordinator of groups, if there is one. */
export const FIND_GROUP_COORDINATOR = operation(ANYWHERE, async ({ view }, _request: unknown) => {
  await view.kafka.awaitController();
  return view.kafka.controllerId;
});

interface DescribeRequest {
  /** Undefined selects all topics that the caller may see. */
  readonly names: readonly string[] | undefined;
  /** Set if the client expects missing topics to be created, and this server creates none. */
  readonly waitingClient?: Omit<TopicRequester, "owner"> | undefined;
}

export const DESCRIBE_TOPICS = operation(
  ANYWHERE,
  async (node, { names, waitingClient }: DescribeRequest, context) => {
    const { view } = node;
    const { caller } = context.access;
    const isShown = (name: string) => caller === undefined || mayKnow(caller, name);
    const isMissing = (name: string) =>
      isTopicName(name) && isShown(name) && view.kafka.topic(name) === undefined;
    const isCurrent = !names?.some(isMissing) || (await confirmCatalogue(view, context));
    if (isCurrent && waitingClient !== undefined && names?.some(isMissing)) {
      const requester = { ...waitingClient, owner: ownerOf(caller) };
      view.kafka.missingTopics.add(names.filter(isMissing), requester);
    }

    // A response has only the codes of errors. So each kind is created once, and one denial goes into the audit log.
    const errors: Partial<Record<"invalid" | "denied" | "missing", ProglogError>> = {};
    const errorOf = (name: string): ProglogError | undefined => {
      if (!isTopicName(name)) {
        errors.invalid ??= new ProglogError("TOPIC_NAME_INVALID", "The topic's name is not valid");
        return errors.invalid;
      }
      if (caller !== undefined && !isShown(name)) {
        if (errors.denied !== undefined) return errors.denied;
        errors.denied = deniedSight(caller, name);
        context.server.guard?.refused(context, errors.denied);
        return errors.denied;
      }
      if (view.kafka.topic(name) !== undefined) return undefined;
      errors.missing ??= isCurrent ? topicNotFound(name) : notConfirmed();
      return errors.missing;
    };
    const ifReachable = reachableIds(view.kafka, context);
    const forClient = (partition: KafkaPartition) =>
      ifReachable(partition.leaderId) === partition.leaderId
        ? partition
        : { ...partition, leaderId: undefined };
    const describe = async (name: string): Promise<TopicMetadata | TopicError> => {
      const error = errorOf(name);
      if (error !== undefined) return { name, error };
      try {
        const id = view.kafka.topic(name)?.id ?? 0;
        return { name, id, partitions: (await view.kafka.partitions(name)).map(forClient) };
      } catch (thrown) {
        return { name, error: context.toError(thrown) };
      }
    };
    return await Promise.all((names ?? view.kafka.topicNames(isShown)).map(describe));
  },
);

/** Anybody may be able to become many end users, so they count as one. */
function ownerOf(caller: Caller | undefined): string {
  if (caller === undefined) return "";
  return caller.isEndUser === true ? "end users" : writerOf(caller);
}

/** A topic that another server has just created must not be reported as missing. @returns false if that is unknown */
async function confirmCatalogue(view: ClusterView, context: RequestContext): Promise<boolean> {
  const deadline = { timeoutMs: CONFIRM_MS_MAX, late: notConfirmed };
  try {
    await withDeadline(context.server.clock, deadline, (caller) =>
      view.confirmCatalogue({ caller }),
    );
    return true;
  } catch (thrown) {
    if (thrown instanceof ProglogError) return false;
    throw thrown;
  }
}

function notConfirmed(): ProglogError {
  return new ProglogError(
    "NO_QUORUM",
    "Cannot tell whether the topic exists: the cluster has no leader",
  );
}
