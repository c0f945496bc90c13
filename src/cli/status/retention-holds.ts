/* Tells the user that a consumer group keeps records beyond the retention of its topic. */

import { Code } from "@connectrpc/connect";
import { topicOfName } from "../../base/partitions.ts";
import { retentionOf } from "../../base/setting-risks.ts";
import { holdsBackRetention } from "../../client-core/retention-holds.ts";
import type { Group } from "../../gen/proglog/v1/group_service_pb.ts";
import type { GetTopicResponse } from "../../gen/proglog/v1/topic_service_pb.ts";
import { failureOf } from "../client/failure.ts";
import type { CommandContext } from "../context.ts";
import { getTopic, listGroups } from "../partitions.ts";
import type { ServerConnection } from "../server-connection.ts";

/** Undefined unless the group holds back retention. `what` completes a sentence that begins with the group. */
export function adviceOnHold(found: GetTopicResponse, group: Group) {
  if (found.topic === undefined || !holdsBackRetention(found, group, Date.now())) return undefined;
  return {
    what: `keeps records beyond the retention of ${retentionOf(found.topic)}, because it has not finished them`,
    fix: `Let its workers finish them. If it is no longer used, run proglog queue delete ${topicOfName(group.topic)} ${group.name}.`,
  };
}

/** Names the groups that hold back a topic's retention. It says nothing to a caller that may not list them. */
export async function reportHolds(
  server: ServerConnection,
  found: GetTopicResponse,
  context: CommandContext,
): Promise<void> {
  const { topic, partitions } = found;
  if (topic === undefined || retentionOf(topic) === undefined) return;
  // A partition that is unavailable has been reported, and would delay the command again.
  if (partitions.some(({ status }) => status === undefined)) return;
  try {
    for (const group of await listGroups(server, topic.name)) sayHold(found, group, context);
  } catch (thrown) {
    if (context.interrupted.aborted) throw thrown;
    const { code, message } = failureOf(thrown);
    if (code !== Code.PermissionDenied && code !== Code.Unauthenticated)
      context.say(`Cannot check whether a consumer group holds back retention: ${message}`);
  }
}

export function sayHold(found: GetTopicResponse, group: Group, context: CommandContext): void {
  const hold = adviceOnHold(found, group);
  if (hold !== undefined) context.say(`Consumer group ${group.name} ${hold.what}. ${hold.fix}`);
}

export async function reportHold(
  server: ServerConnection,
  group: Group,
  context: CommandContext,
): Promise<void> {
  const hasJobs = group.status?.oldestOpenTimeUnixUs !== undefined;
  // A partition that is unavailable has been reported, and would delay the command again.
  if (!group.effectiveSettings?.holdsRetention || !hasJobs || group.incomplete) return;
  try {
    sayHold(await getTopic(server, { topic: group.topic }), group, context);
  } catch (thrown) {
    if (context.interrupted.aborted) throw thrown;
    context.say(
      `Cannot check whether the group holds back retention: ${failureOf(thrown).message}`,
    );
  }
}
