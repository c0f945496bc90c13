/**
 * The settings of topics and groups. The replicated state, the API, the CLI and the console derive their lists from these
 * tables, so a new setting needs a field in the proto file and an entry here. Each client library has public types of its
 * own, and a test that fails until they have the new field.
 */

import { PARTITION_COUNT_MAX } from "./partitions.ts";
import { ATTEMPTS_MAX, RETRY_DELAY_MS_MAX } from "./retries.ts";
import { DAY_MS, GIB, KIB, MIB } from "./units.ts";

/**
 * Every value is stored as an integer: a duration in milliseconds, a switch as 0 or 1, a choice as its index, and a character
 * as its code.
 */
export type SettingKind = "count" | "size" | "duration" | "switch" | "choice" | "character";

export interface SettingDefinition {
  /** Identifies the setting in commands and states. It is never changed or reused. */
  readonly tag: number;
  /** The name in the proto file, in errors and in field masks. */
  readonly field: string;
  readonly kind: SettingKind;
  /** The words of a choice. The enum in the proto file numbers them from 1. */
  readonly choices?: readonly string[];
  /** The range, with both ends included. */
  readonly min: number;
  readonly max: number;
  /** 0 is allowed too, and turns the setting off. */
  readonly orZero?: true;
  /** The default, unless the server's configuration overrides it. */
  readonly fallback: number;
  /** The default of a new topic or consumer group, which stores it. Only those from before 0.22.0 then use the fallback. */
  readonly initial?: number;
  /** The name of a switch's third state, which is its initial value. In the API, its field is then absent. */
  readonly unsetWord?: string;
  /** It cannot be changed after creation. */
  readonly isFixed?: true;
  /** A wrong value of this group setting loses records, so the console asks before it saves a change. */
  readonly canRemoveRecords?: true;
  /** The console lists it after the others. */
  readonly isAdvanced?: true;
  /** What the CLI prints in place of 0. */
  readonly zeroText?: string;
  /** The CLI's help states no default, and leaves it to the server. */
  readonly hidesFallback?: true;
  /** The flag with the usual term, where the field uses other words. */
  readonly flag?: string;
  /** The description in the CLI's help. */
  readonly help: string;
  /** The shorter description in the console. */
  readonly hint: string;
}

export type SettingDefinitions<Name extends string = string> = Readonly<
  Record<Name, SettingDefinition>
>;

/** The name of a setting in the CLI and the console: the field `max_record_bytes` is `max-record-bytes`. */
export function flagOf({ field, flag }: SettingDefinition): string {
  return flag ?? field.replaceAll("_", "-");
}

/** A printable ASCII character, or none. */
const CHARACTER = { kind: "character", min: 0x20, max: 0x7e, orZero: true } as const;

/** The stored value of a setting of the kind "character". @returns undefined if the text is not valid */
export function codeOfCharacter(text: string): number | undefined {
  if (text === "") return 0;
  const code = text.charCodeAt(0);
  return text.length === 1 && code >= CHARACTER.min && code <= CHARACTER.max ? code : undefined;
}

const SWITCH = { kind: "switch", min: 0, max: 1 } as const;

/** Values of the setting `eraseDeletedKeys`: no tombstone erases, all do, or those that are marked (`erasing-mark.ts`). */
export const ERASE_OFF = 0;
export const ERASE_ON = 1;
export const ERASE_AUTO = 2;

/** With at most 100,000 days, the sum of a time and an age is always a safe integer. */
const AGE = { kind: "duration", min: 1_000, max: 100_000 * DAY_MS, orZero: true } as const;

