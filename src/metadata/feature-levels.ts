import { ProglogError } from "../base/errors.ts";
import { showsAppendTime } from "../topics/kafka-configs.ts";
import { levelOfSetting, type StoredSettingName, type TopicSettings } from "../topics/settings.ts";

/**
 * What the servers of a cluster may write, so that older ones among them can read it:
 *
 *     level 1  revision 4b59b1a, version 0.1.0
 *     level 2  the catalogue: command `raise`, state version 3; more than 64 members
 *              topics: command `clock`, state version 2; folders that a power cut may take while the journal has
 *              all of the topic
 *              servers: a snapshot's large state beside its message
 *     level 3  the catalogue: command `access`, state version 4
 *     level 4  topics: state version 3 with its sections, and the commands and settings of keys, groups and
 *              compaction
 *     level 5  topics: the commands and the section of restores. The catalogue: command `skip`
 *     level 6  topics: the command for pieces of a restored state. Archives: lists of parts
 *     level 7  topics: the command `leave-behind` of groups
 *     level 8  topics: the commands that open a producer, create a group and end a restore with an id base
 *     level 9  the catalogue: grants on keys and on groups, and the actions `read`, `append` and `work`; grants
 *              to named issuers; the servers' keys for tickets, state version 5; partitioned topics, and topic
 *              names as wide as Kafka's
 *              topics: delayed records, record IDs, stamped writers and their settings; consumer groups that
 *              oversubscribe a topic
 *     level 10 the catalogue: the servers' addresses for Kafka's clients, the members of Kafka's groups, state version 6
 *              topics: Kafka's idempotent producers, the committed offsets of its consumer groups
 *     level 11 topics: the settings that were given through Kafka's protocol, in their original form; the command
 *              that forgets Kafka's idle producers
 *     level 12 archives: the state of a topic in shared objects
 *              topics and the catalogue: entries of a leader whose clock is in doubt; the command `reset-id-times`
 *              the catalogue: command `archive`, state version 7. Topics: command `archived` and its section
 *              topics: the command `erase-copies` and its section; checkpoints of version 3
 *     level 13 topics: the setting `compression`; entries and frames that hold a Kafka record batch; checkpoints of
 *              version 4. Archives: compressed blocks
 *     level 14 topics: consumer groups store the details of failures, and retry or skip records that await a retry;
 *              `max_attempts` above 100; cancellations of delayed records; Kafka's `LogAppendTime`
 *              the catalogue: Kafka's share groups and their configs
 *              the catalogue: command `grow`, state version 8. Archives: heads of format 6. Topics: `grownFromOne`
 *     level 15 topics: the commands, sections and setting of transactions
 *     level 16 topics: the commands `sizes` and `restore-sparse`, and the section of sizes
 *              transactions: the command `keep-id`, and fences that outlast an eviction. Archives: numbered visits
 *              the catalogue: command `retention`, state version 9. Servers: copies with runs of removed records
 *     level 17 the catalogue: command `pin`, state version 10. Transactions: delegated IDs, and the call `commit`
 *     level 18 consumer groups: isolated failures, more dead letters, pausing, and operations on single jobs
 *     level 19 transactions: consistent cuts for backups, delayed records, and less memory for finished work
 *              the catalogue: command `externalAddress`, state version 11
 *
 * Nothing is added to a level that a released version has: the next one begins.
 *
 * A server says which level it knows when it joins and at each start. The *level in force* is the
 * catalogue's (`CatalogueState.featureLevel`): that of its founder in a new cluster, and afterwards
 * what an operator has raised it to, which needs all members to know it. It never falls, and a
 * server that does not know it is refused. Its ADR says why.
 *
 * Code that proposes a command or writes a format that is not of level 1 asks first, each time:
 * `context.hasLevel(2)`. When it says no, the older form is written. It may say no for a moment
 * after yes is right, as at a start or on a server that lags; never the other way. It is not asked
 * when an entry is applied: that depends on the entry and the state alone. Only `raise` comes before its
 * level is in force: it is proposed when every member knows that.
 */
export const FEATURE_LEVEL = 19;

/** Clusters below this level admit servers of every version. */
export const FIRST_GUARDED_LEVEL = 2;

