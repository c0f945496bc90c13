import { namePartitions } from "../../base/partitions.ts";
import { describeSplit } from "../../base/split-status.ts";
import type { Group } from "../../gen/proglog/v1/group_service_pb.ts";
import { ReadConsistency } from "../../gen/proglog/v1/record_pb.ts";
import { failureOf } from "../client/failure.ts";
import { getTopic, listGroups } from "../partitions.ts";
import { plural, printSizeRoughly } from "../results.ts";
import type { ServerConnection } from "../server-connection.ts";
import { type Diagnosis, fine, problem, warning } from "./diagnosis.ts";
import { faultsOf } from "./partition-reports.ts";

const CHECK = "partitions";

/** For `doctor`: finds the changes to partitioned topics that have not reached all of their partitions. */
export async function* examinePartitions(server: ServerConnection): AsyncGenerator<Diagnosis> {
  const topics = await listVisibleTopics(server);
  const partitioned = topics.filter(({ settings }) => (settings?.partitions ?? 1) > 1);
  let isFine = true;
  for (const { name } of partitioned) {
    for await (const diagnosis of examineTopic(server, name)) {
      isFine = false;
      yield diagnosis;
    }
  }
  if (!isFine || partitioned.length === 0) return;
  const what = `the same settings and groups in all partitions of ${plural(partitioned.length, "partitioned topic")}`;
  yield fine(CHECK, what);
}

export function listVisibleTopics(server: ServerConnection) {
  return server.listTopics().catch((thrown: unknown) => {
    // A caller that only monitors the cluster sees no topics.
    if (failureOf(thrown).reason === "ACCESS_DENIED") return [];
    throw thrown;
  });
}

async function* examineTopic(server: ServerConnection, topic: string): AsyncGenerator<Diagnosis> {
  const of = (partitions: readonly number[]) => `${namePartitions(partitions)} of topic ${topic}`;
  try {
    const answer = await getTopic(server, { topic, consistency: ReadConsistency.COMMITTED });
    const { unknown, differing } = faultsOf(answer);
    if (unknown.length > 0) {
      const fix = `Start the servers that are down. To see them, run proglog topic describe ${topic}.`;
      yield warning(CHECK, `${of(unknown)} cannot be checked`, fix);
    }
    const left = describeSplit(answer, printSizeRoughly);
    if (left.length > 0) {
      const fix = `It finishes when its running jobs have ended, if all replicas are running and have disk space. To follow it, run proglog topic get ${topic}.`;
      yield warning(CHECK, `the split of topic ${topic} is unfinished: ${left.join("; ")}`, fix);
    }
    if (differing.length > 0) {
      const fix = `Repeat the last proglog topic update ${topic}. To compare, run proglog topic get ${topic} --partition ${differing[0]}.`;
      yield warning(
        CHECK,
        `the settings of ${of(differing)} differ from those of the first partition`,
        fix,
      );
    }
    for (const group of await listGroups(server, topic)) yield* examineGroup(group, topic, of);
  } catch (thrown) {
    const { reason, message } = failureOf(thrown);
    if (reason === "TOPIC_NOT_FOUND") return;
    const fix =
      reason === "ACCESS_DENIED"
        ? "Run doctor with a token that may read the topic."
        : `Run proglog topic describe ${topic}.`;
    yield warning(CHECK, `topic ${topic} cannot be checked: ${message}`, fix);
  }
}

function* examineGroup(
  { name, partitions }: Group,
  topic: string,
  of: (partitions: readonly number[]) => string,
): Generator<Diagnosis> {
  const missing = partitions.filter((one) => one.missing).map((one) => one.partition);
  const differing = partitions.filter((one) => one.settingsDiffer).map((one) => one.partition);
  if (missing.length > 0) {
    const what = `consumer group ${name} is missing in ${of(missing)}, whose records it does not deliver`;
    const fix = `Repeat the command that created it, such as proglog queue create ${topic} ${name}, or run proglog queue delete if the group is no longer needed.`;
    yield problem(CHECK, what, fix);
  }
  if (differing.length > 0) {
    const what = `consumer group ${name} has other settings in ${of(differing)}`;
    yield warning(CHECK, what, `Repeat the last proglog queue update ${topic} ${name}.`);
  }
}
