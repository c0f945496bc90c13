import { Checkpointer } from "../../../../src/cluster/replicas/checkpointer.ts";
import { type LocalReplica, Reconciler } from "../../../../src/cluster/replicas/reconciler.ts";
import { crc32 } from "../../../../src/platform/crc32.ts";
import { Log } from "../../../../src/storage/log.ts";
import { PartitionMachine } from "../../../../src/topics/replica/partition-machine.ts";
import { decodeEntry } from "../../../../src/topics/state/commands.ts";
import type { CommandOutcome } from "../../../../src/topics/state/partition-state.ts";
import type { Cluster } from "./cluster.ts";
import { kindOf } from "./commands.ts";
import { History } from "./history.ts";
import { printOutcomes } from "./outcomes.ts";
import type { ReleasedReplica } from "./released-replica.ts";
import { originOf } from "./splits.ts";

/** What an entry was, and what came of it on one replica. */
interface Applied {
  readonly replicaId: number;
  readonly startOffset: number;
  readonly entry: string;
  readonly outcomes: string;
  readonly state: number;
  readonly frames: number;
}

const PARTS = ["entry", "outcomes", "state", "frames"] as const;

interface AppliedEntry {
  readonly payload: Uint8Array;
  readonly index: number;
  readonly term: number;
  readonly frames: number;
}

interface Watched {
  readonly history: History;
  /** By Raft index, from the replica that was first to apply it. */
  readonly applied: Map<number, Applied>;
}

/** Compares every replica that is not suspect, after each entry that it applies, with the first replica that has applied that entry. */
export class Witness {
  /** Of all entries and outcomes. Two runs of one seed have the same. */
  digest = 0;
  /** Called after each comparison. */
  onApplied = (_replica: LocalReplica): void => {};
  readonly #cluster: Cluster;
  readonly #released: ReleasedReplica | undefined;
  readonly #topics = new Map<number, Watched>();
  /** By the parent's ID and the new number of partitions. */
  readonly #atSplits = new Map<string, History>();
  readonly #reconcilers: Reconciler[] = [];
  readonly #replicas = new WeakMap<PartitionMachine, LocalReplica>();

  constructor(cluster: Cluster, released?: ReleasedReplica) {
    this.#cluster = cluster;
    this.#released = released;
  }

  /**
   * Watches all replicas of this process while `work` runs. It wraps methods of their classes, because a node applies its
   * journal before `Node.open` returns it.
   */
  async during(work: () => Promise<void>): Promise<void> {
    const witness = this;
    const { apply } = PartitionMachine.prototype;
    const { recover } = Reconciler.prototype;
    const { append } = Log.prototype;
    const { prepare } = Checkpointer.prototype;
    const { wrong } = this.#cluster;
    /** The checksum of the frames that the present entry has written. */
    let frames = 0;
    Log.prototype.append = function (batch) {
      const before = frames;
      const offset = append.call(this, batch);
      frames = [batch.bytes, batch.body ?? []]
        .flat()
        .reduce((sum, part) => crc32(part, sum), before);
      return offset;
    };
    Reconciler.prototype.recover = function (...given) {
      witness.#reconcilers.push(this);
      return recover.apply(this, given);
    };
    PartitionMachine.prototype.apply = function (...given) {
      frames = 0;
      // A replica that has been set aside applies the rest of its journal.
      if (wrong.hasHappened && witness.#find(this) === undefined) return apply.apply(this, given);
      const replica = witness.#replicaOf(this);
      const [payload, index, term = 0] = given;
      const applyOwn = () => wrong.apply(replica, index, () => apply.apply(this, given));
      const outcomes =
        witness.#released?.applyBeside(replica, { payload, index, term }, applyOwn) ?? applyOwn();
      if (wrong.isSuspect(replica)) return outcomes;
      witness.#compare(this, { payload, index, term, frames }, outcomes);
      witness.onApplied(replica);
      return outcomes;
    };
    Checkpointer.prototype.prepare = async function (offered, signal) {
      await prepare.call(this, offered, signal);
      wrong.received(this.replicaId, offered);
    };
    try {
      await (this.#released?.during(work) ?? work());
    } finally {
      PartitionMachine.prototype.apply = apply;
      Reconciler.prototype.recover = recover;
      Log.prototype.append = append;
      Checkpointer.prototype.prepare = prepare;
    }
  }

  historyOf({ entry }: LocalReplica): History {
    return this.#watched(entry).history;
  }

  #watched(entry: LocalReplica["entry"]): Watched {
    const known = this.#topics.get(entry.id);
    if (known !== undefined) return known;
    const origin = originOf(entry);
    const inherited = origin && this.#atSplits.get(`${origin.parentId} ${origin.count}`);
    const watched = {
      history: inherited?.fork(origin?.partition) ?? new History(),
      applied: new Map(),
    };
    // A child without a seed may exist before any replica has applied the split.
    if (origin === undefined || inherited !== undefined) this.#topics.set(entry.id, watched);
    return watched;
  }

  #find(machine: PartitionMachine): LocalReplica | undefined {
    return (
      this.#replicas.get(machine) ??
      this.#reconcilers.flatMap((one) => one.list()).find((one) => one.machine === machine)
    );
  }

