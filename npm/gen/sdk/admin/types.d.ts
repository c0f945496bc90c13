// Generated from src/sdk/admin/types.ts by "npm run generate -- code". Do not edit.
/** The public types of `proglog/admin`. Editors show these comments as the API documentation. */
import type { Duration, LogRecord, Size, TopicSettings } from "../types.js";
export type { Size, TopicSettings };
/** The settings of a consumer group. docs/reference/api.md has their ranges, under `GroupSettings`. */
export interface GroupSettings {
    /** Which records are processed in order. Defaults to `"per-key"`, and cannot be changed. */
    readonly order?: "per-key" | "total" | "none";
    /** How long a member may hold a record without renewing it. Defaults to 30 seconds. */
    readonly lease?: Duration;
    /** The number of failed attempts after which a record is dead-lettered. Defaults to enough for a day, or to 5 if `retryDelay` is 0. */
    readonly maxAttempts?: number;
    /** The delay after the first failed attempt, which doubles with each further one. Defaults to 1 second. */
    readonly retryDelay?: Duration;
    /** The most records that are in flight or await redelivery. Defaults to 10,000. */
    readonly maxOpenRecords?: number;
    /** The number of dead letters at which the group stops. By default, only memory limits them. */
    readonly maxDeadLetters?: number;
    /** The number of blocked keys at which the group stops advancing. Defaults to 10,000. */
    readonly maxBlockedKeys?: number;
    /** Delivers the later records of a key that has a dead letter. Defaults to false. */
    readonly continuePastDeadLetters?: boolean;
    /** Keeps retention from removing records that the group has not processed. Defaults to true. */
    readonly holdsRetention?: boolean;
    /** Stops deliveries. Records in flight can finish, and appends continue. Defaults to false. */
    readonly paused?: boolean;
    /** The number of crashes of its worker after which an isolated record is dead-lettered. Defaults to 3. */
    readonly maxExpiries?: number;
    /** How long workers leave a record that they cannot decode for a newer worker. Defaults to 15 minutes. */
    readonly decodeGrace?: Duration;
    /** How long a dead letter that blocks no key holds retention. Defaults to 0, which means no limit. */
    readonly deadLetterHold?: Duration;
    /** How many jobs may run at once, in all workers together. Defaults to 0, which means no limit. */
    readonly maxConcurrency?: number;
    /** How many jobs may start in any `ratePeriod`, in all workers together. Defaults to 0, which means no limit. */
    readonly maxRate?: number;
    /** From 1 second, which is the default, to 1 day. */
    readonly ratePeriod?: Duration;
    /** Delivers no tombstones. Defaults to false, but `createQueue` turns it on. */
    readonly skipTombstones?: boolean;
}
/** Settings as the server reports them, with durations in milliseconds and sizes in bytes. */
export type Reported<Settings> = {
    readonly [Name in keyof Settings]?: number extends Settings[Name] ? number : Settings[Name];
};
/** Changes to settings. `null` resets a setting to its default. */
export type Changes<Settings> = {
    readonly [Name in keyof Settings]?: Settings[Name] | null;
};
/** A position in a topic, as in `read`: `"start"`, `"end"`, an offset, `-n` for the last `n` records, or a `Date`. */
export type Position = "start" | "end" | number | Date;
export interface CreateOptions {
    /**
     * What to do if it exists: fail with `TOPIC_EXISTS` or `GROUP_EXISTS` (the default), leave it unchanged, or apply the
     * settings that were given. A consumer group always keeps its position.
     */
    readonly ifExists?: "fail" | "keep" | "update";
}
export interface TopicInfo {
    readonly name: string;
    /** A topic that is deleted and created again gets another ID. */
    readonly id: number;
    readonly createTime: Date | undefined;
    /** The settings in effect, including defaults. Those that an older server does not have are absent. */
    readonly settings: Reported<TopicSettings>;
    /** The settings that were set for this topic. */
    readonly ownSettings: Reported<TopicSettings>;
}
export interface TopicDetails extends TopicInfo {
    /** As in {@link LogStatus}. Undefined for a partitioned topic, whose offsets are in `partitions`. */
    readonly firstOffset: number | undefined;
    readonly nextOffset: number | undefined;
    /** These two cover all partitions, and are undefined while the status of any of them is unknown. */
    readonly diskBytes: number | undefined;
    readonly lastAppendTime: Date | undefined;
    /** As in {@link LogStatus}; the shortest one of any partition. */
    readonly shortenedDeduplicationWindow: number | undefined;
    /** As in {@link LogStatus}. A partitioned topic has it in `partitions`. */
    readonly keyErasure?: KeyErasure;
    /** All partitions, in order. Present only if the topic is partitioned. */
    readonly partitions?: readonly PartitionDetails[];
}
export interface PartitionDetails {
    readonly partition: number;
    /** Undefined if it is unknown, for example because the partition has no leader. `error` then says why. */
    readonly status: LogStatus | undefined;
    readonly error: string | undefined;
    /** True if an `updateTopic` has not reached all partitions. Repeat that call. */
    readonly settingsDiffer: boolean;
}
/** The state of a partition, or of a topic with one partition. */
export interface LogStatus {
    /** The offset of the oldest retained record. */
    readonly firstOffset: number;
    /** The offset that the next record will get. */
    readonly nextOffset: number;
    readonly diskBytes: number;
    readonly lastAppendTime: Date | undefined;
    /** Set only while a topic from before 0.22.0 remembers IDs for less than `deduplicationWindow`, in milliseconds. */
    readonly shortenedDeduplicationWindow: number | undefined;
    /** Present once a tombstone erases a key of the topic, or if `eraseDeletedKeys` is true. */
    readonly keyErasure?: KeyErasure;
    /** Present until the partition's last split has finished. */
    readonly split?: SplitProgress;
}
/** What remains to be done for the split of a partition, which serves requests meanwhile. */
export interface SplitProgress {
    /** The partition is dropping the jobs of other partitions. Deliveries wait for this. */
    readonly isPruning: boolean;
    /** The jobs and transactions that were running at the split, and whose outcomes have not reached all partitions. */
    readonly awaitedOutcomes: number;
    /** The size of the files that all replicas have yet to rewrite. Undefined if one of them has not reported it. */
    readonly pendingBytes: number | undefined;
}
/** What remains of the deleted keys. No file has any if `waitingFor` is `"nothing"` and `rewritingServers` is empty. */
export interface KeyErasure {
    /** No reader gets the records that the tombstones below this offset erase, unless those were postponed for a job. */
    readonly erasedOffset: number;
    /** The other tombstones, of which at most 10,000 are counted. Undefined while they are being indexed. */
    readonly waitingTombstones: number | undefined;
    /** Why those have not taken effect. Later servers may report other reasons. */
    readonly waitingFor: "nothing" | "index" | "due-time" | "transaction" | "archive" | "job" | (string & {});
    /** When their erasure is due. Undefined if no tombstone is known to wait. */
    readonly dueTime: Date | undefined;
    /** The IDs of the servers that have not reported yet that their files lack the erased records. */
    readonly rewritingServers: readonly string[];
    /** Up to ten of the jobs that must run or be canceled before their keys can be erased. Absent if there are none. */
    readonly unfinishedJobs?: readonly {
        readonly group: string;
        readonly jobId: string;
    }[];
}
/** For a partitioned topic, the counts are sums over its partitions. */
export interface GroupInfo extends GroupProgress {
    readonly topic: string;
    readonly name: string;
    readonly createTime: Date | undefined;
    /** The settings in effect, including defaults. */
    readonly settings: Reported<GroupSettings>;
    /** The settings that this group has stored, which include some defaults. */
    readonly ownSettings: Reported<GroupSettings>;
    /** The group in each partition. Present only for a partitioned topic. */
    readonly partitions?: readonly GroupPartition[];
    /** True if the progress of a partition is unknown. All counts are then lower bounds. */
    readonly isIncomplete: boolean;
}
/** The progress of a consumer group of Kafka's clients in one topic. */
export interface KafkaGroupInfo {
    /** The group ID, which can be any text. */
    readonly name: string;
    /** The records after its committed offsets, in all partitions. */
    readonly lag: number;
    /** True if `lag` is a lower bound, because a partition is unknown, or has records but no offset of this group. */
    readonly isIncomplete: boolean;
    /** The number of partitions in which it has committed an offset. */
    readonly committedPartitions: number;
    readonly commitTime: Date | undefined;
}
export interface KafkaGroupList {
    readonly groups: readonly KafkaGroupInfo[];
    /** The number of groups with the lowest lag that were omitted, because there are more than 10,000. */
    readonly omittedGroups: number;
    /** The partitions whose offsets could not be read. Groups that have offsets only there are missing. */
    readonly unknownPartitions: readonly number[];
}
export interface GroupPartition {
    readonly partition: number;
    /** Undefined if it is unknown, for the reason in `error`. */
    readonly progress: GroupProgress | undefined;
    readonly error: string | undefined;
    /** True if an interrupted `createGroup` or `deleteGroup` has left the partition without the group. Repeat that call. */
    readonly isMissing: boolean;
    /** True if an interrupted `updateGroup` has left the partition with other settings. Repeat that call. */
    readonly hasOtherSettings: boolean;
}
export interface GroupProgress {
    /** Set after a split, while the lag is an estimate and the other counts may be too high. */
    readonly isDividing?: true;
    /**
     * The number of records that the group still has to process, without dead letters and records that are not due. It is a
     * lower bound while `blockedRecords` is undefined.
     */
    readonly lag: number;
    /** The group has read the topic up to this offset. Undefined for a whole partitioned topic. */
    readonly position: number | undefined;
    /** The offset of the oldest record that is neither done nor skipped, or the next offset. Undefined like `position`. */
    readonly oldestOpenOffset: number | undefined;
    readonly oldestOpenTime: Date | undefined;
    readonly inFlightRecords: number;
    /** The number of records that await redelivery. */
    readonly waitingRecords: number;
    /** The number of records that are not due yet, or undefined if the server does not know it. */
    readonly delayedRecords: number | undefined;
    /** The part of `lag` that waits for earlier records of its key, or undefined while the server counts it. */
    readonly blockedRecords: number | undefined;
    readonly blockedKeys: number;
    readonly deadLetters: number;
    /** A lower bound on the records that retention removed before they were done. */
    readonly overtakenRecords: number;
    /** The number of members that have records in flight. */
    readonly activeMembers: number;
    /** True while a seek waits for records in flight. */
    readonly isSeeking: boolean;
    /** True if the server has stopped the group because an internal check failed. */
    readonly isFailed: boolean;
    /** The setting whose limit keeps the group from delivering new records, if any. */
    readonly reachedLimit: "maxOpenRecords" | "maxDeadLetters" | "maxBlockedKeys" | "maxConcurrency" | "maxRate" | (string & {}) | undefined;
    /** If the group stays below `maxConcurrency` or `maxRate`, how many partitions have reached their share of it. */
    readonly partitionsAtShare?: number;
    /** The offset of the record that keeps the group at that limit. */
    readonly blockingOffset: number | undefined;
}
export interface GroupDetails extends GroupInfo {
    /** The members that hold a lease, wait for records, or have asked for records in the last 10 seconds. */
    readonly members: readonly {
        readonly name: string;
        readonly inFlightRecords: number;
    }[];
}
/** An offset, an item of a list of jobs, or the result of `append`. A partitioned topic needs the partition. */
export type DeadLetterRef = number | Pick<DeadLetter, "offset" | "partition">;
export interface DeadLetter {
    readonly offset: number;
    /** Present only if the topic is partitioned. */
    readonly partition?: number | undefined;
    /** The number of failed attempts. */
    readonly attempts: number;
    /** What the handler threw, in at most 1,000 bytes, or a note that the lease expired. Further lines are stack frames. */
    readonly reason: string;
    /** The time of the last failure, if it is known. */
    readonly failTime?: Date;
    /** The member whose attempt failed last, if it is known. Its name begins with its host and process ID. */
    readonly member?: string;
    /** Undefined if the record has been removed or is corrupt. */
    readonly record: LogRecord | undefined;
}
/** A record that consumer groups have not received, because it is not due. */
export interface DelayedJob extends Pick<DeadLetter, "offset" | "partition" | "record"> {
    readonly dueTime: Date;
}
/** A record that awaits its next attempt, with its last failure. */
export interface RetryingJob extends DeadLetter, DelayedJob {
}
export interface ListOptions {
    /** The most items to return. Defaults to all. */
    readonly limit?: number;
    readonly partition?: number;
}
/** docs/operations/security.md describes what each action permits. */
export type Action = "read" | "append" | "work" | "delete" | "consume" | "produce" | "manage" | "monitor" | "admin";
export interface Grant {
    readonly actions: readonly Action[];
    /** A topic's name, a prefix followed by `*`, or `*` for all topics. */
    readonly topic: string;
    /** For `read`, `append` and `delete`: a key, or a prefix followed by `*`. For JWT callers it may name a claim, as in `{sub}/*`. */
    readonly key?: string;
    /** Required with `work`: a consumer group's name, a prefix followed by `*`, or `*`. */
    readonly group?: string;
}
/** The quotas of one caller on one server. A quota that is absent or 0 sets no limit. */
export interface Limits {
    readonly callsPerSecond?: number;
    readonly recordsPerSecond?: number;
    readonly bytesPerSecond?: Size;
    /** The most concurrent streams. */
    readonly streams?: number;
}
/** What a token or an identity may do. */
export interface Access {
    readonly name: string;
    readonly grants: readonly Grant[];
    readonly limits: Reported<Limits>;
}
export interface TokenInfo extends Access {
    readonly createTime: Date | undefined;
    /** Undefined if the token is valid until it is revoked. */
    readonly expireTime: Date | undefined;
}
export interface NewToken extends TokenInfo {
    /** Pass this to `connect` as `token`. The server cannot show it again. */
    readonly secret: string;
}
export interface Caller extends Access {
    readonly kind: "anonymous" | "token" | "jwt" | "certificate" | "administrator" | (string & {});
    readonly expireTime: Date | undefined;
    /** True if every caller has full access, because no token or grant has ever been created. */
    readonly isUnguarded: boolean;
}
/**
 * Manages topics, consumer groups and access. Every method rejects with a `TypeError` for an option that is unknown or
 * invalid, and with a `LogError` if the server refuses the call. Calls are retried through a failover for the client's
 * `timeoutMs`. A change that must not happen twice is not retried when its outcome is unknown: check `mayBeDone`.
 */
