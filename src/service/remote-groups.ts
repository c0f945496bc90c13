/* The operations on consumer groups for front ends other than RPC, with results that another server can report too. */
import type { GroupSettings } from "../topics/definitions/settings.ts";
import {
  CREATE_GROUP,
  type CreateRequest,
  GET_GROUP,
  type GroupRequest,
  MOVE_GROUP,
  UPDATE_GROUP,
  type UpdateRequest,
  useOfGroup,
} from "./groups.ts";
import type { StartRequest } from "./log/selection.ts";
import type { Attempt } from "./operation.ts";
import { FROM_LEADER, type Operation, operation, withUse } from "./operation.ts";

/** A consumer group in one partition. */
export interface GroupSummary {
  readonly createTimeUs: number;
  readonly settings: GroupSettings;
  readonly oldestOpenOffset: number;
  /** Undefined while it is not known exactly. */
  readonly lagRecords: number | undefined;
}

/** As `RemoteLog`, for the operations of this file and `DELETE_GROUP`. */
export interface RemoteGroups {
  summarize(attempt: Attempt, request: GroupRequest): Promise<GroupSummary>;
  create(attempt: Attempt, request: CreateRequest): Promise<void>;
  update(attempt: Attempt, request: UpdateRequest): Promise<void>;
  move(attempt: Attempt, request: GroupRequest & StartRequest): Promise<void>;
  delete(attempt: Attempt, request: GroupRequest): Promise<void>;
}

export const SUMMARIZE_GROUP = operation(
  withUse(FROM_LEADER, useOfGroup),
  async (node, request: GroupRequest, context, need): Promise<GroupSummary> => {
    const { createTimeUs, settings, status } = await GET_GROUP.serve(
      node,
      { ...request, includesLagHistory: false },
      context,
      need,
    );
    const lagRecords = status.blockedRecords === undefined ? undefined : status.lagRecords;
    return { createTimeUs, settings, oldestOpenOffset: status.oldestOpenOffset, lagRecords };
  },
);

function withoutResult<Request, Result>(
  full: Operation<Request, Result>,
): Operation<Request, void> {
  return operation<Request, Request, void>(full, async (...parameters) => {
    await full.serve(...parameters);
  });
}

export const GROUP_CHANGES = {
  create: withoutResult(CREATE_GROUP),
  update: withoutResult(UPDATE_GROUP),
  move: withoutResult(MOVE_GROUP),
};
