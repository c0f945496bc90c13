/** The budgets that another test takes to their limit: their names, its file, and a part of its title. */
export const TESTED_ELSEWHERE: readonly (readonly [
  covers: string[],
  file: string,
  title: string,
])[] = [
  // Work waits for these.
  [
    ["intakeBytesMax", "large_requests"],
    "service/admission/intake",
    "refused by the name of the budget",
  ],
  [["queued_requests"], "kafka/large-requests", "requests that wait behind another one"],
  [
    ["itemBytesMax", "items", "forwarded_items"],
    "service/ordinary-load",
    "does not wait for the items",
  ],
  [["waiting_reads"], "kafka/large-requests", "becomes a slow poll"],
  [["answerBytesMax", "responses"], "service/answer-budget", "nor stop one that reads"],
  [["single_responses"], "service/ordinary-load", "a large read leaves room"],
  [["anonymous_responses"], "service/anonymous-budgets", "do not delay the others"],
  [["pipelineBytesMax"], "service/log/append-stream", "what does not fit waits"],
  [["inFlightBytesMax", "topicInFlightBytesMax"], "cluster/memory", "many writers on slow files"],
  [["waitingBytesMax"], "kafka/memory", "do not overflow the queue of proposals"],
  [["writeBufferBytesMax"], "storage/log-delay", "does not fit into the buffer"],
  [["streamWindowBytes", "receiveBufferBytes"], "system/limits/matrix", "stays within the budgets"],
  // These drop what can be read, sent or requested again.
  [["unadmitted_calls"], "service/anonymous-budgets", "are dropped, the oldest first"],
  [["payloadQueueBytesMax"], "rpc/peer/send-queue", "what does not fit in the queue"],
  [["poolBytesMax"], "base/buffer-pool", "no more than its limit"],
  [["unappliedBytesMax"], "raft/raft-log", "payloads leave memory"],
  [["recentBytesMax"], "topics/recent-records", "without memory nothing is kept"],
  [["decodedBytesMax"], "storage/batches/batch-cache", "a full cache"],
  [["readAheadBytesMax"], "topics/groups/read-ahead", "caches share their budget"],
  [["keyBytesMax"], "topics/keys/key-files", "key files are made for readers"],
  [["compactionKeyBytesMax"], "topics/compaction/spilling", "memory and room to spill"],
  // Counts and sizes.
  [["DELAYED_RECORDS_FULL"], "topics/delays/schedule", "at its limit of waiting records"],
  [["GROUP_LIMIT"], "topics/groups/many-groups", "takes 1,000 consumer groups"],
  [["GROUP_MEMBERS_FULL"], "topics/groups/races", "more than 1,000 members"],
  [["SERVER_LIMIT"], "cluster/startup/member-limit", "64 members at most"],
  [["REQUEST_TOO_LARGE"], "rpc/connect/web-text-limits", "as large as its bytes"],
  [[], "cli/client/connection-limit", "at a server's connection limit"],
  [[], "cli/e2e/few-files", "may open few files"],
  [[], "cluster/transactions/admission", "refuses only new transactions"],
  [[], "topics/record-ids", "evicts only its own IDs"],
  [[], "topics/producer-owners", "opens many producers"],
  // The disk and the journal.
  [["DISK_FULL"], "system/e2e/executable", "a full disk refuses writes"],
  [[], "cluster/transactions/recovery", "reserve for ending transactions"],
  [[], "cluster/replicas/throttle", "a light one never waits"],
];

/** Further instances of a tested budget, for other kinds of callers. No test fills them. This list may only shrink. */
export const UNTESTED_INSTANCES: readonly string[] = [
  "forwarded_large_requests",
  "anonymous_large_requests",
  "anonymous_forwarded_large_requests",
  "anonymous_items",
  "anonymous_forwarded_items",
  "anonymous_waiting_reads",
  "end_user_items",
  "end_user_forwarded_items",
  "end_user_waiting_reads",
  "unadmitted_requests",
];
