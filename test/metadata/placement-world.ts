import assert from "node:assert/strict";
import { FEATURE_LEVEL } from "../../src/base/features.ts";
import type { ProposedCatalogueCommand } from "../../src/metadata/catalogue-commands.ts";
import { CatalogueState } from "../../src/metadata/catalogue-state.ts";
import { ClusterLayout } from "../../src/metadata/layout.ts";
import {
  type PlaceProposal,
  planChange,
  planPartitions,
  planTopic,
} from "../../src/metadata/placement.ts";
import { PreferredLeaders } from "../../src/metadata/preferred-leaders.ts";
import fc from "../support/fast-check.ts";
import { serverOf } from "./catalogue-arbitrary.ts";

/** What happens to a cluster while nobody plans, or somebody does. */
export type Event =
  | { readonly kind: "join"; readonly zone: string }
  | { readonly kind: "state"; readonly at: number; readonly isDraining: boolean }
  | { readonly kind: "up"; readonly at: number; readonly isUp: boolean }
  | { readonly kind: "topic"; readonly factor: number }
  | { readonly kind: "target"; readonly at: number; readonly factor: number }
  | { readonly kind: "settle" };

export const zones = fc.constantFrom("", "", "a", "b", "c");
const at = fc.nat({ max: 20 });
const factor = fc.integer({ min: 1, max: 7 });

export const events = fc.array(
  fc.oneof(
    fc.record({ kind: fc.constant("join" as const), zone: zones }),
    fc.record({ kind: fc.constant("state" as const), at, isDraining: fc.boolean() }),
    fc.record({ kind: fc.constant("up" as const), at, isUp: fc.boolean() }),
    fc.record({ kind: fc.constant("topic" as const), factor }),
    fc.record({ kind: fc.constant("target" as const), at, factor }),
    fc.constant({ kind: "settle" as const }),
  ),
  { maxLength: 40, size: "max" },
);

/** A cluster in its catalogue alone: what is planned is applied, and its partitions follow at once. */
export class PlacementWorld {
  readonly state = new CatalogueState();
  readonly preferred = new PreferredLeaders(this.state);
  readonly down = new Set<string>();
  /** Those of `down` that have been down for long. */
  readonly dead = new Set<string>();
  readonly leaders = new Map<number, string>();
  #serverCount = 0;

  constructor() {
    const server = serverOf(this.#nextId());
    this.apply({ kind: "found", clusterId: "c1", server });
  }

  apply(command: ProposedCatalogueCommand) {
    return this.state.apply({ ...command, clockUs: 0 });
  }

  layout(): ClusterLayout {
    const isUp = (nodeId: string) => !this.down.has(nodeId);
    const leaderOf = (partitionId: number) => this.leaders.get(partitionId);
    return new ClusterLayout(this.state, 3, { isUp, leaderOf, dead: this.dead }, this.preferred);
  }

  /** What must change now, of each partition by itself. */
  changes(): PlaceProposal[] {
    const layout = this.layout();
    return layout.partitions().flatMap((partition) => planChange(layout, partition) ?? []);
  }

  /** @param host default: one of its own, which is named like the server */
  join(zone = "", host?: string): void {
    const nodeId = this.#nextId();
    const address = `${host ?? nodeId}:${8400 + this.#serverCount}`;
    this.apply({ kind: "addServer", server: serverOf(nodeId, { zone, address }) });
  }

  /** A member announces the current version. All begin with the first one. */
  upgrade(nodeId: string): void {
    this.apply({
      kind: "addServer",
      server: serverOf(nodeId, { address: "", featureLevel: FEATURE_LEVEL }),
    });
  }

  #nextId(): string {
    this.#serverCount += 1;
    return `n${`${this.#serverCount}`.padStart(2, "0")}`;
  }

  create(replicationFactor: number): void {
    const places = planTopic(this.layout(), replicationFactor);
    const name = `t${this.state.nextTopicId}`;
    const settings = { replicationFactor };
    const create = { kind: "create", name, topicCountMax: 1_000, settings, places } as const;
    const outcome = this.apply(create);
    assert.equal(outcome.kind, "created");
  }

  createPartitioned(name: string, count: number, replicationFactor = 3): void {
    const partitions = planPartitions(this.layout(), name, replicationFactor, count);
    const settings = { replicationFactor, partitions: count };
    const topic = { name, topicCountMax: 100_000, settings, partitions };
    assert.equal(
      this.apply({ kind: "createPartitioned", restoreSource: "", ...topic }).kind,
      "createdPartitioned",
    );
  }

  happen(event: Event): void {
    const members = this.state.members();
    const entries = this.state.entries();
    switch (event.kind) {
      case "join":
        this.join(event.zone);
        break;
      case "topic":
        this.create(event.factor);
        break;
      case "settle":
        this.settle();
        break;
      case "state": {
        const { nodeId } = members[event.at % members.length] ?? assert.fail();
        const state = event.isDraining ? "draining" : "active";
        this.apply({ kind: "updateServer", nodeId, state });
        break;
      }
      case "up": {
        const { nodeId } = members[event.at % members.length] ?? assert.fail();
        if (event.isUp) this.down.delete(nodeId);
        else this.down.add(nodeId);
        break;
      }
      case "target": {
        const topic = entries[event.at % Math.max(1, entries.length)];
        if (topic === undefined) break;
        this.apply({ kind: "target", topicId: topic.id, replicationFactor: event.factor });
        break;
      }
    }
  }

  /** Carries out what is planned for one partition after the other; then nothing must be left to do. */
  settle(): void {
    for (const partition of this.layout().partitions()) {
      const change = planChange(this.layout(), partition);
      if (change !== undefined) this.carryOut([change]);
    }
    assert.deepEqual(this.changes(), [], "the plan is not at its end");
  }

  /** Applies proposals, and lets go what is to leave. */
  carryOut(proposals: readonly PlaceProposal[]): void {
    for (const proposal of proposals) {
      assert.equal(this.apply({ kind: "place", ...proposal }).kind, "placed");
      const { partitionId } = proposal;
      const { leaving = [], placementVersion = 0 } = this.state.partition(partitionId) ?? {};
      for (const { replicaId } of leaving) {
        this.apply({ kind: "left", partitionId, placementVersion, replicaId });
      }
    }
  }

  zoneOf(nodeId: string): string {
    const zone = this.state.member(nodeId)?.zone ?? "";
    return zone === "" ? nodeId : zone;
  }

  /** Replicas of topics on each active node. */
  loads(): number[] {
    const active = this.state.members().filter(({ state }) => state === "active");
    return active.map(({ nodeId }) => {
      const held = this.state.entries().flatMap(({ replicas }) => replicas);
      return held.filter((place) => place.nodeId === nodeId).length;
    });
  }
}

export function spreadOf(counts: readonly number[]): number {
  return counts.length === 0 ? 0 : Math.max(...counts) - Math.min(...counts);
}
