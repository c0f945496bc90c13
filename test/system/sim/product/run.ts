import { type Logger, SILENT_LOGGER } from "../../../../src/base/environment.ts";
import { DAY_MS } from "../../../../src/base/units.ts";
import { seededCore } from "../../../../src/testing/open-server.ts";
import { makeRandom, SeededRandom } from "../../../../src/testing/random.ts";
import { settle } from "../../../../src/testing/sim-clock.ts";
import { isRunning } from "../../../../src/testing/sim-machine.ts";
import { Draw } from "../draw.ts";
import { Trace } from "../trace.ts";
import { Violations } from "../violation.ts";
import { ActorContext, type Feature } from "./actor-context.ts";
import { VERIFY_INTERVAL_MS } from "./actors/archive-attacks.ts";
import { drawnSettings, MAINTENANCE_INTERVAL_MS } from "./actors/settings.ts";
import { Cluster } from "./cluster.ts";
import {
  archiveFeatures,
  FEATURES,
  GROWTH_FEATURES,
  KAFKA_FEATURES,
  KEY_FEATURES,
  QUEUE_FEATURES,
  TRANSACTION_FEATURES,
  TTL_FEATURES,
} from "./features.ts";
import { type MinorityOptions, minorityFeatures } from "./minority/features.ts";
import { type Overload, overload } from "./overload/feature.ts";
import { replace, simulateProcess } from "./process.ts";
import { splitFeaturesOf } from "./splits/features.ts";
import { observeSteps } from "./transactions/steps.ts";

/** The simulated time for which the actors work under faults. */
const WORK_MS = 60_000;
/** A run that takes longer hangs. */
const RUN_MS_MAX = 1_800_000;

/** Modules that the product loads on first use. That takes real time, during which the simulated clock would advance. */
const LAZY_MODULES = [
  ...[
    ...["extras", "bulk", "layouts"].map((name) => `append/${name}`),
    "create-queue",
    "create-topic",
    "read/follow",
    "read/partitioned-read",
    "read/list-keys",
    "read/read-page",
    "groups/group",
    "jobs/control",
    "keys/keys",
    "keys/partition-sender",
    "values/schema",
    "transactions/run",
  ].map((name) => `npm/gen/sdk/${name}.js`),
  "src/archive/stores/directory-store.ts",
  "src/kafka/kafka-server.ts",
];

export interface ProductOptions {
  /** Runs only {@link KAFKA_FEATURES}, on three servers. */
  readonly isKafkaOnly?: boolean;
  /** Runs only {@link GROWTH_FEATURES}. */
  readonly isGrowthOnly?: boolean;
  /** Runs only {@link splitFeaturesOf}. */
  readonly isSplitOnly?: boolean;
  /** Runs only {@link KEY_FEATURES}. */
  readonly isKeysOnly?: boolean;
  /** Runs only {@link TTL_FEATURES}. */
  readonly isTtlOnly?: boolean;
  /** Runs only {@link QUEUE_FEATURES}. */
  readonly isQueuesOnly?: boolean;
  /** Runs only {@link TRANSACTION_FEATURES}. */
  readonly isTransactionsOnly?: boolean;
  /** Runs only {@link drawnSettings}, on three servers. Even seeds also draw prefixes and erasure. */
  readonly isSettingsOnly?: boolean;
  /** Runs only this feature, which ends the run itself. */
  readonly script?: Feature;
  /** Runs only {@link archiveFeatures}, with these attacks. */
  readonly attacks?: readonly string[] | undefined;
  /** Runs only {@link minorityFeatures}, on three or five servers. */
  readonly minority?: MinorityOptions | undefined;
  /** Runs only an {@link overload}, on three servers. The seed draws what this leaves out. */
  readonly overload?: Partial<Overload> | undefined;
  /** Each server draws the sizes of its caches and its journal at each start. */
  readonly hasDrawnSizes?: boolean;
  /** Replaces {@link WORK_MS}. */
  readonly workMs?: number;
  /** A file that gets every command, fault and violation. */
  readonly tracePath?: string;
  readonly logger?: (machine: string) => Logger;
}

export interface ProductResult {
  readonly violations: readonly string[];
  /** How often each operation has succeeded and was checked. */
  readonly counts: ReadonlyMap<string, number>;
  /** A checksum of the trace and of all histories. Two runs of one seed have the same. */
  readonly digest: string;
}

export function serverCountOf(
  seed: number,
  { isKafkaOnly, isSettingsOnly, minority, overload }: ProductOptions = {},
): number {
  if (minority !== undefined) return seed % 2 === 0 ? 3 : 5;
  return isKafkaOnly || isSettingsOnly || overload !== undefined || seed % 2 === 0 ? 3 : 1;
}

