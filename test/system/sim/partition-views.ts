import { crc32 } from "../../../src/platform/crc32.ts";
import { CoreMessageType } from "../../../src/raft/core.ts";
import { messageEntries } from "../../../src/raft/core-messages.ts";
import type { RaftEnvelope } from "../../../src/raft/state-machine.ts";
import { ReplicaView } from "./replica-view.ts";
import type { Violations } from "./violation.ts";

interface Committed {
  /** Of the entry. */
  readonly term: number;
  /** It was committed in this term at the latest: leaders of later ones have it. */
  readonly byTerm: number;
}

/** What is known of one partition as a whole. */
interface PartitionFacts {
  readonly replicas: Set<ReplicaView>;
  /** Entries that some replica was told to be committed. */
  readonly committed: Map<number, Committed>;
  lastCommitted: number;
  readonly leaders: Map<number, number>;
  /** Checksum of the payload of each (index, term) that was sent. */
  readonly payloads: Map<string, number>;
}

/** All replicas of all partitions, and what must hold between them. */
export class PartitionViews {
  readonly #violations: Violations;
  readonly #mayForget: boolean;
  readonly #replicas = new Map<number, ReplicaView>();
  readonly #partitions = new Map<number, PartitionFacts>();
  /** Elections and entries that were applied, so that a summary can say how much was seen. */
  /** Called once, when a leader has proposed to change its partition's members. */
  onChanging: (() => void) | undefined;
  readonly counts = { elections: 0, applied: 0, messages: 0 };

  /** @param mayForget a power cut may take entries that a replica has acknowledged */
  constructor(
    violations: Violations,
    { mayForget = false }: { readonly mayForget?: boolean } = {},
  ) {
    this.#violations = violations;
    this.#mayForget = mayForget;
  }

  /** One replica; it keeps its id over all its lives. */
  replica(replicaId: number): ReplicaView {
    const known = this.#replicas.get(replicaId);
    if (known !== undefined) return known;
    const made = new ReplicaView(replicaId, this.#violations, this.#mayForget);
    this.#replicas.set(replicaId, made);
    return made;
  }

  /** A message leaves a node: it says which partition a replica belongs to. */
  sent({ partitionId, fromReplica, toReplica, message, payloads }: RaftEnvelope): void {
    this.counts.messages += 1;
    for (const replicaId of [fromReplica, toReplica])
      this.#join(this.replica(replicaId), partitionId);
    if (message[0] !== CoreMessageType.append || payloads === undefined) return;
    const { payloads: known } = this.#partition(partitionId);
    for (const [at, { index, term }] of messageEntries(message).entries()) {
      const checksum = crc32(payloads[at] ?? new Uint8Array(0));
      const key = `${index}/${term}`;
      const before = known.get(key);
      if (before !== undefined && before !== checksum) {
        this.#violations.report(`topic ${partitionId} has two payloads for entry ${key}`);
      }
      known.set(key, checksum);
    }
  }

  /** A leader has proposed to change its partition's members. */
  changing(): void {
    const { onChanging } = this;
    this.onChanging = undefined;
    onChanging?.();
  }

  /** A replica has become the leader of its term. */
  elected(view: ReplicaView): void {
    this.counts.elections += 1;
    if (view.partitionId === undefined) return;
    const partition = this.#partition(view.partitionId);
    const { term } = view.hardState;
    const before = partition.leaders.get(term);
    if (before !== undefined && before !== view.replicaId) {
      this.#violations.report(
        `topic ${view.partitionId} has two leaders in term ${term}: ${before} and ${view.replicaId}`,
      );
    }
    partition.leaders.set(term, view.replicaId);
    this.#checkComplete(view, partition);
  }

