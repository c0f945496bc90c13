import { ProglogError } from "../base/errors.ts";
import { LEVELS, needLevel } from "../base/features.ts";
import { PARTITION_COUNT_MAX, topicOfName } from "../base/partitions.ts";
import { GROUP_SETTINGS } from "../base/setting-definitions.ts";
import { isReserved } from "../metadata/topic-commands.ts";
import { hasQuota, ORDER_TOTAL, PARTITIONED_BY_CLIENT } from "../topics/definitions/settings.ts";
import { indivisibleLimit } from "../topics/delivery/quota.ts";
import type { Growth } from "../topics/topics.ts";
import type { LocalNode } from "./local-node.ts";
import type { LocalReplica } from "./replicas/reconciler.ts";

/** Whether the topic grows by splitting its partitions. One with several partitions keeps its rule. */
export function isSplit({ handle }: LocalReplica, { isByClient, isByKey }: Growth): boolean {
  if (handle.partition !== undefined) return handle.partition.topic.isByKey;
  return isByKey || (!isByClient && handle.info.settings.partitioning !== PARTITIONED_BY_CLIENT);
}

/**
 * Checks that a topic can get another number of partitions than it has.
 * @param first the topic's first partition
 * @throws SETTING_INVALID, TOPIC_RESERVED, TOPIC_LIMIT, FEATURE_LEVEL_LOW
 */
export function checkGrowth(node: LocalNode, first: LocalReplica, growth: Growth): void {
  const { partitionCount } = growth;
  const splits = isSplit(first, growth);
  const topic = topicOfName(first.entry.name);
  const { partitionCount: present = 1 } = first.handle.partition?.topic ?? {};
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
  if (splits ? growth.isByClient : growth.isByKey) {
    const rule = splits ? "key" : "client";
    throw invalid("partitioning", `it is partitioned by ${rule}, which cannot be changed`);
  }
  const hasKafkaProducers =
    first.handle.hasKafkaBatches || !first.machine.state.kafkaProducers.isEmpty;
  if (splits && present === 1 && !growth.isByKey && hasKafkaProducers) {
    throw invalid(
      "partitioning",
      "Kafka's producers append to it, so the request must choose a rule. Use --partitioning key if all of them partition by murmur2, as the Java client does, and otherwise --partitioning client",
    );
  }
  if (splits && partitionCount % present !== 0) {
    const lower = partitionCount - (partitionCount % present);
    const totals = [lower, lower + present, lower + 2 * present]
      .filter((total) => total > present && total <= PARTITION_COUNT_MAX)
      .slice(0, 2);
    const advice =
      totals.length > 0
        ? `such as ${totals.join(" or ")}`
        : `and the limit is ${PARTITION_COUNT_MAX}`;
    throw invalid(
      "partitions",
      `it is partitioned by key, so the number must be a multiple of ${present}, ${advice}`,
    );
  }
  if (splits) needLevel(node.hasLevel, LEVELS.splits, what);
  for (const { name, settings, state } of first.machine.state.groups.all()) {
    const limit = indivisibleLimit(settings, partitionCount);
    if (limit !== undefined) {
      throw invalid(
        "partitions",
        `its consumer group "${name}" has a ${GROUP_SETTINGS[limit].field} of ${settings[limit]}, and each partition needs a share. Raise that limit first`,
      );
    }
    const limited =
      hasQuota(settings) && !splits ? [state, ...first.handle.groups.led.otherStates(name)] : [];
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
