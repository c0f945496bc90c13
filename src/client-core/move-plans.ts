/* Asks the server what a move of a consumer group would skip, so that the CLI and the console can have it confirmed. */
import type { Client } from "@connectrpc/connect";
import { forEachOf } from "../base/for-each.ts";
import { partitionName } from "../base/partitions.ts";
import type {
  GroupService,
  MovedPartition,
  MoveGroupRequest,
  MoveGroupResponse,
  ResetKafkaOffsetsRequest,
} from "../gen/proglog/v1/group_service_pb.ts";
import { CALLS_AT_ONCE } from "./partition-layout.ts";

type Groups = Client<typeof GroupService>;

export interface MovePlan<Result> {
  /** It is undefined if the server could not count them. */
  readonly skippedRecords: bigint | undefined;
  /** It is undefined if the move has several partitions. */
  readonly offset: bigint | undefined;
  move(): Promise<Result>;
}

type Target<Request extends MoveGroupRequest | ResetKafkaOffsetsRequest> = Pick<
  Request,
  "topic" | "group" | "start"
> & { readonly topicId?: bigint };

/** A move to the end, or any move in a single partition, does not skip records that are appended while the user decides. */
export async function planMove(
  groups: Pick<Groups, "moveGroup">,
  target: Target<MoveGroupRequest> & { readonly skipUnfinished?: boolean },
): Promise<MovePlan<MoveGroupResponse>> {
  const counted = await groups.moveGroup({ ...target, validateOnly: true });
  const { offset, partitions, skippedRecords } = counted;
  const isSingle = partitions.length === 0;
  const skips = skippedRecords !== 0n;
  if (!isSingle && skips && target.start.case === "lastRecords" && target.start.value === 0n)
    return { skippedRecords, offset: undefined, move: () => skipTo(groups, target, counted) };
  const isPinned = isSingle && (skips || target.start.case === "lastRecords");
  const confirmed = { start: { case: "offset", value: offset }, skipUnfinished: skips } as const;
  return {
    skippedRecords,
    offset: isSingle ? offset : undefined,
    move: () => groups.moveGroup({ ...target, ...(isPinned && confirmed) }),
  };
}

/** Moves a group to the counted end of each partition, and adds up the responses. */
async function skipTo(
  groups: Pick<Groups, "moveGroup">,
  target: Target<MoveGroupRequest>,
  counted: MoveGroupResponse,
): Promise<MoveGroupResponse> {
  const moved = await forEachOf(counted.partitions, CALLS_AT_ONCE, ({ partition, offset }) =>
    groups.moveGroup({
      ...target,
      topic: partitionName(target.topic, partition),
      start: { case: "offset", value: offset },
      skipUnfinished: true,
    }),
  );
  const counts = moved.flatMap(({ skippedRecords }) => skippedRecords ?? []);
  return {
    ...counted,
    inFlightRecords: moved.reduce((sum, one) => sum + one.inFlightRecords, 0),
    skippedRecords:
      counts.length === moved.length ? counts.reduce((sum, one) => sum + one, 0n) : undefined,
  };
}

/** As {@link planMove}, for a group of Kafka's clients. It commits exactly the offsets that were counted. */
export async function planKafkaMove(
  groups: Pick<Groups, "resetKafkaOffsets">,
  { start, ...names }: Target<ResetKafkaOffsetsRequest>,
): Promise<MovePlan<readonly MovedPartition[]>> {
  const { partitions, skippedRecords } = await groups.resetKafkaOffsets({
    ...names,
    start,
    validateOnly: true,
  });
  return {
    skippedRecords,
    offset: partitions.length === 1 ? partitions[0]?.offset : undefined,
    move: async () => (await groups.resetKafkaOffsets({ ...names, partitions })).partitions,
  };
}

/** Returns a phrase such as "3 unfinished jobs". */
export function printSkipped(count: bigint | undefined, noun: string): string {
  if (count === undefined) return `an unknown number of ${noun}s`;
  return `${count.toLocaleString("en")} ${noun}${count === 1n ? "" : "s"}`;
}