  /** A replica is told to apply entries. */
  applies(view: ReplicaView, first: number, last: number): void {
    this.counts.applied += last - first + 1;
    if (first !== view.appliedIndex + 1) {
      this.#violations.report(
        `${view.name} applies ${first} to ${last} after ${view.appliedIndex}`,
      );
    }
    view.appliedIndex = last;
    if (last > view.lastIndex) {
      this.#violations.report(`${view.name} applies ${last}, its log ends at ${view.lastIndex}`);
    }
    if (view.partitionId !== undefined)
      this.#commit(view, this.#partition(view.partitionId), first, last);
  }

  /** The membership of a topic, as its leader has it, is between an old and a new one. */
  isJoint(partitionId: number): boolean {
    const leaders = [...this.#partition(partitionId).replicas].filter(({ isLeader }) => isLeader);
    const [newest] = leaders.sort((left, right) => right.hardState.term - left.hardState.term);
    return newest?.isJoint === true;
  }

  /** Log matching: where two replicas have the same entry, all before it are the same. */
  checkMatching(): void {
    for (const [partitionId, { replicas }] of this.#partitions) {
      const all = [...replicas];
      for (const [at, left] of all.entries()) {
        for (const right of all.slice(at + 1)) this.#match(partitionId, left, right);
      }
    }
  }

  #match(partitionId: number, left: ReplicaView, right: ReplicaView): void {
    const first = Math.max(left.firstIndex, right.firstIndex);
    let hasMatched = false;
    for (let index = Math.min(left.lastIndex, right.lastIndex); index >= first; index -= 1) {
      const isSame = left.termAt(index) === right.termAt(index);
      if (hasMatched && !isSame) {
        this.#violations.report(
          `topic ${partitionId}: logs of ${left.replicaId} and ${right.replicaId} match after entry ${index}, which differs`,
        );
        return;
      }
      hasMatched ||= isSame;
    }
  }

  #commit(view: ReplicaView, partition: PartitionFacts, first: number, last: number): void {
    for (let index = first; index <= last; index += 1) {
      const term = view.termAt(index);
      if (term === undefined) continue;
      const before = partition.committed.get(index);
      if (before !== undefined && before.term !== term) {
        this.#violations.report(
          `${view.name} applies entry ${index} of term ${term}, another one that of term ${before.term}`,
        );
        return;
      }
      const byTerm = Math.min(before?.byTerm ?? view.hardState.term, view.hardState.term);
      if (before?.byTerm !== byTerm) partition.committed.set(index, { term, byTerm });
      partition.lastCommitted = Math.max(partition.lastCommitted, index);
    }
  }

  /** Leader completeness: who leads has everything that was committed before. */
  #checkComplete(view: ReplicaView, partition: PartitionFacts): void {
    const { term } = view.hardState;
    for (let index = partition.lastCommitted; index >= view.firstIndex; index -= 1) {
      const entry = partition.committed.get(index);
      if (entry === undefined || entry.byTerm >= term) continue;
      if (entry.term === view.termAt(index)) continue;
      this.#violations.report(
        `${view.name} leads term ${term} without entry ${index} of term ${entry.term}: it has ${view.termAt(index)}`,
      );
      return;
    }
  }

  #join(view: ReplicaView, partitionId: number): void {
    if (view.partitionId === partitionId) return;
    if (view.partitionId !== undefined) {
      this.#violations.report(`${view.name} speaks for topic ${partitionId}`);
      return;
    }
    view.partitionId = partitionId;
    const partition = this.#partition(partitionId);
    partition.replicas.add(view);
    this.#commit(view, partition, view.firstIndex, Math.min(view.appliedIndex, view.lastIndex));
    if (view.isLeader) this.elected(view);
  }

  #partition(partitionId: number): PartitionFacts {
    const known = this.#partitions.get(partitionId);
    if (known !== undefined) return known;
    const made: PartitionFacts = {
      replicas: new Set(),
      committed: new Map(),
      lastCommitted: 0,
      leaders: new Map(),
      payloads: new Map(),
    };
    this.#partitions.set(partitionId, made);
    return made;
  }
}