// The levels of access control, keys with groups and compaction, restores, restored states in pieces, lists of parts,
// records that a group leaves behind, and id bases.
export const ACCESS_LEVEL = 3;
export const KEYS_LEVEL = 4;
export const RESTORE_LEVEL = 5;
export const STATE_PIECES_LEVEL = 6;
export const PART_LISTS_LEVEL = 6;
export const LEAVE_BEHIND_LEVEL = 7;
export const ID_BASE_LEVEL = 8;
/** The catalogue records the topic ids that restores skip. */
export const SKIPPED_IDS_LEVEL = 8;
/** Grants on keys and on groups, and the actions that they require. */
export const NARROW_GRANTS_LEVEL = 9;
/** Grants to the callers of named JWT issuers. */
export const NAMED_ISSUERS_LEVEL = 9;
/** The catalogue has the public keys with which servers sign tickets. */
export const TICKETS_LEVEL = 9;
/** Delayed records, record IDs and stamped writers. */
export const RECORD_OPTIONS_LEVEL = 9;
/** More than 100 consumer groups on a topic, or settings whose sums exceed its limits. */
export const MANY_GROUPS_LEVEL = 9;
/** Partitioned topics, and topic names as wide as Kafka's. */
export const PARTITIONS_LEVEL = 9;
/** Everything that Kafka's protocol needs. Below this level the server closes Kafka connections. */
export const KAFKA_LEVEL = 10;
/** Topics store Kafka's settings as they were given. */
export const KAFKA_SETTINGS_LEVEL = 11;
/** Partitions forget Kafka's idle producers when memory is short. */
export const KAFKA_IDLE_PRODUCERS_LEVEL = 11;
/** A head of an archive contains only the changed part of a large topic state. */
export const STATE_OBJECTS_LEVEL = 12;
/** A restored topic gets the first offset and the compaction point of its original. */
export const EXACT_RESTORE_LEVEL = 12;
/** An entry can say that its leader's clock is in doubt, so that record IDs and tokens do not expire by it. */
export const DOUBTED_CLOCK_LEVEL = 12;
/** The cluster knows its continuous archive, and each topic how far it is archived. */
export const ARCHIVE_STATE_LEVEL = 12;
/** Compaction erases the copies of delayed records whose originals are gone. */
export const ERASURE_LEVEL = 12;
/** Topics and their archives can store records in compressed batches. */
export const COMPRESSION_LEVEL = 13;
/** Consumer groups store the details of failures, and waiting records can be canceled. */
export const JOBS_LEVEL = 14;
/** The catalogue has Kafka's share groups and their configs. */
export const SHARE_GROUPS_LEVEL = 14;
/** Every server honours Kafka's `message.timestamp.type=LogAppendTime`. Older ones would ignore it. */
export const APPEND_TIME_LEVEL = 14;
/** Partitions can be added to a topic. */
export const GROWTH_LEVEL = 14;
/** Topics have the commands, sections and setting of transactions. */
export const TRANSACTIONS_LEVEL = 15;
/** The eviction of a transactional ID does not let its fenced producers continue. */
export const KEPT_FENCES_LEVEL = 16;
/** The ID of a native transaction that was retried is not evicted. */
export const KEPT_COMMIT_IDS_LEVEL = 16;
/** Every server finds the visits to an archive that have their numbers in their names. */
export const NUMBERED_VISITS_LEVEL = 16;
/** The sizes and the default limits that retention uses are replicated. */
export const RETENTION_LEVEL = 16;
/** Copies and restores store consecutive removed records as one frame. */
export const SPARSE_COPY_LEVEL = 16;
/** Servers of this level plan up to seven voters for the system partitions. It need not be in force for that. */
export const SYSTEM_VOTERS_LEVEL = 17;
/** The catalogue records which placements an operator has chosen, so the others can be repaired. */
export const PINNED_PLACEMENT_LEVEL = 17;
/** A partition can delegate a native transaction to one with more voters. */
export const DELEGATION_LEVEL = 17;
/** Consumer groups isolate failing records and can be paused, and single jobs can be canceled or rescheduled. */
export const QUEUES_LEVEL = 18;
/** A transaction that has begun can exceed the limits of a partition, and changes of jobs have a memory budget. */
export const BUDGETS_LEVEL = 19;
/** Finished transactional producers and idle transactional IDs count with their packed sizes. */
export const PACKED_PRODUCERS_LEVEL = 19;
/** Partitions replicate the epochs that give backups a consistent cut. */
export const CUTS_LEVEL = 19;
/** The records of a native transaction can have IDs and delays, and one that settles deliveries can be delegated. */
export const STAGED_EFFECTS_LEVEL = 19;
/** The catalogue has the addresses of the members' external listeners. */
export const EXTERNAL_ADDRESS_LEVEL = 19;

/** True when every member of the cluster knows `level`, now and from now on. */
export type HasLevel = (level: number) => boolean;

/**
 * Refuses what a cluster below `level` cannot do.
 * @param what the end of the sentence that begins with "Cannot"
 * @throws FEATURE_LEVEL_LOW
 */
export function needLevel(hasLevel: HasLevel, level: number, what: string): void {
  if (hasLevel(level)) return;
  let present = 1;
  while (hasLevel(present + 1)) present += 1;
  throw new ProglogError(
    "FEATURE_LEVEL_LOW",
    `Cannot ${what}: this requires feature level ${level}, but the cluster is at level ${present}; ` +
      "when all servers run this version, run: proglog cluster upgrade",
    { metadata: { featureLevel: present, featureLevelMin: level } },
  );
}

/**
 * Refuses topic settings that an older server could not read, or would ignore.
 * @param verb precedes the setting in the message
 * @throws FEATURE_LEVEL_LOW
 */
export function needLevelOfSettings(
  hasLevel: HasLevel,
  verb: string,
  settings: TopicSettings,
  cleared: readonly StoredSettingName[] = [],
): void {
  for (const name of [...(Object.keys(settings) as StoredSettingName[]), ...cleared])
    needLevel(hasLevel, levelOfSetting(name), `${verb} ${name}`);
  if (showsAppendTime(settings))
    needLevel(hasLevel, APPEND_TIME_LEVEL, `${verb} message.timestamp.type=LogAppendTime`);
}
