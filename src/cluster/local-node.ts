import type { NodeContext } from "./context.ts";
import type { KafkaLagSamples } from "./kafka/lag-samples.ts";
import type { JournalPurge } from "./maintenance/journal-purge.ts";
import type { StateMemory } from "./memory/state-memory.ts";
import type { CatalogueClient } from "./replicas/catalogue-replica.ts";
import type { Reconciler } from "./replicas/reconciler.ts";
import type { ReplicaIndex } from "./replicas/replica-index.ts";

/** A running node: its context, and the replicas that it has opened. */
export interface LocalNode extends NodeContext {
  readonly catalogue: CatalogueClient;
  readonly replicas: Reconciler;
  readonly replicaIndex: ReplicaIndex;
  readonly stateMemory: StateMemory;
  readonly kafkaLag: KafkaLagSamples;
  readonly purge: JournalPurge;
}
