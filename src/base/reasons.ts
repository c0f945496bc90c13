/** What a caller may do about an error without changing its request. */
export type Retry = "no" | "after-backoff" | "at-leader" | "with-producer";

/** Codes of Connect and gRPC, in Connect's spelling. `unknown` is not among them: nothing answers it. */
export type ErrorCode =
  | "invalid_argument"
  | "unauthenticated"
  | "permission_denied"
  | "not_found"
  | "already_exists"
  | "failed_precondition"
  | "aborted"
  | "out_of_range"
  | "resource_exhausted"
  | "unavailable"
  | "data_loss"
  | "deadline_exceeded"
  | "canceled"
  | "unimplemented"
  | "internal";

export interface ReasonInfo {
  readonly code: ErrorCode;
  /** "no" where the table does not say it. */
  readonly retry: Retry;
  /** When it happens, a sentence. */
  readonly when: string;
  /** What to do about it, a sentence. */
  readonly fix: string;
  /** Keys of the metadata that is always there. */
  readonly metadata?: readonly string[];
}

/**
 * Every reason proglog reports. A key is part of the wire contract
 * (`google.rpc.ErrorInfo.reason`): never rename one, never reuse one.
 * docs/reference/errors.md is generated from this table.
 */
const TABLE = {
  TOPIC_NAME_INVALID: {
    code: "invalid_argument",
    when: "The topic name is not valid.",
    fix: "Use 1 to 249 characters from `[A-Za-z0-9._-]`. The names `.`, `..` and `_cluster`, and those that begin with `_proglog`, are reserved.",
    metadata: ["topic"],
  },
  FIELD_INVALID: {
    code: "invalid_argument",
    when: "A request field is missing or has an invalid value.",
    fix: "Correct the field that the error names. API clients also find it in the BadRequest detail.",
    metadata: ["field"],
  },
  FIELD_UNKNOWN: {
    code: "invalid_argument",
    when: "A request has a field that this server does not recognize. The server rejects the request because the field could be a condition or a filter.",
    fix: "Check the field name. Remove the field, or upgrade the server to a version that supports it.",
    metadata: ["field"],
  },
  MESSAGE_INVALID: {
    code: "invalid_argument",
    when: "The request body cannot be decoded as the method's request message.",
    fix: "Encode the request with the published proto files. For JSON, follow the protobuf JSON mapping.",
  },
  SETTING_INVALID: {
    code: "invalid_argument",
    when: "A topic or consumer group setting is out of range, cannot be changed, or conflicts with another setting.",
    fix: "Correct the setting that the error names. API clients also find it in the BadRequest detail.",
    metadata: ["field"],
  },
  BATCH_EMPTY: {
    code: "invalid_argument",
    when: "The batch contains no records.",
    fix: "Send at least one record. The record itself may be empty.",
  },
  BATCH_TOO_LARGE: {
    code: "invalid_argument",
    when: "The batch exceeds the limit on records or bytes per batch.",
    fix: "Split it into smaller batches.",
    metadata: ["recordCount", "recordCountMax", "batchBytes", "batchBytesMax"],
  },
  RECORD_TOO_LARGE: {
    code: "invalid_argument",
    when: "A record, including the fields that the server adds, exceeds the topic's `max_record_bytes`.",
    fix: "Send a smaller record, or raise `max_record_bytes`.",
    metadata: ["recordNumber", "recordBytes", "recordBytesMax"],
  },
  RECORD_INVALID: {
    code: "invalid_argument",
    when: "A record is not a valid `proglog.v1.Record` message.",
    fix: "Encode the record with the published proto files.",
    metadata: ["recordNumber"],
  },
  TOPIC_NOT_FOUND: {
    code: "not_found",
    when: "The topic does not exist.",
    fix: "Create it with `proglog topic create NAME`. Producing to a topic does not create it.",
    metadata: ["topic"],
  },
  TOPIC_REPLACED: {
    code: "not_found",
    when: "The topic's ID does not match the `topic_id` in the request, for example because the topic was deleted and created again.",
    fix: "Discard any saved offsets, because they now refer to different records. Start again with the topic's current ID.",
    metadata: ["topic", "topicId"],
  },
  PARTITION_REQUIRED: {
    code: "failed_precondition",
    when: "The topic is partitioned, and the request applies to one partition but does not select one. If the metadata has `grownFrom`, the request has the ID that the topic had before partitions were added. After a split, a read has `splitFrom` instead. If it has `mayHaveGroups`, the topic has a consumer group with a limit, so spread even a few records without a key over the partitions.",
    fix: "Name a partition in place of the topic, such as `events~3`, or read with a `cursor` instead of offsets. After a growth, keep your offsets, use the new `topicId`, and read the new partitions from their start. After a split from N partitions, read partition P from the offset of partition P modulo N.",
    metadata: ["topic", "topicId", "partitionCount", "partitioning"],
  },
  KEYS_SPAN_PARTITIONS: {
    code: "invalid_argument",
    when: "The keys or record IDs of a request that applies to one partition, such as one with `unchanged_keys`, belong to different partitions. It is also reported if an expected key is live in several partitions.",
    fix: "Send one request for each partition. To change several partitions atomically, use a transaction.",
    metadata: ["topic", "key", "otherKey", "partition", "otherPartition", "partitionCount"],
  },
  WRONG_PARTITION: {
    code: "invalid_argument",
    when: "The topic is partitioned by key, and the request uses a key in a partition that the key does not belong to. Or a transaction appends a key to another partition than the one in which it has read the key. Or a topic that is partitioned by client has grown, and a look-up or a condition names a partition that lacks the key's latest record.",
    fix: "Name only the topic, and let the server select the partition. In a client that selects partitions, use the murmur2 partitioner of Kafka's Java client. To let clients choose freely, create the topic with `--partitioning client`.",
    metadata: ["topic", "key", "partition", "expectedPartition", "partitionCount"],
  },
  TOPIC_EXISTS: {
    code: "already_exists",
    when: "A topic with this name already exists. Retrying a call that succeeded also returns this error.",
    fix: "Use the existing topic, or choose another name.",
    metadata: ["topic"],
  },
  TOPIC_RESERVED: {
    code: "failed_precondition",
    when: "The topic is `default` or an internal topic, and cannot be deleted.",
    fix: "To remove its records, trim it instead.",
    metadata: ["topic"],
  },
  ERASURE_OFF: {
    code: "failed_precondition",
    when: "An erasure was requested, but the topic keeps the histories of deleted keys.",
    fix: "Set the topic's `erase-deleted-keys` to `auto`, and delete the keys again.",
    metadata: ["topic"],
  },
  DELETION_PENDING: {
    code: "unavailable",
    retry: "after-backoff",
    when: "`DeleteKeys` has not finished within the time of the call, or the topic has grown. The keys that it has deleted stay deleted.",
    fix: "Repeat the call with `resume_token` set to the metadata's `resumeToken`.",
    metadata: ["topic", "resumeToken", "keyCount", "jobCount"],
  },
  ERASURE_PENDING: {
    code: "unavailable",
    retry: "after-backoff",
    when: "The erasure of deleted keys has not finished within the time of the call. It waits for the key index, an open transaction, the archive, or the job or the servers that the error names.",
    fix: "Repeat the call with a longer deadline. Run or cancel the job, and start or replace any server that is down.",
    metadata: ["topic", "waitingFor", "servers", "group", "jobId"],
  },
  TOPIC_RESTORING: {
    code: "unavailable",
    retry: "after-backoff",
    when: "The topic is being restored from an archive and does not have all of its records yet.",
    fix: "Wait for `proglog restore` to finish. If it was interrupted, run it again or delete the topic.",
    metadata: ["topic"],
  },
  TOPIC_NOT_EMPTY: {
    code: "failed_precondition",
    when: "The target topic of a restore has already been used, or was restored from a different archive. A partitioned topic must be created by its restore.",
    fix: "Restore under another name. Delete the topic instead only if you need none of its records, which `proglog consume` shows.",
    metadata: ["topic"],
  },
  ARCHIVE_DAMAGED: {
    code: "data_loss",
    when: "An object in the archive is missing, truncated or corrupt, or cannot be read although other objects can. No partly restored topic is made available.",
    fix: "Copy the archive again, or use another archive. If the topic still exists, `proglog backup --verify` repairs its archive. Restoring to an earlier time with `--until` may avoid the object, and `--inexact` restores what is intact, without the damaged records.",
    metadata: ["key", "earlierTime"],
  },
  ARCHIVE_INCOMPLETE: {
    code: "failed_precondition",
    when: "The first backup of the topic did not finish, so the archive has only some of its records, or only some of its partitions.",
    fix: "Run `proglog backup` again. It resumes where it stopped.",
    metadata: ["topic", "missingPartitions"],
  },
  ARCHIVE_INEXACT: {
    code: "failed_precondition",
    when: "The archive cannot reproduce the topic exactly as it was at the requested time. Some records were removed before a backup read them, or have expired from the archive. Nothing was restored.",
    fix: "Use one of the times in the message, or pass `--inexact` to restore the records that are available.",
    metadata: ["topic", "earlierTime", "laterTime"],
  },
  RESTORE_MISMATCH: {
    code: "data_loss",
    when: "`proglog restore` compared the target topic with the archive, and found other records, or too few.",
    fix: "Restore it under another name with `--as`. Compare the two topics before you delete the first, because clients may have appended to it.",
    metadata: ["topic"],
  },
  TOPIC_LIMIT: {
    code: "resource_exhausted",
    when: "The maximum number of topics has been reached.",
    fix: "Delete a topic, or raise `--topics-max`.",
    metadata: ["topicCountMax"],
  },
  GROUP_NOT_FOUND: {
    code: "not_found",
    when: "The topic has no consumer group with this name.",
    fix: "Create it with `proglog queue create`, `createQueue` or CreateGroup.",
    metadata: ["topic", "group"],
  },
  GROUP_EXISTS: {
    code: "already_exists",
    when: "The topic already has a consumer group with this name. Retrying a call that succeeded also returns this error.",
    fix: "Use the existing consumer group, or choose another name.",
    metadata: ["topic", "group"],
  },
  DELAY_TOO_LONG: {
    code: "invalid_argument",
    when: "A record would be due later than the topic's `max_delay` allows, which is 30 days by default. Nothing was appended.",
    fix: "Use a shorter delay, or raise the limit with `proglog topic update TOPIC --max-delay DURATION`.",
    metadata: ["topic", "recordNumber", "delayMs", "maxDelayMs"],
  },
  DELAYED_RECORDS_FULL: {
    code: "resource_exhausted",
    when: "The topic would have more than 2,000,000 delayed records that are not due yet. Nothing was appended.",
    fix: "Append again when some of them are due, or spread the records over several topics. Records without a delay are still accepted.",
    metadata: ["topic", "recordCountMax"],
  },
  JOB_NOT_WAITING: {
    code: "failed_precondition",
    when: "A job cannot be rescheduled, because it is running, done, canceled or unknown. Nothing was changed.",
    fix: "To run the job again, append a new one.",
    metadata: ["topic", "group", "job", "offset", "state"],
  },
  JOB_NOT_DELAYED: {
    code: "failed_precondition",
    when: "The request sets `all_groups`, but the job is already due, and the topic has several consumer groups. Nothing was changed.",
    fix: "Cancel or reschedule the job in each group, without `all_groups`.",
    metadata: ["topic", "group", "job", "offset"],
  },
  JOB_SHARED: {
    code: "failed_precondition",
    when: "A delayed job can only be canceled or rescheduled for all consumer groups, and the topic has several. Nothing was changed.",
    fix: "To change the job for all groups, set `all_groups`, or `--all-groups` in the CLI.",
    metadata: ["topic", "group", "job", "offset"],
  },
  JOB_CHANGES_FULL: {
    code: "resource_exhausted",
    when: "A partition has 100,000 canceled or rescheduled jobs that their consumer groups have not reached, the topic has used its share of the memory for them, or the group cannot postpone more jobs. The job was not changed.",
    fix: "Let the workers catch up, skip a backlog with `proglog group move`, or raise `--memory-limit` if `limit` names it. To postpone more jobs, cancel them and append them with a delay.",
    metadata: ["topic", "group", "limit", "limitMax"],
  },
  SCHEDULE_LIMIT: {
    code: "resource_exhausted",
    when: "The partition has 1,000 schedules, or the topic has used its share of the server's memory for schedules. The libraries run such a schedule without storing it.",
    fix: "Delete retired schedules with `proglog schedule delete`, spread the schedules over more topics, or raise `--memory-limit`.",
    metadata: ["topic", "why"],
  },
  GROUP_LIMIT: {
    code: "resource_exhausted",
    when: "The topic would have more than 1,000 consumer groups.",
    fix: "Delete a consumer group.",
    metadata: ["topic", "limit", "limitMax"],
  },
  GROUP_ASIDE_FULL: {
    code: "failed_precondition",
    when: "The consumer group has reached its limit of dead letters (records set aside), or the memory for them, and has stopped delivering. Acknowledgements in the same call were still applied.",
    fix: "Find out why the records fail, starting with the one at `offset`. Then retry or skip the dead letters, or raise the setting that `limit` names: `max_aside_records` or `--memory-limit`.",
    metadata: ["topic", "group", "asideCount", "offset", "limit"],
  },
  GROUP_IN_USE: {
    code: "failed_precondition",
    when: "The offsets of a consumer group of Kafka's clients cannot be changed, because it has members, an open transaction has offsets of it, or its ID is that of a share group.",
    fix: "Stop the consumers. One that has crashed remains a member until its session expires.",
    metadata: ["topic", "group"],
  },
  GROUP_MEMBERS_FULL: {
    code: "resource_exhausted",
    retry: "after-backoff",
    when: "The consumer group has reached its limit of members with records in flight.",
    fix: "Use fewer members, and let each receive more records at a time.",
    metadata: ["topic", "group"],
  },
  SCHEMA_NOT_FOUND: {
    code: "not_found",
    when: "The schema registry does not have the schema, or one that it refers to.",
    fix: "Check that `--schema-registry` names the registry that the producers use.",
  },
  SCHEMA_REGISTRY_FAILED: {
    code: "failed_precondition",
    when: "The schema registry cannot be reached, has refused the server's credentials, or has sent a response that is invalid or too large.",
    fix: "Check the registry, and the settings `--schema-registry` and `--schema-registry-auth-file`.",
  },
  CALL_SUPERSEDED: {
    code: "aborted",
    when: "The same consumer group member has since sent a call with a higher `sequence`.",
    fix: "Use a unique member ID for each process, and for each receive loop within a process.",
    metadata: ["topic", "group", "member", "sequence"],
  },
  SERVICE_NOT_FOUND: {
    code: "not_found",
    when: "A health check names a service that this server does not have.",
    fix: "List the services with gRPC reflection, or use an empty name to check the whole server.",
    metadata: ["service"],
  },
  OFFSET_NOT_FOUND: {
    code: "not_found",
    when: "A `log.v1.Log` call requested an offset that has no record. The record was trimmed, was removed, or has not been appended yet.",
    fix: "Request another offset, or try again later.",
    metadata: ["offset"],
  },
  OFFSET_OUT_OF_RANGE: {
    code: "out_of_range",
    when: "The offset is below the topic's first retained offset or above its next offset.",
    fix: "Continue from `firstOffset` (earlier records have been removed) or from `nextOffset`.",
    metadata: ["offset", "firstOffset", "nextOffset"],
  },
  DELETIONS_MISSED: {
    code: "out_of_range",
    when: "The reader fell behind by more than the topic's `deletion_retention`, and tombstones that it had not read were removed. A read from an offset without a `clean_offset` counts as such a reader. Or the read continues a list, and retention, a trim or a split has removed a listed key from its partition.",
    fix: "Discard the state built from earlier reads, and list again or start again at `firstOffset`. Pass the `cursor` or the `clean_offset` of each response in the next request. A reader without state passes the `clean_offset` of `FindOffset`.",
    metadata: ["offset", "marksBefore", "firstOffset", "nextOffset"],
  },
  OFFSET_MISMATCH: {
    code: "failed_precondition",
    when: "A conditional append failed because `expected_next_offset` is not the topic's next offset. It is also reported, with `keyNumber` and `lastOffset`, if the last record of a key is not the one that the request expects. Nothing was appended.",
    fix: "Read the records that were appended in the meantime, then retry if the append is still valid.",
    metadata: ["expectedNextOffset", "nextOffset"],
  },
  PRODUCER_UNKNOWN: {
    code: "failed_precondition",
    when: "The idempotent producer was never opened on this topic, or the topic no longer keeps its state.",
    fix: "Open the producer again. Batches that were in flight may already have been appended.",
    metadata: ["producerId"],
  },
  PRODUCER_FENCED: {
    code: "aborted",
    when: "The idempotent producer was fenced: the same producer ID was opened again with a higher epoch.",
    fix: "Stop writing. Another process has taken over this producer ID.",
    metadata: ["producerId", "epoch", "currentEpoch"],
  },
  SEQUENCE_GAP: {
    code: "failed_precondition",
    when: "The batch's sequence number is not the next one expected from this idempotent producer.",
    fix: "Send the missing batches first, starting at `expectedSequence`.",
    metadata: ["producerId", "sequence", "expectedSequence"],
  },
  SEQUENCE_TOO_OLD: {
    code: "already_exists",
    when: "The batch is a duplicate of one that was appended too long ago for the server to return its offsets.",
    fix: "Treat the batch as appended.",
    metadata: ["producerId", "sequence"],
  },
  WRITER_UNKNOWN: {
    code: "failed_precondition",
    when: "The topic has the setting `stamp_writer`, and its leader cannot verify the caller of an append that another server has forwarded.",
    fix: "Send the request to the topic's leader. To forward the requests of callers with client certificates, servers must authenticate each other, for example with `--cluster-secret-file`.",
    metadata: ["topic"],
  },
  FENCED: {
    code: "aborted",
    when: "A higher fencing token has been used on this topic.",
    fix: "Stop writing. Another writer now holds the lock.",
    metadata: ["fencingToken", "currentFencingToken"],
  },
  KEY_CHANGED: {
    code: "aborted",
    when: "A conditional append failed because one of `unchanged_keys` has a record at or after `unchanged_since`. Nothing was appended.",
    fix: "Read the keys again with GetLatest, then retry if the append is still valid.",
    metadata: ["unchangedSince", "keyNumber", "offset"],
  },
  LEASE_LOST: {
    code: "aborted",
    when: "A transaction cannot settle a record, because the record is settled already, was delivered again, or follows an unsettled record of its key. The transaction had no effect.",
    fix: "Discard the results of this delivery. If leases often expire, renew them or make them longer.",
    metadata: ["topic", "group", "offset"],
  },
  DUPLICATE_RECORD: {
    code: "already_exists",
    when: "Some records of a transaction repeat an ID, and others do not. Nothing was committed. The metadata has the position of an earlier record with such an ID.",
    fix: "If the IDs identify a command, it has been stored before, so treat it as done. To commit the other records, call `skipDuplicates` in the transaction, or set `skip_duplicates` in the request.",
    metadata: ["topic", "partition", "offset"],
  },
  COMMIT_UNKNOWN: {
    code: "failed_precondition",
    when: "A transaction was retried after the server may have forgotten its first attempt. The retry had no effect, but the first attempt may have been committed.",
    fix: "Read the topics to find out whether the transaction was committed.",
  },
  TRANSACTION_PENDING: {
    code: "unavailable",
    retry: "after-backoff",
    when: "The request has to wait for a transaction that is open or is being completed, or for a partition of a transaction that has no leader.",
    fix: "Retry the request. If the error persists, look for an old open transaction.",
  },
  TRANSACTION_LIMIT: {
    code: "resource_exhausted",
    retry: "after-backoff",
    when: "There are too many open transactions, aborted ranges or transactional IDs, or they use too much memory.",
    fix: "Retry the request. If the error persists, start or replace any server that is down, because erasing aborted records needs every replica. Otherwise use fewer or shorter transactions, or raise `--memory-limit`.",
    metadata: ["topic", "limit"],
  },
  TRANSACTIONS_DISABLED: {
    code: "failed_precondition",
    when: "A transaction appends to a topic whose settings do not allow transactions.",
    fix: "Append without a transaction, or change the topic's settings.",
    metadata: ["topic"],
  },
  TRANSACTION_NOT_FOUND: {
    code: "not_found",
    when: "The transactional ID of a Kafka producer does not exist or has expired.",
    fix: "Check the ID, or restart the producer.",
    metadata: ["transactionalId"],
  },
  TRANSACTION_FENCED: {
    code: "aborted",
    when: "A newer Kafka producer has the same transactional ID, or the producer's transaction has timed out or was aborted by an operator.",
    fix: "Give each running producer its own `transactional.id`, and a `transaction.timeout.ms` above its longest transaction.",
    metadata: ["transactionalId"],
  },
  TRANSACTION_STATE_INVALID: {
    code: "failed_precondition",
    when: "The request does not fit the state of a Kafka transaction. For example, it aborts one that is not open.",
    fix: "List the transactions to see the present state.",
    metadata: ["transactionalId"],
  },
  CONDITION_EXPIRED: {
    code: "aborted",
    when: "The server cannot check a conditional append because `unchanged_since` is more than `conflict_window_records` or 512 MiB behind the end of the topic, or is past the end. Nothing was appended.",
    fix: "Read the keys again with GetLatest, then retry if the append is still valid. If this happens often, raise `conflict_window_records`.",
    metadata: ["unchangedSince", "windowStart", "nextOffset"],
  },
  STREAM_NOT_FOUND: {
    code: "not_found",
    when: "The stream under `/streams` was never created, was deleted, or has expired.",
    fix: "Create it with a PUT request.",
    metadata: ["topic", "stream"],
  },
  STREAM_DIFFERS: {
    code: "already_exists",
    when: "The stream's content type, expiry or closed state differs from the request.",
    fix: "Check the stream's properties with a HEAD request, or use another name.",
    metadata: ["topic", "stream"],
  },
  STREAM_CLOSED: {
    code: "failed_precondition",
    when: "The stream is closed and accepts no more appends.",
    fix: "Append to another stream.",
    metadata: ["topic", "stream", "nextOffset"],
  },
  TOPIC_COMPACTED: {
    code: "failed_precondition",
    when: "A stream cannot be created or written in a compacted topic, which keeps only the latest record of each key.",
    fix: "Use another topic, or turn off the topic's `compaction`.",
    metadata: ["topic"],
  },
  FOLLOW_NOT_FOUND: {
    code: "not_found",
    retry: "no",
    when: "ChangeSubscriptions refers to a Follow stream that is no longer open.",
    fix: "Open a new stream with Follow, and add the subscriptions to it.",
  },
  STORE_CORRUPT: {
    code: "data_loss",
    when: "Stored records are corrupt. The read stopped instead of skipping them.",
    fix: "Run `proglog log verify`. Then continue reading after the corrupt range, stop the server and run `proglog log repair`, or copy the topic's directory aside and delete the topic. See docs/operations/corruption.md.",
    metadata: ["topic", "offset"],
  },
  DISK_FULL: {
    code: "resource_exhausted",
    retry: "after-backoff",
    when: "The server's disk is full, or a file is temporarily unusable. Nothing was appended.",
    fix: "Free disk space, let a consumer group that holds back retention finish, or trim topics. If the disk is not full, check the server log. The server resumes automatically.",
    metadata: ["holdingTopic", "holdingGroup"],
  },
  ARCHIVE_UNAVAILABLE: {
    code: "unavailable",
    retry: "after-backoff",
    when: "The archive's bucket or directory did not respond, or returned an error, after several attempts.",
    fix: "Check the address and the network. The message includes the error from the storage service. Data that is already archived is not affected.",
  },
  ARCHIVE_REFUSED: {
    code: "failed_precondition",
    when: "The archive's bucket or directory cannot be used: for example, the bucket does not exist, the credentials are wrong, or a permission is missing.",
    fix: "Correct the problem that the message describes. See docs/operations/buckets.md for the required settings and permissions.",
  },
  RATE_LIMITED: {
    code: "resource_exhausted",
    retry: "after-backoff",
    when: "The caller has exceeded its rate limit, or the server has too many calls or bytes in flight.",
    fix: "Wait for outstanding responses before sending more, and retry with backoff.",
  },
  REQUEST_TOO_LARGE: {
    code: "resource_exhausted",
    when: "A request message, after decompression, exceeds the size limit of its method.",
    fix: "Send smaller batches, or raise `--request-bytes-max`. Methods that carry no records have fixed limits, which are large enough for any valid request.",
    metadata: ["requestBytesMax"],
  },
  STARTING: {
    code: "unavailable",
    retry: "after-backoff",
    when: "The server is still starting or recovering its data.",
    fix: "Retry shortly. `/readyz` shows what the server is waiting for.",
  },
  DRAINING: {
    code: "unavailable",
    retry: "after-backoff",
    when: "The server is shutting down, or has created a second cluster at the address of another cluster's member.",
    fix: "Connect to another server, or retry after this one restarts. For a second cluster, follow the steps in the message.",
  },
  NOT_LEADER: {
    code: "unavailable",
    retry: "at-leader",
    when: "This server is not the topic's leader.",
    fix: "Send the request to the server in `leaderAddress`.",
  },
  WRONG_SERVER: {
    code: "unavailable",
    retry: "after-backoff",
    when: "The request has a `proglog-server-id` header that names a different server, or a `proglog-cluster-id` header that names a different cluster.",
    fix: "Send the request to another of the configured servers, without `proglog-server-id`.",
  },
  NO_QUORUM: {
    code: "unavailable",
    retry: "after-backoff",
    when: "The topic has no leader, its leader cannot reach a quorum (a majority of the voters), or this server is stale.",
    fix: "Retry, if possible at another server, and check the replicas with `proglog topic get`. If most servers are permanently lost, stop a surviving server and run `proglog backup TARGET --from-dir DATA-DIR`. See docs/operations/dead-server.md.",
  },
  CONF_CHANGE_PENDING: {
    code: "unavailable",
    retry: "after-backoff",
    when: "Another change to the topic's replicas is in progress. Only one change can run at a time.",
    fix: "Retry when it has finished. ListReplicas shows its progress.",
  },
  SERVER_NOT_FOUND: {
    code: "not_found",
    when: "No server in the cluster has this ID.",
    fix: "List the servers with `proglog cluster status`.",
    metadata: ["serverId"],
  },
  SERVER_EXISTS: {
    code: "already_exists",
    when: "The server is already a member of the cluster.",
    fix: "No action is needed.",
    metadata: ["serverId"],
  },
  SERVER_ID_TAKEN: {
    code: "already_exists",
    when: "A server with a different data directory is already a member under this ID.",
    fix: "Start the server with a new, empty data directory, or remove the member whose data directory was lost.",
    metadata: ["serverId"],
  },
  SERVER_ID_IN_USE: {
    code: "unavailable",
    retry: "after-backoff",
    when: "Another process with the same server ID is already connected. One of the two is running on a copy of the other's data directory.",
    fix: "Stop one of the two processes. A server that joins needs its own new, empty data directory.",
    metadata: ["serverId"],
  },
  SERVER_REMOVED: {
    code: "failed_precondition",
    when: "The server with this ID was removed from the cluster. Server IDs cannot be reused.",
    fix: "Move the data directory aside, and join the cluster again with a new, empty one.",
    metadata: ["serverId"],
  },
  SERVER_TOO_OLD: {
    code: "failed_precondition",
    when: "The server's version is too old for the client, or for the cluster's feature level.",
    fix: "Upgrade it to the version of the client, or of the other servers. See docs/operations/upgrades.md.",
    metadata: ["serverId", "featureLevel", "featureLevelMin"],
  },
  SERVER_HAS_REPLICAS: {
    code: "failed_precondition",
    when: "The server cannot be removed because it still holds replicas.",
    fix: "Drain the server first. Force the removal only if the server is permanently lost.",
    metadata: ["serverId", "replicaCount"],
  },
  SERVER_LIMIT: {
    code: "resource_exhausted",
    when: "The cluster has reached its limit of servers, or of removed servers that it keeps track of.",
    fix: "Remove an unused server, or create another cluster.",
    metadata: ["serverCountMax"],
  },
  SERVER_UNREACHABLE: {
    code: "unavailable",
    retry: "after-backoff",
    when: "The server being added does not respond at its address. Nothing was changed.",
    fix: "Check that it is running with `--join`, and that the other servers can reach its address.",
    metadata: ["address"],
  },
  QUORUM_AT_RISK: {
    code: "failed_precondition",
    when: "Without this server, too few of the topic's voters would be up to form a quorum.",
    fix: "Start the servers that are down, or wait until the other voters have caught up.",
    metadata: ["serverId", "topic"],
  },
  NOT_A_VOTER: {
    code: "failed_precondition",
    when: "The server chosen as the new leader is not a voter for the topic, or has not caught up.",
    fix: "A topic needs three replicas to have a second voter. If it has them, choose another server, or wait until that one has caught up. ListReplicas shows the role of each replica.",
    metadata: ["topic", "serverId"],
  },
  REPLICA_EXISTS: {
    code: "failed_precondition",
    when: "The target server already has a replica of the topic.",
    fix: "Choose another server.",
    metadata: ["topic", "serverId"],
  },
  REPLICA_MISSING: {
    code: "failed_precondition",
    when: "The source server has no replica of the topic.",
    fix: "Use ListReplicas to see which servers have one.",
    metadata: ["topic", "serverId"],
  },
  SPLIT_BLOCKED: {
    code: "failed_precondition",
    when: "A split could not finish, because a replica is down, behind, damaged or being moved, a server lacks disk space, memory or hard links, or the previous split is unfinished. A running Kafka group that has no committed offset in a partition with records also prevents it. Nothing was changed.",
    fix: "Remove that cause, or wait until it has passed, and repeat the request. `proglog cluster status` shows the servers and replicas, and `proglog topic get` what the previous split waits for.",
    metadata: ["topic", "serverId"],
  },
  PLACEMENT_STALE: {
    code: "aborted",
    retry: "after-backoff",
    when: "The cluster's servers or replicas changed while this change was being planned. Nothing was changed.",
    fix: "Retry. The change is planned again from the current state.",
  },
  CLUSTER_FOREIGN: {
    code: "failed_precondition",
    when: "The server's data belongs to a different cluster.",
    fix: "Check the addresses. To join a cluster, a server needs an empty data directory. Move the old one aside, because it may have the only copy of its records.",
  },
  CLUSTER_NOT_FOUNDED: {
    code: "failed_precondition",
    when: "The server has not bootstrapped or joined a cluster yet.",
    fix: "Use another server, or retry after this one has joined.",
  },
  CLUSTER_FOUNDED: {
    code: "failed_precondition",
    when: "The cluster has already been bootstrapped, which can happen only once.",
    fix: "Join the existing cluster with `--join`.",
  },
  PEER_UNKNOWN: {
    code: "failed_precondition",
    when: "A peer request came from a server that is not a member of the cluster, or was addressed to a different server.",
    fix: "Join that server to the cluster, and check that each server's advertised address leads to that server.",
  },
  PROTOCOL_UNKNOWN: {
    code: "failed_precondition",
    when: "A peer uses a version of the server-to-server protocol that this server does not support.",
    fix: "Upgrade the older of the two servers.",
  },
  CREDENTIALS_MISSING: {
    code: "unauthenticated",
    when: "The request has no credentials, and `anonymous` does not have the required permission.",
    fix: "Send `authorization: Bearer TOKEN`, or present a client certificate. On the command line, use `PROGLOG_TOKEN` or `--token-file`.",
  },
  CREDENTIALS_INVALID: {
    code: "unauthenticated",
    when: "The token, JWT or client certificate was rejected. The message gives the reason.",
    fix: "Obtain new credentials. A token that was revoked or belongs to another cluster will never be accepted.",
  },
  CREDENTIALS_EXPIRED: {
    code: "unauthenticated",
    when: "The credentials have expired.",
    fix: "Obtain new credentials, then reopen any streams from where they stopped.",
  },
  ACCESS_DENIED: {
    code: "permission_denied",
    when: "The caller is authenticated but does not have the required permission, or has it only on other keys or consumer groups.",
    fix: "Ask an administrator to grant it with `proglog access grant NAME`, or use a token that has it.",
    metadata: ["caller"],
  },
  ACCESS_UNKNOWN: {
    code: "unavailable",
    retry: "after-backoff",
    when: "The server cannot verify access. Either it cannot confirm that its tokens and grants are up to date, or it cannot fetch the JWT signing keys.",
    fix: "Use another server, or retry later. The message says which case applies.",
  },
  SERVER_UNPROVEN: {
    code: "unauthenticated",
    when: "A caller used a server-to-server method without authenticating as a server of this cluster.",
    fix: "Give all servers the same `--cluster-secret-file`, or certificates for their addresses that are signed by the same `--cluster-ca`.",
  },
  CLUSTER_UNPROVEN: {
    code: "failed_precondition",
    when: "Access control requires peer authentication, but the servers of this cluster do not authenticate each other. Any client could pose as a server.",
    fix: "Set `--cluster-secret-file` or `--cluster-ca` on all servers first. See docs/operations/authentication.md.",
  },
  TOKEN_EXISTS: {
    code: "already_exists",
    when: "A token with this name already exists. Retrying a call that succeeded also returns this error.",
    fix: "Replace it with `proglog token replace NAME`, or choose another name.",
    metadata: ["token"],
  },
  TOKEN_NOT_FOUND: {
    code: "not_found",
    when: "No token has this name.",
    fix: "List the tokens with `proglog token list`.",
    metadata: ["token"],
  },
  GRANT_NOT_FOUND: {
    code: "not_found",
    when: "The caller named in the request has none of the grants to be revoked.",
    fix: "List the grants with `proglog access list`.",
    metadata: ["caller"],
  },
  ACCESS_LIMIT: {
    code: "resource_exhausted",
    when: "The limit on the number of tokens, named callers or grants has been reached.",
    fix: "Revoke the ones you do not need, or cover several topics with one prefix grant such as `orders-*`.",
    metadata: ["limit", "countMax"],
  },
  FEATURE_LEVEL_LOW: {
    code: "failed_precondition",
    when: "The request needs a feature of this version, and the cluster's upgrade is not finalized.",
    fix: "When all servers run the new version, run `proglog cluster upgrade`.",
    metadata: ["featureLevel", "featureLevelMin"],
  },
  DEADLINE_EXCEEDED: {
    code: "deadline_exceeded",
    retry: "with-producer",
    when: "The call timed out. For a write, the `outcome` metadata says whether it may have been applied.",
    fix: "Use a longer timeout. Retry writes with an idempotent producer, so that they are appended exactly once.",
  },
  CANCELED: {
    code: "canceled",
    retry: "with-producer",
    when: "The caller canceled the call. For a write, the `outcome` metadata says whether it may have been applied.",
    fix: "Retry writes with an idempotent producer, so that they are appended exactly once.",
  },
  UNIMPLEMENTED: {
    code: "unimplemented",
    when: "The server does not support this method or option, or the call used an unsupported transport, such as gRPC over HTTP/1.1.",
    fix: "Upgrade the server, or change the call as the message describes.",
  },
  INTERNAL: {
    code: "internal",
    when: "The server hit a bug in proglog. The server log has the cause.",
    fix: "Report the bug, and include the server log.",
  },
  DATA_DIR_LOCKED: {
    code: "failed_precondition",
    when: "Another process is using the data directory. This occurs only at startup and in offline commands.",
    fix: "Stop the process named in the message, or use another `--data-dir`.",
    metadata: ["pid"],
  },
  DATA_DIR_INVALID: {
    code: "failed_precondition",
    when: "The directory is not a proglog data directory, or has a format that this version cannot read.",
    fix: "Check `--data-dir`, and use the proglog version that wrote the directory or a newer one. If `node.json` is lost, restore it from any backup of this directory, or salvage the records. See docs/operations/corruption.md.",
  },
  METADATA_DIVERGED: {
    code: "data_loss",
    when: "This server has changes to the cluster metadata that the other servers have lost, for example because one of them was started from a disk snapshot. The server exits and refuses to start, and its files are preserved.",
    fix: "Save its topics with `proglog backup TARGET --from-dir DATA-DIR`, and replace the server. See docs/operations/dead-server.md.",
    metadata: ["file"],
  },
  JOURNAL_CORRUPT: {
    code: "data_loss",
    when: "The journal (write-ahead log) is corrupt in a part that was already synced to disk. This occurs only at startup, and the files are preserved.",
    fix: "Keep the data directory, and move it aside before you replace it. In a cluster, the other servers have all the data if `proglog cluster status` shows that every topic has a leader. Then start the server with an empty data directory and `--join`. If they have no quorum, stop an intact server and run `proglog backup TARGET --from-dir DATA-DIR`. For a single server, restore the data directory from a backup, or import each topic into a new server with `proglog log import OLD-DIR/topics/ID TOPIC`. See docs/operations/corruption.md.",
  },
  DISK_FAILED: {
    code: "unavailable",
    retry: "with-producer",
    when: "A disk write or fsync failed on the server. The server process exits.",
    fix: "Check the disk, then restart the server. It recovers from the data that was synced.",
  },
} as const satisfies Record<string, Omit<ReasonInfo, "retry"> & Partial<ReasonInfo>>;

export type Reason = keyof typeof TABLE;

export const REASONS = Object.fromEntries(
  Object.entries(TABLE).map(([reason, info]) => [reason, { retry: "no", ...info }]),
) as Readonly<Record<Reason, ReasonInfo>>;

/** False for a reason that only a newer version knows. */
export function isReason(text: string): text is Reason {
  return Object.hasOwn(REASONS, text);
}
