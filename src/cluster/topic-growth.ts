import { ProglogError } from "../base/errors.ts";
import { PARTITION_COUNT_MAX, topicOfName } from "../base/partitions.ts";
import { GROUP_SETTINGS } from "../base/setting-definitions.ts";
import { isReserved } from "../metadata/topic-commands.ts";
import { hasQuota, ORDER_TOTAL } from "../topics/definitions/settings.ts";
import { indivisibleLimit } from "../topics/delivery/quota.ts";
import type { Growth } from "../topics/topics.ts";
import type { LocalNode } from "./local-node.ts";
import type { LocalReplica } from "./replicas/reconciler.ts";

/**
 * Checks that a topic can get another number of partitions than it has.
 * @param first the topic's first partition
 * @throws SETTING_INVALID, TOPIC_RESERVED, TOPIC_LIMIT
 */
export function checkGrowth(
  node: LocalNode,
  first: LocalReplica,
  { partitionCount, isByClient }: Growth,
): void {
  const topic = topicOfName(first.entry.name);
  const { partitionCount: present = 1, isByKey } = first.handle.partition?.topic ?? {};
  const what = `change the number of partitions of topic "${topic}" to ${partitionCount}`;
  const invalid = (field: string, why: string) =>
    new ProglogError("SETTING_INVALID", `Cannot ${what}: ${why}`, {
      metadata: { field, partitionCount: present },
    });
  if (partitionCount < present)
    throw invalid("partitions", `it has ${present}, and partitions cannot be removed`);
  if (partitionCount > PARTITION_COUNT_MAX)
    throw invalid("partitions", `the limit is ${PARTITION_COUNT_MAX}`);
  if (isReserved(topic)) {
    throw new ProglogError(
      "TOPIC_RESERVED",
      `Cannot ${what}: the topic is reserved by the server`,
      { metadata: { topic } },
    );
  }
  if (isByKey) {
    throw invalid(
      "partitions",
      "it is partitioned by key, and a key must keep its partition. Create a topic with more partitions, and copy the records to it",
    );
  }
  if (present === 1 && !isByClient) {
    throw invalid(
      "partitioning",
      "a key could then have records in several partitions, and appends with a key would have to name one. To accept this, set partitioning to client (PARTITIONING_CLIENT in the API)",
    );
  }
  for (const { name, settings, state } of first.machine.state.groups.all()) {
    const limit = indivisibleLimit(settings, partitionCount);
    if (limit !== undefined) {
      throw invalid(
        "partitions",
        `its consumer group "${name}" has a ${GROUP_SETTINGS[limit].field} of ${settings[limit]}, and each partition needs a share. Raise that limit first`,
      );
    }
    const limited = hasQuota(settings) ? [state, ...first.handle.groups.led.otherStates(name)] : [];
    if (limited.some((one) => one.settings.paused === 0 || one.inFlight > 0)) {
      throw invalid(
        "partitions",
        `its consumer group "${name}" could exceed its concurrency or rate while they are divided again. Pause that group, and wait until its running jobs have ended`,
      );
    }
    if (settings.order !== ORDER_TOTAL) continue;
    throw invalid(
      "partitions",
      `its consumer group "${name}" has total order, which needs a single partition. Delete that group first, when "proglog group get" shows that it has no lag or dead letters`,
    );
  }
  const { topicCountMax } = node.settings;
  if (node.catalogue.state.partitionCount + partitionCount - present <= topicCountMax) return;
  throw new ProglogError(
    "TOPIC_LIMIT",
    `Cannot ${what}: the cluster would exceed its limit of ${topicCountMax} topics, in which each partition counts as one`,
    { metadata: { topicCountMax } },
  );
}
