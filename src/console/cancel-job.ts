import { type Client, ConnectError } from "@connectrpc/connect";
import { ErrorInfoSchema } from "../gen/google/rpc/error_details_pb.ts";
import { type GroupService, JobState } from "../gen/proglog/v1/group_service_pb.ts";
import type { Change } from "./jobs.ts";

/**
 * Returns the changes of a list's Cancel or Skip button. A single job goes through CancelJob, which frees its record ID for
 * a replacement.
 * @param group is undefined for delayed jobs, which are canceled for all consumer groups
 * @param change cancels several jobs, or a delayed one of a topic without consumer groups
 */
export function cancellation(
  groups: Pick<Client<typeof GroupService>, "cancelJob" | "listGroups">,
  group: string | undefined,
  change: Change,
): { readonly change: Change; readonly changeOne: Change } {
  const changeOne: Change = async (topic, offsets) => {
    const [offset] = offsets;
    const name = group ?? (await groups.listGroups({ topic, pageSize: 1 })).groups[0]?.name;
    if (name === undefined || offset === undefined) return await change(topic, offsets);
    try {
      const allGroups = group === undefined;
      const { job } = await groups.cancelJob({ topic, group: name, offset, allGroups });
      return { count: Number(job?.state === JobState.CANCELED) };
    } catch (thrown) {
      const error = ConnectError.from(thrown);
      const reason = error.findDetails(ErrorInfoSchema)[0]?.reason;
      if (reason === "JOB_NOT_DELAYED") return { count: 0 };
      throw thrown;
    }
  };
  return { change, changeOne };
}
