import type { ActorContext, Feature } from "../actor-context.ts";
import { CONDITIONS } from "../actors/conditions.ts";
import { createApplicationToken, FIXED_TOPICS } from "../actors/fixed-topics.ts";
import { groups } from "../actors/groups.ts";
import { KAFKA_CONSUMERS } from "../actors/kafka-consumers.ts";
import { KAFKA_CLASSIC_GROUP, KAFKA_CONSUMER_GROUP } from "../actors/kafka-groups.ts";
import { KAFKA_PRODUCERS } from "../actors/kafka-producers.ts";
import { PRODUCERS } from "../actors/producers.ts";
import { READERS } from "../actors/readers.ts";
import { STREAMS } from "../actors/streams.ts";
import { TRANSACTIONS } from "../actors/transactions.ts";
import { FAULTY_MS, runEpisodes } from "./episodes.ts";
import { type FaultKind, LASTING_FAULTS } from "./faults.ts";
import { streams } from "./http-clients.ts";
import { kafkaConsumers, kafkaGroups, kafkaProducers, kafkaTransactions } from "./kafka-clients.ts";
import { latency } from "./latency.ts";
import { MAINTENANCE_FAULTY_MS, maintenance } from "./maintenance.ts";
import {
  adminCalls,
  appends,
  feed,
  rareAppends,
  reads,
  tails,
  transactions,
  workers,
} from "./native-clients.ts";
import { BOUNDS_MS, type OnWait } from "./progress.ts";
import { readiness } from "./readiness.ts";
import {
  BUSY,
  type Check,
  KAFKA_TRANSFERS,
  NATIVE_TRANSFERS,
  PAGES,
  QUIET,
  Stage,
} from "./stage.ts";
import { newTokens, revokedTokens } from "./tokens.ts";

export const CHECKS: Readonly<Record<string, Check>> = {
  appends,
  "rare-appends": rareAppends,
  tails,
  reads,
  workers,
  transactions,
  streams,
  "admin-calls": adminCalls,
  "kafka-producers": kafkaProducers,
  "kafka-consumers": kafkaConsumers,
  "kafka-groups": kafkaGroups,
  "kafka-transactions": kafkaTransactions,
  "new-tokens": newTokens,
  "revoked-tokens": revokedTokens,
  readiness,
  latency,
  maintenance,
};

export const MINORITY_COUNTS = [
  ...Object.keys(LASTING_FAULTS),
  ...Object.keys(BOUNDS_MS).map((kind) => `progress of ${kind}`),
  ...["new token checked", "valid token accepted", "revoked token checked"],
  ...["two faults at once", "stale server not ready", "median append checked"],
  "maintenance checked",
].map((one) => `minority: ${one}`);

export interface MinorityOptions {
  /** The names in {@link LASTING_FAULTS} to choose from. Default: all. */
  readonly faults?: readonly string[] | undefined;
  /** The names in {@link CHECKS} to run. By default the seed selects some, because one client's traffic can rescue another. */
  readonly checks?: readonly string[] | undefined;
  /** How often faults begin and are repaired. Default: 2, so that faults also meet servers that have just recovered. */
  readonly episodeCount?: number | undefined;
  readonly onWait?: OnWait;
}

/** These compare every topic with its history at the end of each run. */
const INSPECTORS = [READERS, KAFKA_CONSUMERS];

/** In some runs, these check safety on the standing topics under the same faults. */
const SAFETY_FEATURES = [
  FIXED_TOPICS,
  ...[PRODUCERS, CONDITIONS, STREAMS, TRANSACTIONS, groups({ hasShareMember: true })],
  ...[KAFKA_PRODUCERS, KAFKA_CLASSIC_GROUP, KAFKA_CONSUMER_GROUP, ...INSPECTORS],
];

/** The features of a run in which a minority of the servers stays faulty, and every client must make progress. */
export function minorityFeatures(
  world: ActorContext,
  options: MinorityOptions,
): readonly Feature[] {
  const others =
    world.chance(0.1) && options.checks === undefined
      ? SAFETY_FEATURES
      : INSPECTORS.map(withoutWork);
  return [...others, minority(options)];
}

function withoutWork(feature: Feature): Feature {
  return { counts: [], create: (world) => ({ ...feature.create(world), async run() {} }) };
}

const minority = ({ faults, checks, episodeCount = 2, onWait }: MinorityOptions): Feature => ({
  counts: MINORITY_COUNTS,
  create(world) {
    const share = world.pick([0.15, 0.4, 0.4, 1]);
    const first = world.pick(Object.keys(CHECKS));
    const names =
      checks ?? Object.keys(CHECKS).filter((name) => name === first || world.chance(share));
    // A run with many kinds of clients has few of each, to limit its cost.
    const stage = new Stage(world, names.length > 4 ? 2 : world.cluster.machines.length, onWait);
    const kinds = (faults ?? Object.keys(LASTING_FAULTS)) as FaultKind[];
    const faultyMs = names.includes("maintenance") ? MAINTENANCE_FAULTY_MS : FAULTY_MS;
    return {
      prepare: () => prepare(stage),
      async run() {
        world.trace(`replication factor ${stage.replicationFactor}, checks: ${names.join(", ")}`);
        await Promise.all([
          runEpisodes(stage, kinds, episodeCount, faultyMs),
          feed(stage),
          ...names.map((name) => CHECKS[name]?.(stage)),
        ]);
      },
      async finish() {
        await stage.progress.drain();
        await world.transactions.verify();
      },
    };
  },
});

/** Creates the token and the topics of the {@link CHECKS}. */
export async function prepare({ world, hosts, replicationFactor }: Stage): Promise<void> {
  const admin = world.pick(hosts).services(world.cluster.administratorToken);
  world.applicationToken ||= await createApplicationToken(admin);
  const partitionCounts = {
    [BUSY]: 3,
    [QUIET]: world.pick([1, 3]),
    [NATIVE_TRANSFERS]: 2,
    [KAFKA_TRANSFERS]: 2,
    [PAGES]: 1,
  };
  for (const [topic, partitions] of Object.entries(partitionCounts))
    await admin.topics.createTopic({ topic, settings: { partitions, replicationFactor } });
  // The witness knows a topic once a server has opened it.
  await world.sleep(1_000);
}
