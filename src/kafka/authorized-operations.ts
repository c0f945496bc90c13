/** What a caller may do, as the bit sets in which Kafka reports its ACL operations (KIP-430). */
import { type Caller, mayDo, mayDoOnAll } from "../access/caller.ts";
import type { WideAction } from "../access/grants.ts";
import type { GroupPermissions } from "../service/kafka/groups/permissions.ts";

const READ = 1 << 3;
const WRITE = 1 << 4;
const CREATE = 1 << 5;
const DELETE = 1 << 6;
const ALTER = 1 << 7;
const DESCRIBE = 1 << 8;
const CLUSTER_ACTION = 1 << 9;
const DESCRIBE_CONFIGS = 1 << 10;
const ALTER_CONFIGS = 1 << 11;
const IDEMPOTENT_WRITE = 1 << 12;

export function groupOperations(permissions: GroupPermissions): number {
  const { mayAlterConfigs, mayDelete, mayDescribeConfigs } = permissions;
  const configs =
    (mayDescribeConfigs ? DESCRIBE_CONFIGS : 0) | (mayAlterConfigs ? ALTER_CONFIGS : 0);
  return READ | DESCRIBE | (mayDelete ? DELETE : 0) | configs;
}

/**
 * Grants on only some keys count neither as READ nor as WRITE.
 * @param caller may know the topic. It is undefined while access control is off
 */
export function topicOperations(caller: Caller | undefined, topic: string): number {
  const may = (action: WideAction) => caller === undefined || mayDo(caller, action, topic);
  const mayRead = caller === undefined || mayDoOnAll(caller, "read", topic);
  const mayWrite = may("produce") || caller?.grants.allows("append", topic);
  const management = may("manage") ? CREATE | DELETE | ALTER | ALTER_CONFIGS : 0;
  return DESCRIBE | DESCRIBE_CONFIGS | (mayRead ? READ : 0) | (mayWrite ? WRITE : 0) | management;
}

/** As in Kafka, idempotent writes need no permission beyond that for the topic. */
export function clusterOperations(caller: Caller | undefined): number {
  const may = (action: WideAction) => caller === undefined || mayDo(caller, action);
  const administration = may("admin") ? ALTER | ALTER_CONFIGS | CLUSTER_ACTION : 0;
  const creation = may("manage") ? CREATE : 0;
  return DESCRIBE | DESCRIBE_CONFIGS | IDEMPOTENT_WRITE | creation | administration;
}
