/*
 * The simulation of replicas: one partition on three to five whole nodes, with every kind of command (ADR 38).
 *
 * | phase | what happens |
 * | --- | --- |
 * | 1 | The cluster forms, and creates the topic. Each server draws its sizes at each start (`../sizes.ts`). |
 * | 2 | `workload.ts` sends commands and reads, while `faults.ts` injects faults. Some runs restore the topic (`restore.ts`). |
 * | 3 | The faults end. All replicas must catch up while the workload continues (`ending.ts`). |
 * | 4 | The workload ends. All replicas must have the same state and files, in some runs also after a power cut. |
 *
 * `witness.ts` compares the replicas after every entry, and `reads.ts` compares every read with `history.ts`. In some runs,
 * one replica applies an entry wrongly (`wrong-outcome.ts`), and `operator.ts` ends a difference that no majority decides.
 * A run can also compare each entry with the state machine of a release (`released-replica.ts`), or have a `focus.ts`.
 */
import { seededCore } from "../../../../src/testing/open-server.ts";
import { Draw } from "../draw.ts";
import { Cluster } from "./cluster.ts";
import { Ending } from "./ending.ts";
import { Faults } from "./faults.ts";
import { FOCUSES, type FocusName } from "./focus.ts";
import { resolveDifferences } from "./operator.ts";
import { Reads } from "./reads.ts";
import { type ReleasedCode, ReleasedReplica } from "./released-replica.ts";
import { restoreTopic } from "./restore.ts";
import { drawTopicSettings } from "./settings.ts";
import { Witness } from "./witness.ts";
import { Workload } from "./workload.ts";

const FORMING_MS_MAX = 60_000;
/** Every wait of a run has a shorter limit, so a run that takes this long has a call that never returns. */
const RUN_MS_MAX = 600_000;
const STEP_MS = 50;

export interface ReplicasResult {
  /** A run ends soon after its first violation. */
  readonly violations: readonly string[];
  readonly counts: ReadonlyMap<string, number>;
  readonly digest: string;
}

interface Options {
  /** Gets a line for each entry, fault and message of a server. */
  readonly print?: ((line: string) => void) | undefined;
  /** The cluster stays at this release's feature level, and its state machine applies every entry too. */
  readonly release?: ReleasedCode | undefined;
  readonly focus?: FocusName | undefined;
}

export async function runReplicas(
  seed: number,
  { print, release, focus }: Options = {},
): Promise<ReplicasResult> {
  const draw = new Draw(seed);
  const cluster = new Cluster(draw.fork(), await seededCore(seed), {
    mayErr: release === undefined && focus === undefined,
    focus: focus && FOCUSES[focus],
    print,
  });
  const released = release && new ReleasedReplica(release, cluster);
  const witness = new Witness(cluster, released);
  const { clock, violations, counts } = cluster;
  await witness.during(async () => {
    let isDone = false;
    void runPhases(cluster, witness, draw, release === undefined)
      .catch((error) => violations.report(error instanceof Error ? `${error.stack}` : `${error}`))
      .then(() => {
        isDone = true;
      });
    while (!isDone && violations.found.length === 0) {
      await clock.advance(STEP_MS);
      violations.expect(clock.monotonicMs() < RUN_MS_MAX, () => "The run hangs");
    }
    for (const server of cluster.servers) server.kill();
    await clock.advance(0);
  });
  counts.set("simulated seconds", Math.round(clock.monotonicMs() / 1_000));
  return { violations: violations.found, counts, digest: witness.digest.toString(16) };
}

/** @param isCurrent the cluster gets the newest feature level */
async function runPhases(
  cluster: Cluster,
  witness: Witness,
  draw: Draw,
  isCurrent: boolean,
): Promise<void> {
  // The few runs with a release must reach all commands of a restore.
  const restoredPart = isCurrent ? 0.25 : 0.75;
  const reads = new Reads(cluster, witness, draw.fork());
  const workload = new Workload(cluster, reads, draw.fork());
  const faults = new Faults(cluster, workload, draw.fork());
  const ending = new Ending(cluster, witness, reads);
  witness.onApplied = (replica) => {
    reads.checkWindow(replica);
    faults.evictKeys(replica.machine);
  };
  await form(cluster, draw.fork());
  const working = workload.run();
  const restore = async (own: Draw) => {
    await cluster.wait(own.integer(500, 3_000));
    await restoreTopic(cluster, own);
  };
  const mayRestore = !cluster.wrong.isPlanned && cluster.focus === undefined;
  const restoring = mayRestore && draw.chance(restoredPart) && restore(draw.fork());
  await Promise.all([faults.run().then(() => keepRunning(cluster, restoring)), restoring]);
  if (cluster.wrong.hasHappened) void resolveDifferences(cluster);
  // The operator is patient, and a full load meanwhile would only cost time.
  if (cluster.wrong.isReported) workload.slowDown();
  cluster.onCopyOutrun = () => workload.ease();
  await ending.checkCatchingUp();
  workload.stop();
  await working;
  await ending.checkConvergence();
  if (draw.chance(0.7)) return;
  for (const server of cluster.servers) server.crash();
  await ending.checkConvergence();
}

/** Restarts servers until `work` ends, because disk errors of the last round may have ended a majority. */
async function keepRunning(cluster: Cluster, work: Promise<void> | false): Promise<void> {
  if (work === false) return;
  let isDone = false;
  const end = () => {
    isDone = true;
  };
  work.then(end, end);
  await cluster.until(RUN_MS_MAX, () => {
    for (const server of cluster.servers) if (!cluster.stopped.has(server)) server.start();
    return isDone;
  });
}

async function form(cluster: Cluster, draw: Draw): Promise<void> {
  const { servers, topic } = cluster;
  const settings = {
    ...drawTopicSettings(draw),
    ...cluster.focus?.settings,
    replicationFactor: draw.integer(3, servers.length),
  };
  for (const server of servers) server.start();
  const isFormed = await cluster.until(FORMING_MS_MAX, async () => {
    const found = cluster.controller();
    if (found === undefined || servers.some(({ server }) => server === undefined)) return false;
    if (found.node.work.catalogue.state.get(topic) === undefined)
      await cluster.attempt(found.server, () => found.node.topics.create(topic, settings));
    const hasVoters = found.node.work.catalogue.replica.raft.conf.voters.length >= 3;
    return hasVoters && (cluster.leader()?.raft.conf.voters.length ?? 0) >= 3;
  });
  if (!isFormed) throw new Error("The cluster does not form");
}
