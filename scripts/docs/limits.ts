/** The page of limits. Every number comes from the constant or setting that enforces it; `text` refuses any other. */

import { GRANTS_PER_HOLDER_MAX, HOLDER_COUNT_MAX } from "../../src/access/access-state.ts";
import { RETRY_DELAY_MS_MAX } from "../../src/base/retries.ts";
import {
  GROUP_SETTINGS as GROUP,
  TOPIC_SETTINGS as TOPIC,
} from "../../src/base/setting-definitions.ts";
import { SEEDS_MAX } from "../../src/base/setting-types.ts";
import { POSTPONED_TOMBSTONES_MAX } from "../../src/cluster/maintenance/key-erasure.ts";
import { CATALOGUE_BYTES_MAX } from "../../src/cluster/topic-registry.ts";
import { HTTP_LIMITS, HTTP2_LIMITS } from "../../src/http/limits.ts";
import * as kafka from "../../src/kafka/api.ts";
import { DESCRIBED_TOPICS_MAX } from "../../src/kafka/apis/topics.ts";
import { IDLE_MS_MAX } from "../../src/kafka/connection.ts";
import { MEMBER_COUNT_MAX } from "../../src/metadata/members.ts";
import { TYPE_LIMITS } from "../../src/rpc/check-request.ts";
import type { SettingName } from "../../src/server/settings.ts";
import { DELAY_MS_MAX } from "../../src/service/groups.ts";
import { PROTOCOLS_MAX, SESSION_TIMEOUT_MS } from "../../src/service/kafka/groups/classic-group.ts";
import { NAME_BYTES_MAX } from "../../src/service/kafka/groups/errors.ts";
import { CONSUMER_SESSION_MS } from "../../src/service/kafka/groups/incremental-group.ts";
import { OFFSET_METADATA_BYTES_MAX } from "../../src/service/kafka/groups/offsets.ts";
import * as pattern from "../../src/service/kafka/groups/pattern-compiler.ts";
import * as room from "../../src/service/kafka/groups/room.ts";
import * as lag from "../../src/service/kafka-group-lag.ts";
import * as calls from "../../src/service/limits.ts";
import { LISTED_TRANSACTIONS } from "../../src/service/transactions/administration.ts";
import { ENVELOPE_BYTES_MAX } from "../../src/storage/frame.ts";
import * as streams from "../../src/streams/requests.ts";
import {
  GROUP_NAME,
  PRODUCER_ID,
  RECORD_ID_LENGTH_MAX,
  TOPIC_NAME_LENGTH,
} from "../../src/topics/definitions/names.ts";
import { OLD_DEAD_LETTERS_MAX } from "../../src/topics/definitions/settings.ts";
import { WAITING_RECORDS_MAX } from "../../src/topics/delays/table.ts";
import {
  REASON_BYTES_MAX,
  REASONS_LENGTH_MAX,
  SHORT_REASON_BYTES_MAX,
  SHORT_REASONS_LENGTH_MAX,
} from "../../src/topics/groups/failures.ts";
import {
  KAFKA_GROUPS_MAX,
  KAFKA_OFFSETS_BYTES_MAX,
} from "../../src/topics/groups/kafka-offsets.ts";
import { MEMBERS_MAX } from "../../src/topics/groups/members.ts";
import {
  GROUPS_MAX,
  RESERVED_MAX,
  SHARE,
  SHARED_MAX,
} from "../../src/topics/groups/shared-limits.ts";
import { POSTPONED_MAX, SHARED_POSTPONED_MAX } from "../../src/topics/groups/state/data.ts";
import { INDEXED_KEY_BYTES_MAX } from "../../src/topics/keys/key-format.ts";
import { REPLICATED_BATCH_BYTES_MAX } from "../../src/topics/partition-handle.ts";
import { FREED_RANGES_MAX } from "../../src/topics/producers/evicted-ids.ts";
import { FENCING_SCOPES_MAX } from "../../src/topics/producers/fencing.ts";
import { PRODUCERS_MAX } from "../../src/topics/producers/producer-slots.ts";
import { IN_FLIGHT_MAX } from "../../src/topics/producers/producers.ts";
import { RECORD_IDS_MAX } from "../../src/topics/producers/record-ids.ts";
import {
  TEMPORARY_PRODUCERS_MAX,
  TEMPORARY_PRODUCERS_MIN,
} from "../../src/topics/producers/temporary-producers.ts";
import { COPY_OVERHEAD_BYTES } from "../../src/topics/records/server-headers.ts";
import { CONFLICT_BYTES_MAX } from "../../src/topics/replica/partition-machine.ts";
import { SCHEDULE_LIMITS } from "../../src/topics/schedules/limits.ts";
import { COMMIT_ID_LIFETIME_MS, COMMIT_IDS_MAX } from "../../src/topics/transactions/decisions.ts";
import {
  OPEN_TRANSACTIONS_MAX,
  PARTITION_RANGE_BYTES_MAX,
  PENDING_OFFSETS_BYTES_MAX,
  TRANSACTION_RANGES_MAX,
} from "../../src/topics/transactions/table.ts";
import * as ids from "../../src/topics/transactions/transactional-ids.ts";
import { code, page } from "./markdown.ts";
import { bytes, count, field, range, serverSetting, size, text, time } from "./quantities.ts";

