import { TRANSACTIONS_TOPIC_NAME } from "../../topics/definitions/names.ts";
import type { PartitionMachine } from "../../topics/replica/partition-machine.ts";
import { mayHaveDeadlines } from "../../topics/state/deadlines.ts";
import { erasesKeys } from "../../topics/state/erasure-point.ts";
import type { LocalReplica, Reconciler } from "./reconciler.ts";

/** Whether a partition uses a feature. Only an applied entry, a snapshot or a first read by key may make a result true. */
const USES = {
  groups: ({ state }) => !state.groups.isEmpty,
  kafkaOffsets: ({ state }) => state.kafkaOffsets.count > 0,
  kafkaProducers: ({ state }) => !state.kafkaProducers.isEmpty,
  transactions: ({ state }, name) =>
    name === TRANSACTIONS_TOPIC_NAME ||
    state.transactions.openCount > 0 ||
    state.splitTransactions.unfinishedCount > 0 ||
    !state.decisions.isUnused,
  /** Compaction also erases deleted keys, aborted and foreign records, and the copies of delayed ones. */
  compaction: ({ state, effectiveSettings }) =>
    effectiveSettings.compaction !== 0 ||
    state.compaction.endOffset > 0 ||
    erasesKeys(state) ||
    state.keyErasure.endOffset > 0 ||
    state.leftovers.notedUs !== undefined ||
    state.transactions.abortedErasedEnd > 0 ||
    !state.transactions.isUnused ||
    state.lineage !== undefined ||
    state.orphanErasure.id > 0,
  keyIndex: ({ keys, idIndex }) => keys.isWanted || idIndex?.index.isWanted === true,
  deadlines: ({ state }) => mayHaveDeadlines(state),
  lineage: ({ state }) => state.lineage !== undefined,
  compression: ({ state }) => state.settings.compression === 1,
} satisfies Record<string, (machine: PartitionMachine, name: string) => boolean>;

/** Finds the open replicas that use a feature, so that its periodic tasks visit no others. */
export class ReplicaIndex {
  readonly #replicas: Pick<Reconciler, "get">;
  readonly #features = new Map(
    Object.entries(USES).map(([name, isUsedBy]) => [name, { isUsedBy, ids: new Set<number>() }]),
  );
  readonly #changed = new Set<number>();

  constructor(replicas: Pick<Reconciler, "get">) {
    this.#replicas = replicas;
  }

  /** Must be called when a replica has been opened or closed, or its state has changed. */
  changed(partitionId: number): void {
    this.#changed.add(partitionId);
  }

  using(feature: keyof typeof USES): LocalReplica[] {
    for (const id of this.#changed) this.#update(id);
    this.#changed.clear();
    const ids = this.#features.get(feature)?.ids ?? [];
    return [...ids].flatMap((id) => this.#replicas.get(id) ?? []);
  }

  #update(id: number): void {
    const replica = this.#replicas.get(id);
    for (const { isUsedBy, ids } of this.#features.values()) {
      if (replica && isUsedBy(replica.machine, replica.entry.name)) ids.add(id);
      else ids.delete(id);
    }
  }
}
