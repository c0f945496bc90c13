import { compareRange } from "../../topics/replica/history.ts";
import {
  compareFingerprints,
  type Fingerprint,
  type FingerprintComparison,
} from "../../topics/state/fingerprints.ts";
import type { LocalNode } from "../local-node.ts";
import { callReplicas } from "../peers/replica-calls.ts";
import { peerHistory } from "../replicas/peer-history.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { DifferencePlace, OtherReplica } from "./open-cases.ts";
import { type Agreement, type Difference, otherReplicasOf, type Verdicts } from "./verdicts.ts";

/** The fingerprints of so many partitions are in one response, and in memory together. */
const BATCH_MAX = 250;

interface Question {
  readonly replica: LocalReplica;
  readonly others: readonly OtherReplica[];
}

/** By replica ID. A replica that is not in service or has not responded has no fingerprints. */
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
    await this.#verdicts.prune();
    await this.compare(this.#node.replicas.list(), signal);
  }

  /** Compares those of the replicas that have changed since they last agreed with all others, or have an open case. */
  async compare(replicas: readonly LocalReplica[], signal?: AbortSignal): Promise<void> {
    const due = replicas.flatMap((replica) => this.#questionOf(replica) ?? []);
    const silentNodes = new Set<string>();
    for (let at = 0; at < due.length && !signal?.aborted; at += BATCH_MAX) {
      const batch = due.slice(at, at + BATCH_MAX);
      const answers = await this.#ask(batch, silentNodes, signal);
      await Promise.all(batch.map((question) => this.#judge(question, answers, signal)));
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
    return isDue || this.#verdicts.casesOf(replica).length > 0 ? { replica, others } : undefined;
  }

  /** @param silentNodes are not asked again in this round */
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

  async #judge(
    { replica, others }: Question,
    answers: Answers,
    signal: AbortSignal | undefined,
  ): Promise<void> {
    const own = this.share(replica.entry.id, replica.entry.replicaId);
    if (own === undefined || replica.checkpointer.isStopped) return;
    const agreements: Agreement[] = [];
    const differences: Difference[] = [];
    for (const other of others) {
      const theirs = answers.get(other.replicaId);
      const found = theirs && compareFingerprints(own, theirs);
      if (theirs === undefined || found === undefined) continue;
      const { isSame, index, agreedIndex, agreedOffset, differentEnd } = found;
      if (isSame) {
        const covers = (place: DifferencePlace) =>
          this.#covers(replica, other, found, place, signal);
        agreements.push({ other, index, covers });
        continue;
      }
      const agreesWith = ({ replicaId }: OtherReplica) => {
        const between = compareFingerprints(theirs, answers.get(replicaId) ?? []);
        return between?.isSame === true && between.index >= index;
      };
      const isInRecords = agreedOffset !== undefined && differentEnd !== undefined;
      const offsets = isInRecords ? { first: agreedOffset, end: differentEnd } : undefined;
      const what = `has other outcomes up to entry ${index}`;
      differences.push({ other, what, index, agreedIndex, agreedOffset, offsets, agreesWith });
    }
    const agreed = agreements.map(({ other, index }) => [other.replicaId, index] as const);
    this.#agreed.set(replica, new Map(agreed));
    await this.#verdicts.decide(replica, { subject: "outcomes", differences, agreements });
  }

  /**
   * See `Agreement.covers`. A restart loses the hash of earlier outcomes, and two wrong outcomes can leave the same last
   * record. So the fingerprints must begin before the difference, or else the records at its offsets must be the same.
   */
  async #covers(
    { entry, machine }: LocalReplica,
    other: OtherReplica,
    { firstIndex, agreedOffset = 0 }: FingerprintComparison,
    { agreedIndex, offsets }: DifferencePlace,
    signal = new AbortController().signal,
  ): Promise<boolean> {
    if (agreedIndex !== undefined && firstIndex <= agreedIndex) return true;
    if (offsets === undefined) return false;
    const { peers, errors } = this.#node;
    const { first } = offsets;
    const end = Math.min(offsets.end, agreedOffset);
    if (end <= first) return true;
    const hasSameRecords = async () => {
      const theirs = await peerHistory(peers, entry, other, signal);
      if (first < Math.max(machine.history.firstOffset, theirs.firstOffset)) return false;
      const { commonEnd, differentOffset } = await compareRange(
        machine.history,
        theirs,
        first,
        end,
      );
      if (differentOffset !== undefined)
        this.#node.listener.recordDiffers(entry.id, entry.replicaId, differentOffset);
      return differentOffset === undefined && commonEnd !== undefined;
    };
    return (await hasSameRecords().catch(errors.tolerate("attempt"))) === true;
  }
}