export interface Admin {
    createTopic(name: string, options?: TopicSettings & CreateOptions): Promise<TopicInfo>;
    getTopic(name: string): Promise<TopicDetails>;
    /** Lists the topics that the caller may see, sorted by name. */
    listTopics(options?: {
        readonly prefix?: string;
    }): Promise<TopicInfo[]>;
    updateTopic(name: string, changes: Changes<Omit<TopicSettings, "partitions" | "partitioning">>): Promise<TopicInfo>;
    /**
     * Raises the number of a topic's partitions to `total`, unless it has that many. A topic that is partitioned by key, or has
     * one partition, is split, so `total` must be a multiple of the present number. In a topic that is partitioned by client, later
     * records of a key may go to another partition than its earlier ones.
     * @param options with `partitioning: "client"`, a topic with one partition is partitioned by client from then on.
     * It is required if Kafka's producers append to such a topic
     */
    addPartitions(name: string, total: number, options?: {
        readonly partitioning?: "key" | "client";
    }): Promise<void>;
    /** Permanently deletes a topic with its records and consumer groups. Logs a warning if the archive may lack its last changes. */
    deleteTopic(name: string): Promise<void>;
    /**
     * Permanently removes the records before a position.
     * @param options a partitioned topic needs `partition`, and is trimmed only there
     * @returns the new first offset of the topic or the partition, and how many unfinished jobs its consumer groups have lost,
     * including delayed jobs and dead letters. That number is undefined if it is unknown.
     */
    trimTopic(name: string, before: Position, options?: {
        readonly partition?: number;
    }): Promise<{
        readonly firstOffset: number;
        readonly droppedJobs: number | undefined;
    }>;
    /**
     * Creates a consumer group. Use it only to choose `from` or `order`. Otherwise use `log.createQueue`.
     * @param options `from` defaults to `"start"`
     */
    createGroup(topic: string, group: string, options?: GroupSettings & CreateOptions & {
        readonly from?: Position;
    }): Promise<GroupInfo>;
    /** Returns a consumer group with its lag and its members. */
    getGroup(topic: string, group: string): Promise<GroupDetails>;
    listGroups(topic: string): Promise<GroupInfo[]>;
    /** Lists the groups of Kafka's clients that have committed offsets in a topic. */
    listKafkaGroups(topic: string): Promise<KafkaGroupList>;
    updateGroup(topic: string, group: string, changes: Changes<Omit<GroupSettings, "order">>): Promise<GroupInfo>;
    deleteGroup(topic: string, group: string): Promise<void>;
    /**
     * Moves a consumer group, to replay or skip records. It continues there once its records in flight are settled.
     * A move back keeps the unfinished jobs before the new position, unless `options.skipUnfinished` is set.
     * On a partitioned topic, an offset or a number of last records needs `options.partition`.
     */
    seekGroup(topic: string, group: string, to: Position, options?: {
        readonly partition?: number;
        readonly skipUnfinished?: boolean;
    }): Promise<SeekResult>;
    /** Lists the dead letters of a consumer group by partition and offset. */
    listDeadLetters(topic: string, group: string, options?: ListOptions): Promise<DeadLetter[]>;
    /** Delivers dead letters again, starting at attempt 1. @returns how many of the offsets were dead letters */
    retryDeadLetters(topic: string, group: string, offsets: readonly DeadLetterRef[] | "all"): Promise<number>;
    /** Marks dead letters as done, which unblocks their keys. @returns how many of the offsets were dead letters */
    skipDeadLetters(topic: string, group: string, offsets: readonly DeadLetterRef[] | "all"): Promise<number>;
    /** Lists the delayed records that are not due, by partition and offset. */
    listDelayed(topic: string, options?: ListOptions): Promise<DelayedJob[]>;
    /**
     * Cancels a delayed record for all consumer groups. Use it only if the topic has no consumer group, or you know none.
     * Otherwise use `group.job(job).cancel()`.
     * @returns false if it was not waiting, for example because it was due
     */
    cancelDelayed(topic: string, job: DeadLetterRef): Promise<boolean>;
    /** Lists the records that have failed or were postponed, and await their next attempt. */
    listRetrying(topic: string, group: string, options?: ListOptions): Promise<RetryingJob[]>;
    /** Lists the stored schedules of recurring jobs, by name. */
    listSchedules(topic: string): Promise<ScheduleInfo[]>;
    /** Deletes a retired schedule. A scheduler that still runs stores it again. @returns false if it does not exist */
    deleteSchedule(topic: string, name: string): Promise<boolean>;
    /** Creates an access token. After the first token or grant, the server refuses callers without a grant. */
    createToken(name: string, options: {
        readonly grants: readonly Grant[];
        readonly ttl?: Duration;
        readonly limits?: Limits;
    }): Promise<NewToken>;
    /** Gives a token a new secret. The old one remains valid for `oldTtl`, which defaults to one hour. */
    replaceToken(name: string, options?: {
        readonly ttl?: Duration;
        readonly oldTtl?: Duration;
    }): Promise<NewToken>;
    listTokens(): Promise<TokenInfo[]>;
    revokeToken(name: string): Promise<void>;
    /**
     * Adds grants to an identity: a name from a JWT or a client certificate, `group:NAME`, `jwt:*` for every caller with a
     * JWT, or `anonymous`.
     */
    grantAccess(name: string, grants: readonly Grant[], options?: {
        readonly limits?: Limits;
    }): Promise<Access>;
    /** Removes grants from an identity. @returns what remains */
    revokeAccess(name: string, grants: readonly Grant[] | "all"): Promise<Access>;
    listAccess(): Promise<Access[]>;
    /** Returns the identity and the permissions of this client. Any caller may ask. */
    whoAmI(): Promise<Caller>;
    /**
     * Exchanges this client's credentials for a ticket, with which `EventSource` can read one HTTP stream, as
     * `/streams/TOPIC/KEY?ticket=TICKET`. It needs only the permission to read that key. `ttl` defaults to 10 minutes.
     */
    createTicket(topic: string, key: string, options?: {
        readonly ttl?: Duration;
    }): Promise<{
        readonly ticket: string;
        readonly expireTime: Date | undefined;
    }>;
}
export interface ScheduleInfo {
    readonly name: string;
    /** Empty if a Go program computes the times itself. */
    readonly cron: string;
    readonly timeZone: string;
    /** The scheduled time of the latest occurrence that is due, and its ID for `Group.job`. */
    readonly lastRun: Date | undefined;
    readonly lastJob: string | undefined;
    /** Undefined if no scheduler has reported it. */
    readonly nextRun: Date | undefined;
    /** True if no scheduler has appended the next run a minute after it was due. */
    readonly isOverdue: boolean;
}
/** The result of {@link Admin.seekGroup}. */
export interface SeekResult {
    /** The offset at which the group continues. Undefined for a whole partitioned topic. */
    readonly offset: number | undefined;
    /** The number of unfinished jobs that the move skips. Undefined if the server could not count them. */
    readonly skippedRecords: number | undefined;
}
