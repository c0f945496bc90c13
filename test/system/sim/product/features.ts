import type { Feature } from "./actor-context.ts";
import { archiveAttacks } from "./actors/archive-attacks.ts";
import { BACKUPS } from "./actors/backups.ts";
import { CHARTS } from "./actors/charts.ts";
import { CLOCK_JUMPS } from "./actors/clock-jumps.ts";
import { CONDITIONS } from "./actors/conditions.ts";
import { CUTS } from "./actors/cuts.ts";
import { DELAYS } from "./actors/delays.ts";
import { EXPIRY } from "./actors/expiry.ts";
import { FAULTS } from "./actors/faults.ts";
import { FIXED_TOPICS } from "./actors/fixed-topics.ts";
import { groups } from "./actors/groups.ts";
import { GROWTH } from "./actors/growth.ts";
import { IMPORTS } from "./actors/imports.ts";
import { JOB_LAW } from "./actors/job-law.ts";
import { KAFKA_CONSUMERS } from "./actors/kafka-consumers.ts";
import { KAFKA_FAIL_OVERS } from "./actors/kafka-fail-overs.ts";
import { KAFKA_CLASSIC_GROUP, KAFKA_CONSUMER_GROUP } from "./actors/kafka-groups.ts";
import { KAFKA_OPERATOR } from "./actors/kafka-operator.ts";
import { KAFKA_PRODUCERS } from "./actors/kafka-producers.ts";
import { KEY_DELETIONS } from "./actors/key-deletions.ts";
import { KEY_STREAMS } from "./actors/key-streams.ts";
import { KEY_TTLS } from "./actors/key-ttls.ts";
import { LEADERSHIP } from "./actors/leadership.ts";
import { LOCKS } from "./actors/locks.ts";
import { MOVES } from "./actors/moves.ts";
import { OPERATOR } from "./actors/operator.ts";
import { KAFKA_PIPELINE, NATIVE_PIPELINE } from "./actors/pipelines.ts";
import { PRODUCE_COMMAND } from "./actors/produce-command.ts";
import { PRODUCERS } from "./actors/producers.ts";
import { QUEUES } from "./actors/queues.ts";
import { READERS } from "./actors/readers.ts";
import { REPLICA_FAULTS } from "./actors/replica-faults.ts";
import { restores } from "./actors/restores.ts";
import { ROUTES } from "./actors/routes.ts";
import { SCHEDULES } from "./actors/schedules.ts";
import { STREAMS } from "./actors/streams.ts";
import { TAILS } from "./actors/tails.ts";
import { TOKENS } from "./actors/tokens.ts";
import { TRANSACTION_FAULTS } from "./actors/transaction-faults.ts";
import { TRANSACTIONS } from "./actors/transactions.ts";
import { UPGRADE } from "./actors/upgrade.ts";
import { WEBHOOKS } from "./actors/webhooks.ts";

const KAFKA = [KAFKA_PRODUCERS, KAFKA_CONSUMERS, KAFKA_CLASSIC_GROUP, KAFKA_CONSUMER_GROUP];

/** The features of a whole run. They prepare and finish in this order. */
export const FEATURES: readonly Feature[] = [
  FAULTS,
  LEADERSHIP,
  OPERATOR,
  TOKENS,
  PRODUCERS,
  PRODUCE_COMMAND,
  CONDITIONS,
  WEBHOOKS,
  STREAMS,
  TRANSACTIONS,
  DELAYS,
  SCHEDULES,
  LOCKS,
  KEY_TTLS,
  KEY_DELETIONS,
  groups({ hasShareMember: true }),
  READERS,
  KEY_STREAMS,
  ...KAFKA,
  BACKUPS,
  restores({ replacesTopics: true }),
  IMPORTS,
  EXPIRY,
  CHARTS,
  ROUTES,
];

/** The features of a run that attacks the archive. @param attacks the names of those to choose from */
export function archiveFeatures(attacks: readonly string[]): readonly Feature[] {
  return [archiveAttacks(attacks), PRODUCERS, groups({ hasShareMember: false })];
}

/** The features of a run that spends its time on Kafka's clients and on fail-overs. */
export const KAFKA_FEATURES: readonly Feature[] = [
  ...[FAULTS, LEADERSHIP, OPERATOR, TOKENS, UPGRADE, KAFKA_FAIL_OVERS],
  ...KAFKA,
  KAFKA_OPERATOR,
];

/** The features of a run that spends its time on transactions. Its pipelines need topics that are never replaced. */
export const TRANSACTION_FEATURES: readonly Feature[] = [
  ...[FAULTS, LEADERSHIP, TRANSACTION_FAULTS, FIXED_TOPICS],
  ...[TRANSACTIONS, KAFKA_PIPELINE, NATIVE_PIPELINE, CONDITIONS, STREAMS, DELAYS],
  ...[groups({ hasShareMember: true }), READERS, TAILS, KAFKA_CONSUMERS],
  ...[BACKUPS, restores({ replacesTopics: false }), CUTS],
];

/** The features of a run that spends its time on prefixes, lists and erasure. No import could read its corrupt files. */
export const KEY_FEATURES: readonly Feature[] = [
  ...[FAULTS, LEADERSHIP, FIXED_TOPICS, REPLICA_FAULTS],
  ...[PRODUCERS, CONDITIONS, STREAMS, TRANSACTIONS, DELAYS],
  ...[LOCKS, KEY_TTLS, KEY_DELETIONS, groups({ hasShareMember: true })],
  ...[READERS, KEY_STREAMS, KAFKA_CONSUMERS, BACKUPS, restores({ replacesTopics: false })],
];

/** The features of a run in which keys expire while clocks jump. The other actors rely on correct clocks. */
export const TTL_FEATURES: readonly Feature[] = [
  ...[FAULTS, LEADERSHIP, FIXED_TOPICS, CLOCK_JUMPS],
  ...[LOCKS, KEY_TTLS],
];

/** The features of a run with bad jobs. Its checks need a topic that is never replaced. */
export const QUEUE_FEATURES: readonly Feature[] = [FAULTS, LEADERSHIP, QUEUES, MOVES, JOB_LAW];

/** The features of a run in which topics grow. The checks of the others rely on a fixed number of partitions. */
export const GROWTH_FEATURES: readonly Feature[] = [FAULTS, LEADERSHIP, GROWTH];