  #replicaOf(machine: PartitionMachine): LocalReplica {
    const found = this.#find(machine);
    if (found === undefined) throw new Error("A replica that no node lists has applied an entry");
    this.#replicas.set(machine, found);
    return found;
  }

  #compare(
    machine: PartitionMachine,
    { payload, index, term, frames }: AppliedEntry,
    outcomes: readonly CommandOutcome[],
  ): void {
    const cluster = this.#cluster;
    const { id, name, replicaId } = this.#replicaOf(machine).entry;
    const { history, applied } = this.#watched(this.#replicaOf(machine).entry);
    const own: Applied = {
      replicaId,
      startOffset: machine.state.startOffset,
      entry: `term ${term}, checksum ${crc32(payload)}`,
      outcomes: printOutcomes(outcomes),
      state: crc32(machine.state.encode()),
      frames,
    };
    const first = applied.get(index);
    if (first === undefined) {
      applied.set(index, own);
      cluster.entryCount += 1;
      const entry = decodeEntry(payload);
      history.add(entry, outcomes, machine.state);
      if (outcomes.some((outcome) => outcome.kind === "split" && !outcome.isRepeated))
        this.#atSplits.set(`${id} ${machine.state.settings.partitions}`, history.fork());
      const kinds = entry.commands.map(kindOf);
      for (const kind of kinds) cluster.count(`command: ${kind}`);
      for (const outcome of outcomes)
        if (outcome.kind === "refused") cluster.count(`refusal: ${outcome.reason}`);
      this.digest = crc32(Buffer.from(`${this.digest} ${own.entry} ${own.outcomes} ${own.state}`));
      cluster.trace(() => `replica ${replicaId} applies ${name}@${index} ${kinds} ${own.outcomes}`);
      return;
    }
    // On a full disk, a checkpoint takes over a later trim. Until that is applied again, the first offset is ahead.
    const isAhead = own.startOffset > first.startOffset && cluster.servers.some(isFaulty);
    for (const part of PARTS) {
      if (own[part] === first[part] || (isAhead && (part === "outcomes" || part === "state")))
        continue;
      const kinds = decodeEntry(payload).commands.map(kindOf);
      cluster.violations.report(
        `The replicas of ${name} differ in the ${part} at index ${index} (${kinds}): ` +
          `${first.replicaId} has ${first[part]}, but ${replicaId} has ${own[part]}`,
      );
      return;
    }
  }
}

function isFaulty({ isDiskFaulty }: { readonly isDiskFaulty: boolean }): boolean {
  return isDiskFaulty;
}