export function limitsPage(): string {
  return page("Limits", [BODY.trim()]);
}

function adjustable(
  rule: { readonly fallback: number; readonly initial?: number; readonly max: number },
  print = count,
): string {
  return `${print(rule.initial ?? rule.fallback)} by default, at most ${print(rule.max)}`;
}

function flag(name: SettingName, print = count): string {
  return `${adjustable(serverSetting(name), print)} (${code(`--${name}`)})`;
}

const BODY = text`
This page lists the limits that can affect how you design an application or a deployment. Where a table names a
[setting](settings.md) or a field, you can change the limit with it. All other limits are fixed.

See also the [supported platforms](../start/install.md#supported-platforms), the
[memory budgets](memory-budgets.md), and the per-client rate limits in
[Security](../operations/security.md).

## Cluster

| Limit | Value |
| --- | --- |
| Servers in a cluster | ${MEMBER_COUNT_MAX} |
| Replicas of a topic | ${adjustable(TOPIC.replicationFactor)} (\`--topic-replication-factor\`) |
| Topics, where each partition counts as one | ${flag("topics-max")} |
| Partitions of a topic | ${adjustable(TOPIC.partitions)}. It can be raised unless the topic is partitioned by key. |
| Size of the cluster metadata | ${size(CATALOGUE_BYTES_MAX)}. A partition with a short name takes about a hundred bytes. |
| Addresses in \`--join\` | ${SEEDS_MAX} |

A topic needs three replicas to tolerate the failure of one server; two replicas tolerate no failure. The servers of a
cluster should be within a few milliseconds of each other. See [Run a cluster](../operations/cluster.md), and
[Sizing](../operations/sizing.md) for the number of partitions that a server can hold.

## Topics and records

| Limit | Value |
| --- | --- |
| Topic name | ${range(TOPIC_NAME_LENGTH)} characters: ASCII letters, digits, \`.\`, \`_\` and \`-\`. The names \`.\`, \`..\` and \`_cluster\`, and those that begin with \`_proglog\`, are reserved. |
| Record size, including about ${bytes(Math.ceil(ENVELOPE_BYTES_MAX / 10) * 10)} that the server adds | ${adjustable(TOPIC.maxRecordBytes, size)} (\`max_record_bytes\` of the topic). For records above ${size(serverSetting("batch-bytes-max").fallback)}, also raise the batch and request limits. |
| Key size for reading by key | ${bytes(field("ConsumeRequest", "key", "bytes").max)}. You can store a longer key, but you cannot look it up. |
| Segment size | ${adjustable(TOPIC.maxSegmentBytes, size)} (\`max_segment_bytes\` of the topic) |
| Offsets, IDs, epochs and fencing tokens | Always less than ${2}<sup>${Math.log2(TYPE_LIMITS.int64.max + 1)}</sup> |

## Appending

| Limit | Value |
| --- | --- |
| Records in a batch | ${flag("batch-records-max")} |
| Size of a batch | ${flag("batch-bytes-max", size)}. With more than one replica, at most ${size(REPLICATED_BATCH_BYTES_MAX)}, including the headers that the server adds. |
| Size of a request message | ${flag("request-bytes-max", size)} |
| Idempotent producers per partition | ${PRODUCERS_MAX}. Opening another one evicts the producer that has been idle the longest. Callers with only \`append\` share [another ${PRODUCERS_MAX}](access-rules.md#callers-that-may-only-append). |
| Temporary producers of \`proglog produce\` among these | About ${TEMPORARY_PRODUCERS_MAX}, or ${TEMPORARY_PRODUCERS_MIN} if the partition has no room for more producers. Opening another one reuses the ID of the one that has been idle the longest. |
| Producer ID | ${range(PRODUCER_ID)} characters |
| Record ID | Up to ${RECORD_ID_LENGTH_MAX} characters. Those above U+FFFF, such as emoji, count twice. |
| Record IDs per partition | No limit. Up to ${RECORD_IDS_MAX} are in memory, and the others last [as long as their records](rules.md#record-ids). |
| Ranges of canceled jobs among the record IDs that are not in memory | ${FREED_RANGES_MAX} per partition. Further ones end the deduplication window of the oldest IDs. |
| Recent batches per producer for which a retry returns the original result | ${IN_FLIGHT_MAX} |
| Keys in the condition of a conditional append | ${calls.UNCHANGED_KEYS_MAX} |
| How far back a conditional append can check keys | ${TOPIC.conflictWindowRecords.fallback} records by default, at most ${TOPIC.conflictWindowRecords.max} (\`conflict_window_records\` of the topic), and at most ${size(CONFLICT_BYTES_MAX)} of records |
| Fencing scopes tracked individually per partition | ${FENCING_SCOPES_MAX}. Beyond that, the least recently used scope is evicted. A scope that is not tracked then needs a token at least as high as any evicted one. |

## Reading

| Limit | Value |
| --- | --- |
| Records in a \`Consume\` response | ${calls.CONSUME_RECORDS_DEFAULT} by default, at most ${calls.CONSUME_RECORDS_MAX} (\`max_records\` in the request) |
| Size of the records in a \`Consume\` response | ${bytes(calls.CONSUME_BYTES_MAX)}, or less with JSON. A single larger record is still returned. |
| Time that \`Consume\` waits for a record | ${time(calls.CONSUME_WAIT_MS_MAX)} |
| \`last_records\` in a partitioned topic | No limit. An oldest-first read has to read that many records before its first response, so prefer a time or a cursor for many or large records. |
| Keys in a \`GetLatest\` request | ${field("GetLatestRequest", "keys", "list").max} |
| Bytes of a key prefix that the key index compares | ${INDEXED_KEY_BYTES_MAX}. A longer prefix costs as much as that part of it. In the order of the keys, each page reads all keys that share these bytes with its own. |
| Subscriptions on one \`Follow\` stream | ${calls.SUBSCRIPTIONS_MAX} |
| Subscriptions on one server | ${calls.SUBSCRIPTIONS_PER_STREAM_MAX} times \`--streams-max\` |
| Items in one page of a list | ${calls.PAGE_SIZE_DEFAULT} by default, at most ${calls.PAGE_SIZE_MAX} |

A stream whose client has not read anything for ${time(calls.REQUEST_LIMITS.stuckMs)} can be closed if the server needs its memory. See
[Behavior under load](../operations/memory.md#behavior-under-load).

## Consumer groups

| Limit | Value |
| --- | --- |
| Consumer groups per topic | ${GROUPS_MAX} |
| Consumer group name | ${range(GROUP_NAME)} characters |
| Member ID | ${range(field("ReceiveRequest", "member"))} characters |
| Members of a consumer group that hold records at the same time | ${MEMBERS_MAX} |
| Lease duration | ${time(GROUP.leaseMs.fallback)} by default, from ${range(GROUP.leaseMs, time)} (\`lease\`) |
| Failed attempts before a record is dead-lettered | Enough for a day by default, at most ${GROUP.attemptsMax.max} (\`max_attempts\`) |
| Expired leases in isolation before a record is dead-lettered | ${adjustable(GROUP.expiriesMax)} (\`max_expiries\`) |
| Automatic delay between attempts | Starts at ${time(GROUP.retryDelayMs.fallback)} by default (\`retry_delay\`), and doubles up to ${time(RETRY_DELAY_MS_MAX)} |
| Delay that a member can request for a record | ${time(DELAY_MS_MAX)} |
| Delay of an appended record | ${time(TOPIC.maxDelayMs.fallback)} by default (\`max_delay\`) |
| Delayed records of a partition that are not due | ${WAITING_RECORDS_MAX} |
| Tombstones of a partition whose erasure is postponed for a job | ${POSTPONED_TOMBSTONES_MAX}. Beyond that, all later ones wait too. |
| Size of a delayed record | ${bytes(COPY_OVERHEAD_BYTES)} less than that of other records |
| Stored [schedules](schedules.md) of a partition | ${SCHEDULE_LIMITS.count} |
| Pending records (in flight or waiting for redelivery) | ${adjustable(GROUP.openMax)} (\`max_open_records\`) |
| Further records that wait for a delay of a second or more | Ten times \`max_open_records\`. In each partition, at most ${SHARED_POSTPONED_MAX} divided by the numbers of partitions and groups, or ${POSTPONED_MAX} if that is more. |
| Dead letters | As many as [fit into memory](memory-budgets.md#dead-letters), unless \`max_aside_records\` is set |
| Blocked keys | ${adjustable(GROUP.keysBehindMax)} (\`max_keys_behind\`) |
| Records in a \`Receive\` response | ${calls.RECEIVE_RECORDS_DEFAULT} by default, at most ${calls.RECEIVE_RECORDS_MAX} |
| Offsets that one request can acknowledge, retry or skip | ${calls.SETTLED_OFFSETS_MAX} |
| Stored failure reason | The first ${bytes(REASON_BYTES_MAX)}. The groups of a topic have equal shares of ${count(REASONS_LENGTH_MAX)} characters. Beyond its share, a group stores ${bytes(SHORT_REASON_BYTES_MAX)} of each reason, and beyond its share of ${count(SHORT_REASONS_LENGTH_MAX)} only for dead letters. |

The consumer groups of a topic share further limits if there are more than ${RESERVED_MAX.groups} of them, or if their \`max_aside_records\`
(counted as ${OLD_DEAD_LETTERS_MAX.fallback} if not set) total more than ${RESERVED_MAX.max_aside_records} or their \`max_keys_behind\` more than ${RESERVED_MAX.max_keys_behind}. These limits apply to what the groups actually
hold. While one is reached, the limits of every group are lowered, so the groups that hold the most stop and the others
continue. \`proglog group get\` shows the limits in effect.

| All groups together hold | Limits of each group meanwhile |
| --- | --- |
| ${SHARED_MAX.records} pending records and recent dead letters | ${SHARE.openMax} pending records |
| ${SHARED_MAX.keysBehind} keys with blocked records | ${SHARE.keysBehindMax} such keys |
| ${SHARED_MAX.members} remembered members | From ${SHARE.members} members on, a new member replaces the one that has been idle for longest |

## Transactions

| Limit | Value |
| --- | --- |
| Open [transactions](../concepts/transactions.md) in a partition | ${OPEN_TRANSACTIONS_MAX} with records, and as many with only offsets. Those that have begun elsewhere can exceed the first number. |
| Ranges of open and aborted records in a partition | ${TRANSACTION_RANGES_MAX} for new transactions. Those that have begun can continue to nearly ${size(PARTITION_RANGE_BYTES_MAX)} of ranges, or about four million. |
| Offsets of Kafka's groups in the open transactions of a partition | ${size(PENDING_OFFSETS_BYTES_MAX)} |
| Partitions of a native transaction | ${calls.TRANSACTION_PARTITIONS_MAX} |
| Records of a native transaction | Together, they have the limits of one batch. |
| Keys in the conditions of a native transaction | ${calls.UNCHANGED_KEYS_MAX} |
| Native transactions whose retries a partition recognizes | The last ${COMMIT_IDS_MAX} that it has coordinated, for ${time(COMMIT_ID_LIFETIME_MS)} |
| Transactional IDs in a cluster | As many as fit into [their memory](memory-budgets.md#state-of-clients), each of up to ${ids.TRANSACTIONAL_ID_LENGTH_MAX} characters. An ID expires after ${time(ids.TRANSACTIONAL_ID_LIFETIME_MS)} without use. |
| Timeout of a Kafka transaction | At most ${time(ids.TRANSACTION_TIMEOUT_MS_MAX)} |
| Items in a list of open transactions | ${adjustable(LISTED_TRANSACTIONS)} |
| Memory of transactions | See [Memory](memory-budgets.md#state-of-clients). It can lower the numbers above. |

## Kafka's requests

| Limit | Value |
| --- | --- |
| Size of a request | ${size(kafka.REQUEST_BYTES_DEFAULT)}, and ${size(kafka.SMALL_REQUEST_BYTES)} for an anonymous caller while access control is enforced. A Produce has no limit. |
| Topics, partitions and other list items of a request | ${calls.VALUES_MAX}, and ${kafka.ANONYMOUS_ITEMS_MAX} for such an anonymous caller, except in a Produce for which it has a grant |
| New topics whose settings a CreateTopics response lists | ${DESCRIBED_TOPICS_MAX} |
| Time for which a connection may be idle | ${time(IDLE_MS_MAX)} |

## Kafka's groups

| Limit | Value |
| --- | --- |
| [Kafka's groups](kafka.md) with a committed offset in one partition | ${KAFKA_GROUPS_MAX}, with ${size(KAFKA_OFFSETS_BYTES_MAX)} of group IDs and metadata in total. Further commits are refused; no offset is evicted. |
| Members of a Kafka group | ${room.GROUP_MEMBERS_MAX} |
| Subscriptions and assignments of a Kafka group | ${size(room.GROUP_BYTES_MAX)}. Each member counts ${bytes(room.MEMBER_BYTES)} more than its data. With KIP-848, each subscribed partition counts ${bytes(room.PARTITION_BYTES)}. |
| The same for all Kafka groups | ${size(room.ALL_GROUPS_BYTES_MAX)}. For new members, a caller may use as much as it leaves free, so at most ${size(room.ALL_GROUPS_BYTES_MAX / 2)}. |
| Memory of Kafka's groups, offsets and producers | See [Memory](memory-budgets.md#state-of-clients). |
| Session timeout of a Kafka member | ${range(SESSION_TIMEOUT_MS, time)} in a classic group; always ${time(CONSUMER_SESSION_MS)} with KIP-848 |
| Protocols of a member of a classic Kafka group | ${PROTOCOLS_MAX} |
| ID of a Kafka group, member or instance | ${bytes(NAME_BYTES_MAX)} |
| Regular expression of a Kafka subscription | ${pattern.PATTERN_CHARACTERS_MAX} characters. Counted repetitions may expand it to ${pattern.PATTERN_EXPANDED_MAX}, where a repeated group counts as the whole expression, and to ${pattern.PATTERN_UNICODE_CLASSES_MAX} Unicode classes. With \`(?i)\`, only ASCII characters. |
| The same when compiled | ${pattern.REPEATED_INSTRUCTIONS_MAX} instructions and two for each character, up to ${pattern.INSTRUCTIONS_MAX} |
| Metadata of a committed Kafka offset | ${bytes(OFFSET_METADATA_BYTES_MAX)} |
| Kafka's groups in a \`ListKafkaGroups\` response | The ${lag.GROUPS_MAX} with the highest lag, with ${size(lag.NAME_BYTES_MAX)} of group IDs |

## HTTP streams

| Limit | Value |
| --- | --- |
| Stream name (the record key) | ${bytes(streams.KEY_BYTES_MAX)} |
| Producer ID | ${streams.PRODUCER_ID_CHARACTERS_MAX} characters |
| \`Stream-Seq\` | ${streams.SEQ_CHARACTERS_MAX} characters |
| Content type | ${streams.TYPE_CHARACTERS_MAX} characters |

## Access control

| Limit | Value |
| --- | --- |
| Tokens | ${HOLDER_COUNT_MAX} |
| Other identities that have grants | ${HOLDER_COUNT_MAX} |
| Grants per token or identity | ${GRANTS_PER_HOLDER_MAX} |
| Key of a grant | Up to ${field("Grant", "key").max} characters |
| Token name | ${range(field("CreateTokenRequest", "name"))} characters |

## Connections

These limits apply to each server.

| Limit | Value |
| --- | --- |
| Open connections | ${serverSetting("connections-max").fallback} by default (\`--connections-max\`), plus ${HTTP_LIMITS.serverConnectionsMax} reserved for other servers |
| Open streaming requests | ${serverSetting("streams-max").fallback} by default (\`--streams-max\`) |
| Concurrent requests on one connection | ${HTTP_LIMITS.streamsPerConnectionMax} |
| Request headers | ${size(HTTP_LIMITS.headerBytesMax)}, and ${HTTP2_LIMITS.headerFieldsMax} fields with HTTP/2 |
| Time to complete a TLS handshake, or to send HTTP/1.1 request headers | ${time(HTTP_LIMITS.headerTimeoutMs)} |
| Pause within a request message | ${time(calls.REQUEST_LIMITS.bodyTimeoutMs)}. There is no limit between the messages of a stream. |
| Idle time of an HTTP/1.1 connection between requests | ${time(HTTP_LIMITS.keepAliveTimeoutMs)}, or ${time(HTTP_LIMITS.evictableAfterMs)} at the connection limit |

The server also protects itself against HTTP/2 floods. For example, a client can cancel a burst of ${HTTP2_LIMITS.resets.burst} requests, and
then ${HTTP2_LIMITS.resets.perSecond} per second. If it exceeds such a limit, the server closes the connection with a \`GOAWAY\` frame that contains
the code \`ENHANCE_YOUR_CALM\` and the reason. The server logs the same reason at the \`debug\` level. Well-behaved clients
do not reach these limits. [ADR 23](../adr/0023-http2-engine.md) lists all of them.
`;
