import { KafkaError } from "../../../base/kafka-errors.ts";
import type { GenerationRequest, JoinRequest, SyncRequest } from "./classic-group.ts";
import { invalid, unknownMember } from "./errors.ts";
import type { MemberName } from "./group.ts";
import { audit, type GroupRequest, groupOperation } from "./group-operation.ts";
import type { ConsumerHeartbeat } from "./incremental-group.ts";
import { GROUP_MEMBERS_MAX } from "./room.ts";

/* The operations by which members join a group, stay in it and leave it. */

export const JOIN_KAFKA_GROUP = groupOperation(
  (request: JoinRequest & GroupRequest, { context, coordinator, requester }) =>
    coordinator.serveMember(() => coordinator.join(request.group, request, requester, context)),
);

export const SYNC_KAFKA_GROUP = groupOperation(
  (request: SyncRequest & GroupRequest, { context, coordinator, requester }) =>
    coordinator.serveMember(() => coordinator.sync(request.group, request, requester, context)),
);

export const KAFKA_HEARTBEAT = groupOperation(
  (request: GenerationRequest & GroupRequest, { coordinator, requester }) =>
    coordinator.serveMember(() => coordinator.heartbeat(request.group, request, requester)),
);

export const CONSUMER_HEARTBEAT = groupOperation(
  (request: ConsumerHeartbeat & GroupRequest, { coordinator, requester }) =>
    coordinator.serveMember(() => coordinator.consumerHeartbeat(request.group, request, requester)),
);

interface LeaveRequest extends GroupRequest {
  readonly members: readonly MemberName[];
}

/** Returns the error of each member, or undefined. A denial of access fails the whole request. */
export const LEAVE_KAFKA_GROUP = groupOperation(
  async ({ group: id, members }: LeaveRequest, { context, coordinator, requester }) => {
    if (members.length > GROUP_MEMBERS_MAX)
      throw invalid(`A request can remove at most ${GROUP_MEMBERS_MAX} members`);
    await coordinator.confirm();
    return await coordinator.leave(id, (group) => {
      let isAudited = false;
      // The group's topics only become fewer, so they are authorized once.
      const authorized = { ...requester, needGroup() {} };
      return members.map((member) => {
        try {
          if (group === undefined) throw unknownMember();
          if (group.leave(member, isAudited ? authorized : requester) && !isAudited) {
            isAudited = true;
            audit(context, id);
          }
          return undefined;
        } catch (thrown) {
          if (thrown instanceof KafkaError) return thrown;
          throw thrown;
        }
      });
    });
  },
);
