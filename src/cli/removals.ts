import { canRemoveRecords, findRemoval, printRecordCount } from "../client-core/removals.ts";
import { countReleased, type Release } from "../client-core/retention-holds.ts";
import type { Group } from "../gen/proglog/v1/group_service_pb.ts";
import type { TopicSettings } from "../gen/proglog/v1/topic_service_pb.ts";
import type { CommandContext } from "./context.ts";
import { getTopic } from "./partitions.ts";
import type { ServerConnection } from "./server-connection.ts";

interface TopicUpdate {
  readonly topic: string;
  readonly settings: TopicSettings;
  readonly updateMask: { readonly paths: string[] };
}

/** Asks before an update that may remove records of the topic. */
export async function confirmRemoval(
  server: ServerConnection,
  update: TopicUpdate,
  context: CommandContext,
): Promise<void> {
  const { topic, updateMask } = update;
  if (!canRemoveRecords(updateMask.paths)) return;
  const found = await getTopic(server, { topic });
  const removal = await findRemoval(server.topics, topic, found, update, Date.now());
  if (removal === undefined) return;
  const what = `Update topic ${topic}, and remove ${printRecordCount(removal)}`;
  await context.confirm(`${what} (${removal.causes.join("; ")})`, false);
}

/** Says, as a clause, what retention removes once a consumer group stops holding it. Undefined if it removes nothing. */
export async function describeRelease(
  server: ServerConnection,
  group: Group,
  release: Release | undefined,
): Promise<string | undefined> {
  if (release === undefined) return undefined;
  const found = await getTopic(server, { topic: group.topic });
  const released = await countReleased(server.topics, found, group, release, Date.now());
  if (released === undefined) return undefined;
  return `let retention remove ${printRecordCount(released)}, including unfinished jobs`;
}
