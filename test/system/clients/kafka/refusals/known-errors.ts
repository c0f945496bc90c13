/** The errors that may reach an application. A client that is not listed may report none. */
import type { ApplicationEvent } from "../driver.ts";

interface KnownError {
  /** Matched against `KIND: TEXT`. */
  readonly text: RegExp;
  /** By default, any fault may cause it. */
  readonly faults?: readonly string[];
}

/** A full partition refuses records with KAFKA_STORAGE_ERROR, and commits of offsets with REQUEST_TIMED_OUT. */
const FULL_DISK: KnownError = {
  text: /^producer error: .*disk error when trying to access log file|^consumer error: .*request timed out/i,
  faults: ["full disks"],
};

const GO_CONNECTION: KnownError = {
  text: /connection (refused|reset by peer)|broken pipe|use of closed network connection|i\/o timeout|\bEOF\b/,
};

const ELECTION: KnownError = { text: /in the middle of a leadership election/i };

const KNOWN_ERRORS: Readonly<Record<string, readonly KnownError[]>> = {
  // These four give up after a few attempts, which a failover can outlast.
  sarama: [
    FULL_DISK,
    GO_CONNECTION,
    ELECTION,
    { text: /broker not connected|circuit breaker is open|has run out of available brokers/ },
    { text: /a replica that is not the leader/ },
    { text: /^consumer error: .*is not coordinated by this broker/ },
  ],
  "kafka-go": [
    FULL_DISK,
    GO_CONNECTION,
    { text: /topic partition has no leader|Leader Not Available|Not Leader For Partition/ },
    { text: /^consumer error: .*(Not Coordinator For Group|Group Coordinator Not Available)/ },
  ],
  kafkajs: [
    FULL_DISK,
    ELECTION,
    { text: /Connection (error|timeout)|Closed connection/ },
    { text: /This server is not the leader/ },
    { text: /^consumer error: .*(not the correct coordinator|Failed to find group coordinator)/ },
    { text: /^consumer error: The group coordinator is not available/ },
  ],
  platformatic: [
    FULL_DISK,
    ELECTION,
    { text: /Connection (closed|error|to \S+ (failed|timed out))|Request timed out/ },
    { text: /Cannot find broker with node id/ },
    { text: /the broker is not (the current leader|available in the current cluster metadata)/ },
    { text: /^consumer error: .*(not the correct coordinator|The coordinator is not available)/ },
  ],
  // Its poll raises when two connections in a row fail while it looks for the coordinator. The next poll continues.
  "kafka-python": [{ text: /^consumer error: (KafkaConnectionError|NodeNotReadyError)/ }],
  // It reports a failed attempt to join a group, and joins again.
  "franz-go": [
    // A new coordinator does not know a member whose first rebalance was unfinished.
    { text: /^consumer error: unable to join group session: UNKNOWN_MEMBER_ID/ },
    // It does not repeat a FindCoordinator that it sends for an OffsetFetch while the coordinator is being elected.
    { text: /^consumer error: unable to join group session: COORDINATOR_NOT_AVAILABLE/ },
    // It does not repeat an OffsetFetch if the coordinator at which it has just joined refuses the connection.
    {
      text: /^consumer error: unable to join group session: unable to dial: .*connection refused/,
      faults: ["killed server", "rolling restart"],
    },
  ],
  aiokafka: [
    // It tries each address once when it starts.
    { text: /: KafkaConnectionError\("Unable to bootstrap/, faults: ["lost majority"] },
    // It gives a record up after 40 seconds.
    {
      text: /^producer error: (KafkaStorage|NotLeaderForPartition|LeaderNotAvailable|NodeNotReady)Error/,
      faults: ["lost majority", "full disks"],
    },
  ],
};

export function isKnownError(fault: string, client: string, error: ApplicationEvent): boolean {
  return (KNOWN_ERRORS[client] ?? []).some(
    ({ text, faults }) =>
      text.test(`${error.kind}: ${error.text}`) && (faults?.includes(fault) ?? true),
  );
}
