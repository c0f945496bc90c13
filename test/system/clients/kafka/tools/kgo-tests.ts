/**
 * The tests of franz-go's package `kgo` that connect only to the servers in `KGO_SEEDS`. Its other tests use no server, or
 * dial fixed addresses. Review this list when `go/go.mod` changes the version of franz-go.
 */

export const PASSING: readonly string[] = [
  "Test848RegexBrokerResolves",
  "TestAddRemovePartitions",
  "TestClient_Produce",
  "TestClient_ProduceLargeMessages",
  "TestConsumeRegex",
  "TestConsumeRegexShareSkipsInternal",
  "TestConsumeTopicRetrieval",
  "TestConsumeTopicRetrieval_Many",
  "TestDirectPartitionPurge",
  "TestGroupETL",
  "TestGroupSimple",
  "TestHookPollStart",
  "TestIssue325",
  "TestIssue337",
  "TestIssue434",
  "TestIssue523",
  "TestIssue648",
  "TestIssue769",
  "TestIssue810",
  "TestIssue831",
  "TestIssue865",
  "TestIssue1034",
  "TestIssueFetchLargerThanBrokerMaxReadBytes",
  "TestIssueProduceSyncManualPartitionNegativeDoesNotPanic",
  "TestPauseIssue489",
  "TestPauseIssueOct2023",
  "TestPing",
  "TestShareGroup",
  "TestShareGroupAckOnClose",
  "TestShareGroupETL",
  "TestShareGroupOffsetsAdmin",
  "TestTxnEtl",
  "TestUnknownGroupOffsetFetchPinned",
];

/** Its first run skips KIP-848, because it checks for that before the process has asked the server for its APIs. */
export const RUN_TWICE: readonly string[] = ["TestGroupSimple"];

export interface KnownResult {
  readonly reason: string;
  /** The test must print this, so that another cause does not hide behind the known one. */
  readonly prints: RegExp;
}

export const KNOWN_FAILURES: Readonly<Record<string, KnownResult>> = {
  TestConsumeMaxDecompressBatchBytes: {
    reason:
      "Its records of 1 MiB fit only when compressed. proglog limits and stores them uncompressed.",
    prints: /MESSAGE_TOO_LARGE/,
  },
  TestPooling: {
    reason: "It expects to use its pool for decompression. proglog serves records uncompressed.",
    prints: /did not put decompress/,
  },
};

/** The tests that skip themselves. */
export const KNOWN_SKIPS: Readonly<Record<string, KnownResult>> = {
  TestIssueProduceBrokerTooOldFailsRecords: {
    reason: "Like Kafka, proglog announces Produce from version 0, which librdkafka needs.",
    prints: /still takes produce v2/,
  },
};