/** Runs all features of the product together, under the faults that the seed determines. */
export async function runProduct(
  seed: number,
  options: ProductOptions = {},
): Promise<ProductResult> {
  await Promise.all(LAZY_MODULES.map((name) => import(`../../../../${name}`)));
  const lines = new Trace(options.tracePath);
  const violations = new Violations(() => clock.monotonicMs());
  let isOver = false;
  const trace = (line: string) => {
    if (!isOver) lines.add(`${clock.monotonicMs().toFixed(3)} ${line}`);
  };
  const report = (text: string) => {
    if (isOver) return;
    trace(`VIOLATION ${text}`);
    violations.report(text);
  };
  const random = makeRandom(seed);
  const cluster: Cluster = new Cluster({
    serverCount: serverCountOf(seed, options),
    random,
    core: await seededCore(seed),
    report,
    isOutdated: options.isKafkaOnly === true && seed % 2 === 1,
    hasZones: options.isKafkaOnly === true,
    isForBulk: options.overload !== undefined,
    hasSmallCache: seed % 4 >= 2,
    sizes: options.hasDrawnSizes ? new Draw(seed).fork() : undefined,
    verifyIntervalMs: options.attacks === undefined ? DAY_MS : VERIFY_INTERVAL_MS,
    ...(options.isSettingsOnly && { retentionIntervalMs: MAINTENANCE_INTERVAL_MS }),
    trace: (line) => lines.add(line),
    logger: options.logger ?? (() => SILENT_LOGGER),
  });
  const { clock } = cluster;
  const world = new ActorContext(cluster, random, { report, trace });
  if (options.isKafkaOnly) world.kafkaSlowness = 1;
  if (options.isTransactionsOnly) world.kafkaSlowness = 2;
  const undo = simulateProcess(clock, new SeededRandom(seed), cluster.archives);
  const endObserving = observeSteps(cluster);
  // These workers store the stacks of their failures, whose paths would make the run depend on its checkout.
  const storesStacks = options.isQueuesOnly || options.isSplitOnly;
  const restoreStacks = replace(Error, storesStacks ? { stackTraceLimit: 0 } : {});
  try {
    let isDone = false;
    world.spawn(
      play(world, seed, options).then(() => {
        isDone = true;
      }),
    );
    // After a violation the histories no longer say what is right, so the run ends at the first one.
    while (!isDone && violations.found.length === 0) {
      await settle();
      if (world.realWork !== undefined) {
        await world.realWork;
        world.realWork = undefined;
        // What follows the work must run before the clock advances, as it does when the work has ended sooner.
        await settle();
      }
      if (world.witness.look()) await settle();
      clock.next();
      if (clock.monotonicMs() > RUN_MS_MAX) report("The run does not end");
    }
  } finally {
    for (const machine of cluster.machines) machine.kill();
    await settle();
    // The calls that fail from here on are no part of the run.
    isOver = true;
    world.isOver = true;
    cluster.closeClients();
    await settle();
    endObserving();
    restoreStacks();
    undo();
  }
  for (const { entries } of world.witness.topics) lines.add(JSON.stringify(entries.all));
  return { violations: [...violations.found], counts: world.counts, digest: lines.digest() };
}

function featuresOf(
  world: ActorContext,
  seed: number,
  options: ProductOptions,
): readonly Feature[] {
  if (options.minority !== undefined) return minorityFeatures(world, options.minority);
  if (options.overload !== undefined) return [overload(options.overload)];
  if (options.script !== undefined) return [options.script];
  if (options.attacks !== undefined) return archiveFeatures(options.attacks);
  if (options.isSettingsOnly) return [drawnSettings({ hasKeyFeatures: seed % 2 === 0 })];
  if (options.isSplitOnly) return splitFeaturesOf(seed);
  if (options.isKeysOnly) return KEY_FEATURES;
  if (options.isTtlOnly) return TTL_FEATURES;
  if (options.isQueuesOnly) return QUEUE_FEATURES;
  if (options.isKafkaOnly) return KAFKA_FEATURES;
  if (options.isTransactionsOnly) return TRANSACTION_FEATURES;
  return options.isGrowthOnly ? GROWTH_FEATURES : FEATURES;
}

async function play(world: ActorContext, seed: number, options: ProductOptions): Promise<void> {
  const { machines } = world.cluster;
  for (const machine of machines) machine.start();
  while (!machines.every(isRunning)) await world.sleep(20);
  const { actors } = world;
  actors.push(...featuresOf(world, seed, options).map((feature) => feature.create(world)));
  for (const actor of actors) await actor.prepare?.();
  // Scripts, attacks on the archive, faulty minorities and overloads end the run themselves.
  if ((options.attacks ?? options.script ?? options.minority ?? options.overload) === undefined)
    world.cluster.clock.schedule(options.workMs ?? WORK_MS, () => {
      world.isEnding = true;
    });
  await Promise.all(actors.map((actor) => actor.run()));
  for (const actor of actors) await actor.finish?.();
  for (const topic of world.witness.usable) await world.inspect(topic);
}
