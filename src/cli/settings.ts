import {
  create,
  type DescMessage,
  isFieldSet,
  type MessageInitShape,
  type MessageShape,
} from "@bufbuild/protobuf";
import { durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import { GroupOrder, GroupSettingsSchema } from "../gen/proglog/v1/group_service_pb.ts";
import { Partitioning, TopicSettingsSchema } from "../gen/proglog/v1/topic_service_pb.ts";
import {
  choice,
  duration,
  integer,
  type Limits,
  ON_OFF,
  type SettingType,
  size,
} from "../server/setting-types.ts";
import {
  GROUP_SETTINGS as GROUP_RULES,
  TOPIC_SETTINGS as TOPIC_RULES,
} from "../topics/settings.ts";
import type { CommandInput, FlagSpec } from "./command.ts";

/** A type of values on the command line and in the API. */
interface ValueType {
  readonly type: SettingType<unknown>;
  toField(value: unknown): unknown;
  fromField(field: unknown): unknown;
}

/** @property fallback the default, where no server can be configured to another one */
type Setting = readonly [flag: string, value: ValueType, help: string, fallback?: unknown];

/** The usual terms for settings whose released names use other words. */
const ALIASES: Readonly<Record<string, readonly string[]>> = {
  "deletion-retention": ["tombstone-retention"],
  "max-aside-records": ["max-dead-letters"],
  "continue-past-aside": ["continue-past-dead-letters"],
};

const same = (value: unknown) => value;

/** A value that is the same in the API. */
function plain(type: SettingType<unknown>): ValueType {
  return { type, toField: same, fromField: same };
}

function time(limits: Limits): ValueType {
  return { type: duration(limits), toField: durationFromMs, fromField: durationMs };
}

/** Prints 0 as "for ever", for limits of what is kept. */
function keptFor({ type, ...others }: ValueType): ValueType {
  const print = (value: unknown) => (value === 0 ? "for ever" : type.print(value));
  return { ...others, type: { ...type, print } };
}

/** The settings in a message of the API, each with a flag: `--max-record-bytes` is the field `max_record_bytes`. */
function settingFlags<D extends DescMessage>(schema: D, all: readonly Setting[]) {
  const settings = all.flatMap(([name, value]) => {
    const field = schema.fields.find((one) => one.name === name.replaceAll("-", "_"));
    return field === undefined ? [] : [{ name, value, field }];
  });
  return {
    names: all.map(([name]) => name),
    flags: all.map(
      ([name, { type }, help, fallback]): FlagSpec => ({
        name,
        help,
        placeholder: type.placeholder ?? "",
        ...(name in ALIASES && { aliases: ALIASES[name] ?? [] }),
        ...(fallback !== undefined && { fallback: type.print(fallback) }),
        ...(type.choices !== undefined && { type }),
      }),
    ),
    /** The settings among the flags. @throws {UsageError} */
    read(input: CommandInput): MessageShape<D> {
      const fields: Record<string, unknown> = {};
      for (const { name, value, field } of settings) {
        const given = input.read(name, value.type);
        if (given !== undefined) fields[field.localName] = value.toField(given);
      }
      return create(schema, fields as MessageInitShape<D>);
    },
    /** The names of settings that were asked for and are not in the answer. */
    missing: (asked: MessageShape<D>, answered: MessageShape<D> | undefined) =>
      settings
        .filter(({ field }) => isFieldSet(asked, field))
        .filter(({ field }) => answered === undefined || !isFieldSet(answered, field))
        .map(({ name }) => name),
    /** Each setting with its value in force, for people; the defaults are marked. */
    describe: (own: MessageShape<D> | undefined, effective: MessageShape<D> | undefined) =>
      settings.map(({ name, value, field }) => {
        const found = (effective as Record<string, unknown> | undefined)?.[field.localName];
        const text = found === undefined ? "-" : value.type.print(value.fromField(found));
        const isOwn = own !== undefined && isFieldSet(own, field);
        return [name, isOwn ? text : `${text} (default)`] as const;
      }),
  };
}

const SWITCH = plain(ON_OFF);
/** The server checks the values of topics. These are only the ranges of the fields. */
const SIZE = plain(size({ min: 0, max: 2 ** 32 - 1 }));
const COUNT = plain(integer({ min: 0, max: 2 ** 32 - 1 }));
const LARGE_SIZE: ValueType = {
  type: size({ min: 0, max: Number.MAX_SAFE_INTEGER }),
  toField: (bytes) => BigInt(bytes as number),
  fromField: Number,
};
/** Checked here, since the server's message would be in milliseconds. */
const AGE = time(TOPIC_RULES.retentionAgeMs);
const PARTITIONING: ValueType = {
  type: choice("key", "client"),
  toField: (word) => (word === "client" ? Partitioning.CLIENT : Partitioning.KEY),
  fromField: (field) => (field === Partitioning.CLIENT ? "client" : "key"),
};

export const TOPIC_SETTINGS = settingFlags(TopicSettingsSchema, [
  [
    "partitions",
    plain(integer(TOPIC_RULES.partitions)),
    "Number of partitions. It cannot be changed after the topic is created.",
    TOPIC_RULES.partitions.fallback,
  ],
  [
    "partitioning",
    PARTITIONING,
    "Whether the hash of a record's key or the client selects its partition. It cannot be changed after the topic is created.",
    "key",
  ],
  [
    "max-record-bytes",
    SIZE,
    "Maximum size of a record, including about 30 bytes that the server adds.",
  ],
  [
    "max-segment-bytes",
    SIZE,
    "Size at which a segment is closed and a new one starts. Retention removes whole segments.",
  ],
  [
    "max-segment-records",
    COUNT,
    "Number of records at which a segment is closed and a new one starts.",
  ],
  ["retention-age", keptFor(AGE), "Remove records older than this. 0 disables the age limit."],
  [
    "retention-bytes",
    keptFor(LARGE_SIZE),
    "Remove the oldest records when the topic exceeds this size on disk. 0 disables the size limit.",
  ],
  [
    "replication-factor",
    COUNT,
    "Number of servers that store the topic. 4 is rounded down to 3, and 6 to 5, because an even number tolerates no additional failure.",
  ],
  [
    "conflict-window-records",
    COUNT,
    "How many of the most recent records a conditional append can check for changes to its keys.",
  ],
  ["compaction", SWITCH, "Keep only the latest record of each key."],
  ["compaction-min-lag", AGE, "Minimum age of a record before it can be compacted."],
  [
    "compaction-max-lag",
    AGE,
    "Maximum time before a record is compacted, even if few new records have arrived. 0 means no limit.",
  ],
  [
    "deletion-retention",
    AGE,
    "How long tombstones remain readable after the records that they delete have been removed.",
  ],
  [
    "max-delay",
    AGE,
    "Longest delay that a record may have. 0 means that the topic accepts no delayed records.",
    TOPIC_RULES.maxDelayMs.fallback,
  ],
  [
    "deduplication-window",
    time(TOPIC_RULES.deduplicationWindowMs),
    "How long the topic remembers a record's ID, and does not append a record with the same key and ID.",
    TOPIC_RULES.deduplicationWindowMs.fallback,
  ],
  [
    "stamp-writer",
    SWITCH,
    "Add the header proglog-writer to every record, which names the caller that appended it.",
    false,
  ],
]);

const ORDERS: Readonly<Record<string, GroupOrder>> = {
  key: GroupOrder.PER_KEY,
  total: GroupOrder.TOTAL,
  none: GroupOrder.NONE,
};
const ORDER: ValueType = {
  type: choice(...Object.keys(ORDERS)),
  toField: (word) => ORDERS[String(word)],
  fromField: (order) => Object.keys(ORDERS).find((word) => ORDERS[word] === order) ?? order,
};

export const GROUP_SETTINGS = settingFlags(GroupSettingsSchema, [
  [
    "order",
    ORDER,
    "Delivery order: `key` delivers the records of each key in order, `total` delivers all records in order, and `none` guarantees no order. Cannot be changed later.",
    "key",
  ],
  [
    "lease",
    time(GROUP_RULES.leaseMs),
    "How long a member has to acknowledge the records that it receives. `proglog consume` renews the lease while it works.",
    GROUP_RULES.leaseMs.fallback,
  ],
  [
    "max-attempts",
    plain(integer(GROUP_RULES.attemptsMax)),
    "Number of failed attempts after which a record is dead-lettered (set aside).",
    GROUP_RULES.attemptsMax.fallback,
  ],
  [
    "retry-delay",
    time(GROUP_RULES.retryDelayMs),
    "Delay before a failed record is retried. It doubles after each further failure.",
    GROUP_RULES.retryDelayMs.fallback,
  ],
  [
    "max-open-records",
    plain(integer(GROUP_RULES.openMax)),
    "Maximum number of pending (open) records: those in flight or waiting for a retry.",
    GROUP_RULES.openMax.fallback,
  ],
  [
    "max-aside-records",
    plain(integer(GROUP_RULES.asideMax)),
    "Maximum number of dead letters (records set aside). The group stops at this limit.",
    GROUP_RULES.asideMax.fallback,
  ],
  [
    "max-keys-behind",
    plain(integer(GROUP_RULES.keysBehindMax)),
    "Maximum number of blocked keys (keys behind): keys that still have older records to deliver while the group delivers newer ones.",
    GROUP_RULES.keysBehindMax.fallback,
  ],
  [
    "continue-past-aside",
    SWITCH,
    "Continue to deliver a key's later records after one of its records is dead-lettered.",
    false,
  ],
  [
    "holds-retention",
    SWITCH,
    "Prevent retention from removing records that the group has not yet processed.",
    false,
  ],
]);
