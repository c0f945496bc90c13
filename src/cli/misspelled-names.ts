/* Suggests an existing topic or consumer group for a name that the server does not know. */
import { type Client, ConnectError } from "@connectrpc/connect";
import { topicOfName } from "../base/partitions.ts";
import { similarName } from "../base/text.ts";
import type { GroupService } from "../gen/proglog/v1/group_service_pb.ts";
import type { TopicService } from "../gen/proglog/v1/topic_service_pb.ts";
import { failureOf } from "./client/failure.ts";

/** A suggestion must not delay the error for long, so it gets one page and a short timeout. */
const PAGE = { pageSize: 1_000 };
const CALL = { timeoutMs: 1_000 };

/** @returns undefined for other errors, or if none of the names that the caller may list is similar */
export async function findMeantName(
  server: {
    readonly topics: Client<typeof TopicService>;
    readonly groups: Client<typeof GroupService>;
  },
  thrown: unknown,
): Promise<string | undefined> {
  if (!(thrown instanceof ConnectError))
    return thrown instanceof Error ? await findMeantName(server, thrown.cause) : undefined;
  const { reason, metadata } = failureOf(thrown);
  const topic = topicOfName(metadata["topic"] ?? "");
  if (reason === "TOPIC_NOT_FOUND") {
    const listed = await server.topics.listTopics(PAGE, CALL).catch(() => undefined);
    return otherName(topic, listed?.topics);
  }
  if (reason !== "GROUP_NOT_FOUND") return undefined;
  const request = { topic, ...PAGE };
  const listed = await server.groups.listGroups(request, CALL).catch(() => undefined);
  return otherName(metadata["group"] ?? "", listed?.groups);
}

/** The name itself is listed if only a partition is missing. */
function otherName(given: string, listed: readonly { name: string }[] = []): string | undefined {
  const names = listed.map(({ name }) => name);
  return names.includes(given) ? undefined : similarName(given, names);
}
