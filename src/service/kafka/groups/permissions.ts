import { mayDo, mayKnow } from "../../../access/caller.ts";
import { ANYWHERE, operation } from "../../operation.ts";
import { groupCall } from "./group-operation.ts";
import { notLoaded } from "./offsets.ts";

/** What a caller that may describe a group may do beside joining it. */
export interface GroupPermissions {
  readonly mayDelete: boolean;
  readonly mayDescribeConfigs: boolean;
  readonly mayAlterConfigs: boolean;
}

/** Has a result for each group, which may reach only a caller that may describe the group. */
export const GET_GROUP_PERMISSIONS = operation(
  ANYWHERE,
  async (
    { view },
    { groups }: { readonly groups: readonly string[] },
    context,
  ): Promise<GroupPermissions[]> => {
    const { coordinator, requester } = groupCall(view, context);
    const { caller } = context.access;
    const mayManage = (topic: string) => caller === undefined || mayDo(caller, "manage", topic);
    const mayConsumeAll = caller === undefined || mayDo(caller, "consume");
    const needsOffsets =
      !mayConsumeAll && groups.some((id) => coordinator.group(id)?.type !== "share");
    const offsets = needsOffsets ? await view.kafka.offsets.groups().catch(notLoaded) : undefined;
    return groups.map((id) => {
      const group = coordinator.group(id);
      const managesBacking = group?.type !== "share" || [...group.topics()].every(mayManage);
      return {
        mayDelete: managesBacking && (offsets?.get(id)?.topics ?? []).every(requester.mayConsume),
        mayDescribeConfigs: caller === undefined || mayKnow(caller, id),
        mayAlterConfigs: managesBacking && mayManage(id),
      };
    });
  },
);
