/*
 * Settings that are valid, but rarely do what their user expects, so the CLI and the console report them. The arguments are
 * the parts of `proglog.v1.Topic` that decide.
 */
import { hasKafkaSchedule } from "./kafka-schedule.ts";
import { printDuration, printSize } from "./units.ts";

interface Duration {
  readonly seconds: bigint;
  readonly nanos: number;
}

interface Configured<Settings> {
  /** Those that were set explicitly. */
  readonly settings?: Settings | undefined;
  readonly effectiveSettings?: Settings | undefined;
}

type Topic = Configured<{
  readonly retentionAge?: Duration | undefined;
  readonly retentionBytes?: bigint | undefined;
  readonly compaction?: boolean | undefined;
  readonly eraseDeletedKeys?: boolean | undefined;
  readonly compactionMaxLag?: Duration | undefined;
  readonly conflictWindowRecords?: number | undefined;
}> & { readonly kafkaConfigs: readonly string[] };

function msOf(duration: Duration | undefined): number {
  return duration === undefined ? 0 : Number(duration.seconds) * 1_000 + duration.nanos / 1e6;
}

/** The limits of a topic's retention, such as `30d or 10GiB`. Undefined if it keeps all records. */
export function retentionOf({ settings, effectiveSettings = settings }: Topic): string | undefined {
  const ageMs = msOf(effectiveSettings?.retentionAge);
  const bytes = Number(effectiveSettings?.retentionBytes ?? 0n);
  const limits = [ageMs > 0 && printDuration(ageMs), bytes > 0 && printSize(bytes)];
  return limits.filter(Boolean).join(" or ") || undefined;
}

/** Says, as a clause, that the conflict window defeats the topic's own `compaction-max-lag`. Undefined if it does not. */
export function describeMissedDeadline(topic: Topic): string | undefined {
  const {
    compaction,
    eraseDeletedKeys,
    conflictWindowRecords: count = 1,
  } = topic.effectiveSettings ?? {};
  // Erasure also reaches into the conflict window.
  if (eraseDeletedKeys !== false) return undefined;
  const lagMs = msOf(topic.settings?.compactionMaxLag);
  const configs = Object.fromEntries(topic.kafkaConfigs.map((entry) => entry.split("=", 2)));
  if (!compaction || lagMs === 0 || count <= 1 || hasKafkaSchedule(configs)) return undefined;
  return `never compacts its last ${count.toLocaleString("en")} records, despite its compaction-max-lag of ${printDuration(lagMs)}, so a tombstone among them erases nothing`;
}
