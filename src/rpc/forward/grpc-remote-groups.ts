import { GroupService } from "../../gen/proglog/v1/group_service_pb.ts";
import type { GroupRequest } from "../../service/groups.ts";
import type { RemoteGroups } from "../../service/remote-groups.ts";
import { AttemptError } from "../../service/routing/errors.ts";
import { GROUP_FIELDS } from "../messages/setting-fields.ts";
import { callMethod, toTimeUs } from "./call-method.ts";
import type { ForwardingClient } from "./forwarding-client.ts";
import { toStartField } from "./grpc-remote-log.ts";

const { method: METHODS } = GroupService;

function namesOf({ group, topic, topicId = 0 }: GroupRequest) {
  return { topic, group, topicId: BigInt(topicId) };
}

/** Forwards typed requests about consumer groups as calls of `GroupService`. */
export function grpcRemoteGroups(client: ForwardingClient): RemoteGroups {
  return {
    async summarize(attempt, request) {
      const { group } = await callMethod(client, attempt, METHODS.getGroup, namesOf(request));
      if (group?.createTime === undefined || group.status === undefined)
        throw new AttemptError("The response has no consumer group", true);
      const { blockedRecords, lagRecords, oldestOpenOffset } = group.status;
      return {
        createTimeUs: toTimeUs(group.createTime),
        settings: GROUP_FIELDS.read(group.settings),
        oldestOpenOffset: Number(oldestOpenOffset),
        lagRecords: blockedRecords === undefined ? undefined : Number(lagRecords),
      };
    },

    async create(attempt, request) {
      const fields = {
        start: toStartField(request.start),
        settings: GROUP_FIELDS.toMessage(request.settings),
      };
      await callMethod(client, attempt, METHODS.createGroup, { ...namesOf(request), ...fields });
    },

    async update(attempt, { changes, cleared, ...request }) {
      const fields = {
        settings: GROUP_FIELDS.toMessage(changes),
        updateMask: GROUP_FIELDS.toUpdateMask(changes, cleared),
      };
      await callMethod(client, attempt, METHODS.updateGroup, { ...namesOf(request), ...fields });
    },

    async move(attempt, request) {
      await callMethod(client, attempt, METHODS.moveGroup, {
        ...namesOf(request),
        start: toStartField(request.start),
      });
    },

    async delete(attempt, request) {
      await callMethod(client, attempt, METHODS.deleteGroup, namesOf(request));
    },
  };
}