/** The settings of a topic, in the order in which the CLI lists them. */
export const TOPIC_SETTINGS = {
  /** Only the partitions of a partitioned topic store this setting and the next. */
  partitions: {
    tag: 15,
    field: "partitions",
    kind: "count",
    min: 1,
    max: PARTITION_COUNT_MAX,
    fallback: 1,
    isFixed: true,
    help: "Number of partitions. More can be added later.",
    hint: "Number of partitions. More can be added later. The other settings apply to each partition.",
  },
  partitioning: {
    tag: 16,
    field: "partitioning",
    kind: "choice",
    choices: ["key", "client"],
    min: 0,
    max: 1,
    fallback: 0,
    isFixed: true,
    help: "Whether the hash of a record's key or the client selects its partition. It changes only when a topic with one partition grows.",
    hint: "Whether the key or the client selects a record's partition. With several partitions, it cannot be changed.",
  },
  /** It includes what the server adds to a record (ENVELOPE_BYTES_MAX). */
  maxRecordBytes: {
    tag: 1,
    field: "max_record_bytes",
    kind: "size",
    min: KIB,
    max: 100 * MIB,
    fallback: MIB,
    hidesFallback: true,
    help: "Maximum size of a record, including about 30 bytes that the server adds.",
    hint: "Maximum size of a record.",
  },
  maxSegmentBytes: {
    tag: 2,
    field: "max_segment_bytes",
    kind: "size",
    min: KIB,
    max: GIB,
    fallback: 64 * MIB,
    hidesFallback: true,
    isAdvanced: true,
    help: "Size at which a segment is closed and a new one starts. Retention removes whole segments.",
    hint: "Size at which a segment is closed.",
  },
  maxSegmentRecords: {
    tag: 3,
    field: "max_segment_records",
    kind: "count",
    min: 1,
    max: 16_777_216,
    fallback: 1_048_576,
    hidesFallback: true,
    isAdvanced: true,
    help: "Number of records at which a segment is closed and a new one starts.",
    hint: "Number of records at which a segment is closed.",
  },
  retentionAgeMs: {
    tag: 4,
    field: "retention_age",
    ...AGE,
    fallback: 0,
    zeroText: "for ever",
    hidesFallback: true,
    help: "Remove records older than this. 0 disables the age limit.",
    hint: "Remove records older than this. 0 keeps them for ever.",
  },
  retentionBytes: {
    tag: 5,
    field: "retention_bytes",
    kind: "size",
    min: 0,
    max: Number.MAX_SAFE_INTEGER,
    fallback: 0,
    zeroText: "for ever",
    hidesFallback: true,
    help: "Remove the oldest records when the topic exceeds this size on disk. 0 disables the size limit.",
    hint: "Remove the oldest records beyond this size on disk. 0 means no limit.",
  },
  /** A target, which a cluster with fewer servers does not reach. */
  replicationFactor: {
    tag: 6,
    field: "replication_factor",
    kind: "count",
    min: 1,
    max: 7,
    fallback: 3,
    hidesFallback: true,
    help: "Number of servers that store the topic. 4 is rounded down to 3, and 6 to 5, because an even number tolerates no additional failure.",
    hint: "Number of servers that store the topic.",
  },
  /** Outcomes depend on it, so the fallback never changes and no server can override it. */
  conflictWindowRecords: {
    tag: 7,
    field: "conflict_window_records",
    kind: "count",
    min: 1,
    max: 1_048_576,
    fallback: 32_768,
    hidesFallback: true,
    isAdvanced: true,
    help: "How many of the most recent records a conditional append can check for changes to its keys.",
    hint: "How many recent records a conditional append can check.",
  },
  compaction: {
    tag: 8,
    field: "compaction",
    ...SWITCH,
    fallback: 0,
    hidesFallback: true,
    help: "Keep only the latest record of each key.",
    hint: "Keep only the latest record of each key.",
  },
  eraseDeletedKeys: {
    tag: 21,
    field: "erase_deleted_keys",
    ...SWITCH,
    max: ERASE_AUTO,
    fallback: ERASE_OFF,
    initial: ERASE_AUTO,
    unsetWord: "auto",
    help: "Which tombstones remove the earlier records of their keys. `auto` excludes the null values of Kafka's producers, and `on` includes all, even earlier ones.",
    hint: "Which tombstones remove the earlier records of their keys. With auto, Kafka's null values do not. With on, all do, even earlier ones.",
  },
  compactionMinLagMs: {
    tag: 9,
    field: "compaction_min_lag",
    ...AGE,
    fallback: 0,
    hidesFallback: true,
    help: "Minimum age of a record before it can be compacted.",
    hint: "Minimum age of a record before it can be compacted.",
  },
  compactionMaxLagMs: {
    tag: 10,
    field: "compaction_max_lag",
    ...AGE,
    fallback: 7 * DAY_MS,
    hidesFallback: true,
    help: "Maximum time before a record is compacted or erased, even if few new records have arrived. 0 means no limit for compaction, and the default for erasure.",
    hint: "Maximum time before a record is compacted or erased. 0 lifts only the limit for compaction.",
  },
  deletionRetentionMs: {
    tag: 11,
    field: "deletion_retention",
    ...AGE,
    fallback: DAY_MS,
    hidesFallback: true,
    flag: "tombstone-retention",
    help: "How long tombstones remain readable after the records that they delete have been removed.",
    hint: "How long tombstones remain readable.",
  },
  keyTtlMs: {
    tag: 22,
    field: "key_ttl",
    ...AGE,
    fallback: 0,
    hidesFallback: true,
    help: "How long a key lives after its latest record, unless that has a time to live of its own. A change affects only later appends. 0 means for ever.",
    hint: "A key is deleted this long after its latest record. A change affects only later appends.",
  },
  maxDelayMs: {
    tag: 14,
    field: "max_delay",
    ...AGE,
    fallback: 30 * DAY_MS,
    help: "Longest delay that a record may have. 0 means that the topic accepts no delayed records.",
    hint: "Longest delay that an append may ask for.",
  },
  /** Outcomes depend on it, so the fallback never changes. */
  deduplicationWindowMs: {
    tag: 12,
    field: "deduplication_window",
    kind: "duration",
    min: AGE.min,
    max: AGE.max,
    fallback: DAY_MS,
    help: "How long the topic remembers a record's ID, and does not append a record with the same key and ID.",
    hint: "How long a repeated record ID appends nothing.",
  },
  /** Outcomes depend on it, so the fallback never changes. */
  stampWriter: {
    tag: 13,
    field: "stamp_writer",
    ...SWITCH,
    fallback: 0,
    help: "Add the header proglog-writer to every record, which names the caller that appended it.",
    hint: "Store the authenticated writer on each record.",
  },
  compression: {
    tag: 17,
    field: "compression",
    ...SWITCH,
    fallback: 0,
    help: "Store the batches of Kafka's producers as they arrive, and compress other records with zstd when their segment is closed.",
    hint: "Store records in compressed batches.",
  },
  /** Replicas refuse appends by this setting, so its default must be the same in every version. */
  transactions: {
    tag: 18,
    field: "transactions",
    ...SWITCH,
    fallback: 1,
    help: "Allow transactions to append to the topic. An open transaction holds up the readers of its partitions.",
    hint: "Allow transactions to append. An open one holds up readers.",
  },
  /** The replicated state depends on it, so the fallback never changes. */
  keyIndex: {
    tag: 19,
    field: "key_index",
    kind: "choice",
    choices: ["auto", "on", "off"],
    min: 0,
    max: 2,
    fallback: 0,
    isAdvanced: true,
    help: "Index for reads by key: `auto` builds it when a partition is first read by key, `on` builds it for all partitions, and `off` deletes it, so that such reads scan the partition.",
    hint: "Index for reads by key. With auto, the first such read builds it. With off, they scan the partition.",
  },
  /** The replicated state depends on it, so the fallback never changes. */
  prefixDelimiter: {
    tag: 20,
    field: "prefix_delimiter",
    ...CHARACTER,
    fallback: 0,
    zeroText: "none",
    help: "Any character turns the key index on, unless `key-index` is off. Reads by prefix do not need it.",
    hint: "Any character turns the key index on. Reads by prefix do not need it.",
  },
} as const satisfies SettingDefinitions;

