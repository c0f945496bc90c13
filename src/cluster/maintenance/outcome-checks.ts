import { compareFingerprints, type Fingerprint } from "../../topics/fingerprints.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { callReplicas } from "./replica-calls.ts";
import { type Difference, type OtherReplica, otherReplicasOf, type Verdicts } from "./verdicts.ts";

/** The fingerprints of so many partitions are in one response, and in memory together. */
const BATCH_MAX = 250;

interface Question {
  readonly replica: LocalReplica;
  readonly others: readonly OtherReplica[];
}

/** By replica ID. A replica that is not in service has no fingerprints, and one that has not responded has no entry. */
type Answers = Map<number, readonly Fingerprint[] | undefined>;

/**
 * Compares the outcomes of each replica here with those of the other replicas (ADR 66). Only partitions that have applied
 * an entry since their last comparison cost anything.
 */
export class OutcomeChecks {
  readonly #verdicts: Verdicts;
  readonly #node: LocalNode;
  /** By the ID of the other replica: the last entry at which it agreed with the one here. */
  readonly #agreed = new WeakMap<LocalReplica, Map<number, number>>();

  constructor(node: LocalNode, verdicts: Verdicts) {
    this.#node = node;
    this.#verdicts = verdicts;
  }

  /** See `REPLICA_CALLS.fingerprints`. */
  share(partitionId: number, replicaId: number): Fingerprint[] | undefined {
    const replica = this.#node.replicas.get(partitionId);
    if (replica?.entry.replicaId !== replicaId || replica.checkpointer.isStopped) return undefined;
    return replica.machine.fingerprints.share(replica.raft.appliedIndex);
  }

  async run(signal: AbortSignal): Promise<void> {
    this.#verdicts.prune();
    await this.compare(this.#node.replicas.list(), signal);
  }

  /** Compares those of the replicas that have changed since they last agreed with all others. */
  async compare(replicas: readonly LocalReplica[], signal?: AbortSignal): Promise<void> {
    const due = replicas.flatMap((replica) => this.#questionOf(replica) ?? []);
    const silentNodes = new Set<string>();
    for (let at = 0; at < due.length && !signal?.aborted; at += BATCH_MAX) {
      const batch = due.slice(at, at + BATCH_MAX);
      const answers = await this.#ask(batch, silentNodes, signal);
      await Promise.all(batch.map((question) => this.#judge(question, answers)));
    }
  }

  #questionOf(replica: LocalReplica): Question | undefined {
    const { appliedIndex, isSole } = replica.raft;
    if (isSole) return undefined;
    const others = otherReplicasOf(this.#node, replica).filter(
      ({ nodeId }) => this.#node.directory.isUp(nodeId) !== false,
    );
    const agreed = this.#agreed.get(replica);
    const isDue = others.some(({ replicaId }) => agreed?.get(replicaId) !== appliedIndex);
    return isDue ? { replica, others } : undefined;
  }

  /** @param silentNodes are not asked again in this round. Servers before version 0.19.0 are among them */
  async #ask(
    batch: readonly Question[],
    silentNodes: Set<string>,
    signal: AbortSignal | undefined,
  ): Promise<Answers> {
    const { peers, errors } = this.#node;
    const wanted = batch.flatMap(({ replica, others }) =>
      others.map((other) => ({ ...other, partitionId: replica.entry.id })),
    );
    const answers: Answers = new Map();
    const calls = [...Map.groupBy(wanted, ({ nodeId }) => nodeId)].map(async ([nodeId, asked]) => {
      if (silentNodes.has(nodeId)) return;
      const response = await callReplicas(peers, { nodeId, signal }, "fingerprints", asked).catch(
        errors.tolerate("attempt"),
      );
      if (response?.length !== asked.length) silentNodes.add(nodeId);
      else for (const [at, { replicaId }] of asked.entries()) answers.set(replicaId, response[at]);
    });
    await Promise.all(calls);
    return answers;
  }

  async #judge({ replica, others }: Question, answers: Answers): Promise<void> {
    const own = this.share(replica.entry.id, replica.entry.replicaId);
    if (own === undefined || replica.checkpointer.isStopped) return;
    const agreed = new Map<number, number>();
    const differences: Difference[] = [];
    const absentIds: number[] = [];
    let differentIndex = 0;
    for (const other of others) {
      const theirs = answers.get(other.replicaId);
      if (theirs === undefined && answers.has(other.replicaId)) absentIds.push(other.replicaId);
      const found = theirs && compareFingerprints(own, theirs);
      if (theirs === undefined || found === undefined) continue;
      const { isSame, index, agreedOffset } = found;
      if (isSame) {
        agreed.set(other.replicaId, index);
        continue;
      }
      const agreesWith = ({ replicaId }: OtherReplica) => {
        const between = compareFingerprints(theirs, answers.get(replicaId) ?? []);
        return between?.isSame === true && between.index >= index;
      };
      differentIndex = Math.max(differentIndex, index);
      const what = `has other outcomes up to entry ${index}`;
      differences.push({ other, what, agreedOffset, agreesWith });
    }
    this.#agreed.set(replica, agreed);
    const sameIds = [...agreed].flatMap(([id, index]) => (index >= differentIndex ? id : []));
    await this.#verdicts.decide(replica, { subject: "outcomes", differences, sameIds, absentIds });
  }
}
