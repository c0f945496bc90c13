import { type KafkaCodeName, KafkaError } from "../../../base/kafka-errors.ts";
import { CONFIGS_PREFIX } from "../../../metadata/kafka-groups.ts";

/** Group IDs, member IDs, instance IDs and the names of protocols. */
export const NAME_BYTES_MAX = 255;

/** @throws INVALID_GROUP_ID */
export function checkGroupId(group: string): void {
  if (group.startsWith(CONFIGS_PREFIX))
    throw invalid("The group ID is reserved", "INVALID_GROUP_ID");
  if (group !== "" && Buffer.byteLength(group) <= NAME_BYTES_MAX) return;
  throw invalid(`The group ID must have 1 to ${NAME_BYTES_MAX} bytes`, "INVALID_GROUP_ID");
}

/** @throws INVALID_REQUEST */
export function checkName(what: string, name: string | undefined): void {
  if (name !== undefined && Buffer.byteLength(name) > NAME_BYTES_MAX)
    throw invalid(`The ${what} must have at most ${NAME_BYTES_MAX} bytes`);
}

export function invalid(message: string, code: KafkaCodeName = "INVALID_REQUEST"): KafkaError {
  return new KafkaError(code, "FIELD_INVALID", message);
}

export function fenced(code: KafkaCodeName, message: string): KafkaError {
  return new KafkaError(code, "FENCED", message);
}

/** Whether the error ends a membership. A rebalance is routine, and does not. */
export function isFencing(thrown: unknown): boolean {
  if (!(thrown instanceof KafkaError)) return false;
  return thrown.reason === "FENCED" && thrown.code !== "REBALANCE_IN_PROGRESS";
}

export function unknownMember(): KafkaError {
  return fenced("UNKNOWN_MEMBER_ID", "The group has no member with this ID");
}

export function fencedInstance(): KafkaError {
  return fenced("FENCED_INSTANCE_ID", "Another member has joined with the same group.instance.id");
}

export function rebalancing(): KafkaError {
  return fenced("REBALANCE_IN_PROGRESS", "The group is rebalancing");
}

export function groupNotFound(message = "The group does not exist"): KafkaError {
  return new KafkaError("GROUP_ID_NOT_FOUND", "GROUP_NOT_FOUND", message);
}

export function groupNotEmpty(): KafkaError {
  return invalid("The group has members; stop them first", "NON_EMPTY_GROUP");
}

export function groupInTransaction(): KafkaError {
  const message = "An open transaction has offsets of the group; wait for its end, or abort it";
  return new KafkaError("NON_EMPTY_GROUP", "TRANSACTION_PENDING", message);
}