/** The settings of a group, in the order in which the CLI lists them. */
export const GROUP_SETTINGS = {
  order: {
    tag: 1,
    field: "order",
    kind: "choice",
    choices: ["key", "total", "none"],
    min: 0,
    max: 2,
    fallback: 0,
    isFixed: true,
    help: "Delivery order: `key` delivers the records of each key in order, `total` delivers all records in order, and `none` guarantees no order. Cannot be changed later.",
    hint: "Delivery order. It cannot be changed after the group is created.",
  },
  leaseMs: {
    tag: 2,
    field: "lease",
    kind: "duration",
    min: 1_000,
    max: 12 * 3_600_000,
    fallback: 30_000,
    help: "How long a member has to acknowledge the records that it receives. `proglog consume` renews the lease while it works.",
    hint: "How long a member has to acknowledge the records that it receives.",
  },
  /** A new group stores a number that depends on its delay (`topics/groups/initial-settings.ts`). */
  attemptsMax: {
    tag: 3,
    field: "max_attempts",
    kind: "count",
    min: 1,
    max: ATTEMPTS_MAX,
    fallback: 5,
    hidesFallback: true,
    help: "Number of failed attempts after which a record is dead-lettered (set aside). By default, there are enough to last a day, or 5 if --retry-delay is 0.",
    hint: "Failed attempts after which a record becomes a dead letter.",
  },
  retryDelayMs: {
    tag: 4,
    field: "retry_delay",
    kind: "duration",
    min: 0,
    max: RETRY_DELAY_MS_MAX,
    fallback: 1_000,
    help: "Delay before a failed record is retried. It doubles after each further failure.",
    hint: "Delay before the first retry. It doubles after each further failure.",
  },
  openMax: {
    tag: 5,
    field: "max_open_records",
    kind: "count",
    min: 1,
    max: 10_000,
    fallback: 1_000,
    // Records that await a retry count as open, and at the limit the group delivers no new ones.
    initial: 10_000,
    isAdvanced: true,
    help: "Maximum number of pending (open) records: those in flight or waiting for a retry.",
    hint: "Maximum number of records in flight or awaiting a retry.",
  },
  deadLettersMax: {
    tag: 6,
    field: "max_aside_records",
    kind: "count",
    min: 1,
    max: 1_000_000_000,
    fallback: 1_000_000_000,
    isAdvanced: true,
    flag: "max-dead-letters",
    help: "Maximum number of dead letters (records set aside). The group stops at this limit. If it is not set, only memory limits them.",
    hint: "Maximum number of dead letters. The group stops at this limit.",
  },
  keysBehindMax: {
    tag: 7,
    field: "max_keys_behind",
    kind: "count",
    min: 1,
    max: 100_000,
    fallback: 10_000,
    isAdvanced: true,
    help: "Maximum number of blocked keys (keys behind): keys that still have older records to deliver while the group delivers newer ones.",
    hint: "Maximum number of blocked keys.",
  },
  continuesPastDeadLetters: {
    tag: 8,
    field: "continue_past_aside",
    ...SWITCH,
    fallback: 0,
    flag: "continue-past-dead-letters",
    help: "Continue to deliver a key's later records after one of its records is dead-lettered.",
    hint: "Whether the later jobs of a dead letter's key run, or wait for it.",
  },
  holdsRetention: {
    tag: 9,
    field: "holds_retention",
    ...SWITCH,
    fallback: 0,
    initial: 1,
    canRemoveRecords: true,
    help: "Prevent retention from removing records that the group has not yet processed.",
    hint: "Keep records from retention until this group has processed them.",
  },
  paused: {
    tag: 10,
    field: "paused",
    ...SWITCH,
    fallback: 0,
    help: "Deliver no records. Records in flight can still be acknowledged, and appends continue.",
    hint: "Deliver no records. Appends continue.",
  },
  expiriesMax: {
    tag: 11,
    field: "max_expiries",
    kind: "count",
    min: 1,
    max: ATTEMPTS_MAX,
    fallback: 3,
    isAdvanced: true,
    help: "Number of leases that may expire while a record is isolated as the suspected cause of a crash. The record is then dead-lettered.",
    hint: "Crashes of its worker after which an isolated record becomes a dead letter.",
  },
  decodeGraceMs: {
    tag: 12,
    field: "decode_grace",
    kind: "duration",
    min: 0,
    max: 7 * DAY_MS,
    fallback: 0,
    initial: 15 * 60_000,
    isAdvanced: true,
    help: "How long after its append workers leave a record that they cannot decode for a newer worker. After that, it counts as a failed attempt.",
    hint: "How long workers leave a record that they cannot decode for a newer worker.",
  },
  deadLetterHoldMs: {
    tag: 13,
    field: "dead_letter_hold",
    kind: "duration",
    min: 0,
    max: TOPIC_SETTINGS.retentionAgeMs.max,
    fallback: 0,
    isAdvanced: true,
    canRemoveRecords: true,
    help: "If the group holds retention, how long after its last failure a dead letter that blocks no key still holds it. 0 means until it is retried or skipped.",
    hint: "How long a dead letter that blocks no key holds retention. 0 means no limit.",
  },
  concurrencyMax: {
    tag: 14,
    field: "max_concurrency",
    kind: "count",
    min: 0,
    max: 1_000_000,
    fallback: 0,
    zeroText: "unlimited",
    help: "Maximum number of jobs that run at once, in all workers together. It is divided among the partitions. 0 means no limit.",
    hint: "Jobs that may run at once in all workers. 0 means no limit.",
  },
  rateMax: {
    tag: 15,
    field: "max_rate",
    kind: "count",
    min: 0,
    max: 1_000_000_000,
    fallback: 0,
    zeroText: "unlimited",
    help: "Maximum number of jobs that start in any --rate-period, in all workers together. It is divided among the partitions. 0 means no limit.",
    hint: "Jobs that may start in one rate period in all workers. 0 means no limit.",
  },
  ratePeriodMs: {
    tag: 16,
    field: "rate_period",
    kind: "duration",
    min: 1_000,
    max: DAY_MS,
    fallback: 1_000,
    help: "Period to which --max-rate applies, up to a day. The jobs are spread evenly over it.",
    hint: "Period to which the maximum rate applies.",
  },
  skipsTombstones: {
    tag: 17,
    field: "skip_tombstones",
    ...SWITCH,
    fallback: 0,
    help: "Deliver no tombstones, and do not count them as jobs. A new queue has this on. A read model needs it off, to learn of deletions.",
    hint: "Deliver no tombstones. A read model needs them, but a worker of a queue does not.",
  },
} as const satisfies SettingDefinitions;
