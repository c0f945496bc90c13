/* Selects the commands that help when the restore of a topic has failed. */

import type { WholeTopic } from "../../archive/format/partitioned-topics.ts";
import { CommandError } from "../../base/command-errors.ts";
import { ProglogError } from "../../base/errors.ts";
import { hasSplit } from "../../base/generations.ts";
import { topicOfName } from "../../base/partitions.ts";
import type { Failure } from "../../client-core/failure.ts";
import { DEFAULT_TOPIC_NAME } from "../../topics/definitions/names.ts";
import { failureOf } from "../client/failure.ts";
import { endingOf } from "../errors.ts";
import { printTime } from "../time.ts";
import { advise } from "./remedies.ts";
import { type ClusterRequest, findTarget, lineFor, sourceTopicOf } from "./restore-choice.ts";

/**
 * Replaces the general advice of an error with commands, if there are any for it.
 * @param topic only its name, if the error has prevented the choice
 */
export async function withRemedies(
  thrown: unknown,
  topic: WholeTopic | string,
  request: ClusterRequest,
): Promise<unknown> {
  const failure = thrown instanceof ProglogError ? thrown : failureOf(thrown);
  // A failure to ask the cluster must not hide the error.
  const remedies = await remediesFor(failure, topic, request).catch(() => []);
  if (remedies.length === 0) return thrown;
  const { exitCode } = endingOf(thrown);
  return new CommandError([failure.message, ...remedies].join("\n"), { exitCode, cause: thrown });
}

async function remediesFor(
  { reason, metadata }: Pick<Failure, "reason" | "metadata">,
  topic: WholeTopic | string,
  request: ClusterRequest,
): Promise<string[]> {
  const line = lineFor(typeof topic === "string" ? { name: topic } : topic, request);
  const partial = [metadata["earlierTime"], metadata["laterTime"]].flatMap((until) =>
    until === undefined ? [] : advise("exactTime", line.print({ until })),
  );
  // All topics of the command must get the same cut.
  const until = metadata["beforeCutTime"];
  if (until !== undefined)
    partial.push(
      `To use an earlier cut or none, delete the restored topics before clients append to them, and run the command with --until ${until} or with --ignore-cuts`,
    );
  const repeated = until === undefined ? line : request.line;
  if (!request.mayBeInexact) partial.push(advise("inexact", repeated.print({ inexact: true })));
  if (reason === "ARCHIVE_INEXACT") return partial;
  if (typeof topic === "string") return [];
  const hasBackup = topic.state !== undefined;
  const lacksPartitions = hasBackup && topic.partitions?.some((one) => one?.state === undefined);
  const remedy = hasSplit(topic.generations) ? "allowInherited" : "allowMissing";
  const missing = advise(remedy, line.print({ "allow-missing": true }));
  switch (reason) {
    case "ARCHIVE_DAMAGED":
    case "ARCHIVE_INCOMPLETE": {
      const repair = await adviseBackup(topic, request);
      if (lacksPartitions && !request.allowsMissing) return [repair, missing];
      return hasBackup && reason === "ARCHIVE_DAMAGED" ? [repair, ...partial] : [repair];
    }
    case "TOPIC_NOT_EMPTY":
    case "RESTORE_MISMATCH":
      return [...(await adviseOnUnfinished(topic, request)), await adviseRename(topic, request)];
    default:
      return [];
  }
}

/** A backup by name helps only if that name still means the archived topic. */
async function adviseBackup(topic: WholeTopic, request: ClusterRequest): Promise<string> {
  const original = await request.target.find(topic.name);
  if (original?.clusterId !== topic.clusterId || original.topicId !== topic.topicId)
    return "Only the original topic, or another copy of the archive, can supply the missing data: see docs/operations/backup.md#repair";
  const line = lineFor(topic, request);
  const as = request.name ?? (await request.target.unusedName(topic.name));
  return advise("backUp", line.printBackup(topic.name), line.print({ as }));
}

/** Only a topic whose restore is unfinished is proposed for deletion. */
async function adviseOnUnfinished(topic: WholeTopic, request: ClusterRequest): Promise<string[]> {
  const present = await findTarget(topic.name, request);
  if (present?.isRestoring !== true) return [];
  const { name = topic.name } = request;
  const lines: string[] = [];
  const source = await sourceTopicOf(present, request);
  const { untilUs, isInexact = false } = present.source ?? {};
  if (source !== undefined && (source.topicId !== topic.topicId || untilUs !== request.untilUs)) {
    const until = untilUs === undefined ? undefined : printTime(untilUs);
    const flags = { as: name, until, inexact: isInexact };
    const command = lineFor(source, { ...request, given: [] }).print(flags);
    lines.push(
      `It has an unfinished restore of topic ${source.name} with ID ${source.topicId}, up to ${until ?? "its last backup"}. ${advise("resume", command)}`,
    );
  }
  const line = lineFor(topic, request);
  if (isReplaceable(topic, request))
    lines.push(advise("startOver", line.printDeletion(name), line.print()));
  return lines;
}

export async function adviseRename(topic: WholeTopic, request: ClusterRequest): Promise<string> {
  const as = await request.target.unusedName(request.name ?? topic.name);
  return advise("rename", lineFor(topic, request).print({ as }));
}

/** `default` cannot be deleted, and a command for some partitions would not bring the others back. */
function isReplaceable(topic: WholeTopic, request: ClusterRequest): boolean {
  const { name = topic.name, given, skipped } = request;
  const isWhole = given.length === 0 || given.includes(topic.name);
  return name !== DEFAULT_TOPIC_NAME && isWhole && !skipped.map(topicOfName).includes(topic.name);
}
