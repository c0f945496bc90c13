import type { ClusterLayout } from "./layout.ts";
import { machineOf, zoneOf } from "./members.ts";

/** A replica in the same zone counts more than all other replicas on the same machine. */
const ZONE_WEIGHT = 1_000;

interface NodeLoad {
  readonly zone: string;
  readonly machine: string;
  readonly isActive: boolean;
  replicaCount: number;
}

/**
 * The servers, and how much each would hold if what was planned so far were done. A parameter `topic` is the name of a
 * partitioned topic, and undefined for any other partition.
 */
export class PlacementModel {
  readonly #layout: ClusterLayout;
  readonly #nodes = new Map<string, NodeLoad>();
  /** Replicas by partitioned topic and node. A topic is counted when it is first needed. */
  readonly #topics = new Map<string, Map<string, number>>();

  constructor(layout: ClusterLayout) {
    this.#layout = layout;
    for (const member of layout.members) {
      const { nodeId, state } = member;
      this.#nodes.set(nodeId, {
        zone: zoneOf(member),
        machine: machineOf(member),
        isActive: state === "active",
        replicaCount: layout.replicaCount(nodeId),
      });
    }
  }

  /** In id order. */
  all(): string[] {
    return [...this.#nodes.keys()];
  }

  active(): string[] {
    return this.all().filter((nodeId) => this.isActive(nodeId));
  }

  /** The active servers that are up. */
  available(): string[] {
    return this.active().filter((nodeId) => this.isUp(nodeId));
  }

  isActive(nodeId: string): boolean {
    return this.#nodes.get(nodeId)?.isActive ?? false;
  }

  isUp(nodeId: string): boolean {
    return this.#nodes.has(nodeId) && this.#layout.known.isUp(nodeId);
  }

  leaderOf(partitionId: number): string | undefined {
    return this.#layout.known.leaderOf(partitionId);
  }

  replicaCount(nodeId: string): number {
    return this.#nodes.get(nodeId)?.replicaCount ?? 0;
  }

  /** The replicas of a partitioned topic on a node. */
  shareOf(topic: string | undefined, nodeId: string): number {
    return topic === undefined ? 0 : (this.#sharesOf(topic).get(nodeId) ?? 0);
  }

  /** The node gets a replica (1), or loses one (-1). */
  count(topic: string | undefined, nodeId: string, change: 1 | -1): void {
    const node = this.#nodes.get(nodeId);
    if (node !== undefined) node.replicaCount += change;
    if (topic !== undefined)
      this.#sharesOf(topic).set(nodeId, this.shareOf(topic, nodeId) + change);
  }

  /**
   * How much a replica on this node would fail together with those on `nodeIds`: 0 if it shares neither a zone nor a
   * machine with any. The node itself and `except` do not count.
   */
  crowding(nodeId: string, nodeIds: readonly string[], except?: string): number {
    const node = this.#nodes.get(nodeId);
    let sum = 0;
    for (const otherId of nodeIds) {
      if (otherId === nodeId || otherId === except) continue;
      const other = this.#nodes.get(otherId);
      if (other?.zone === node?.zone) sum += ZONE_WEIGHT;
      if (other?.machine === node?.machine) sum += 1;
    }
    return sum;
  }

  #sharesOf(topic: string): Map<string, number> {
    let shares = this.#topics.get(topic);
    if (shares === undefined) {
      shares = this.#layout.sharesOf(topic);
      this.#topics.set(topic, shares);
    }
    return shares;
  }
}

/**
 * A number that looks random, and is the same on every server. Ties that are broken by it favour no server and no pair
 * of servers. Servers must agree on preferred leaders, so another function needs a feature level.
 */
export function scatter(id: number, nodeId: string): number {
  let hash = Math.imul(id | 0, 0x9e3779b1);
  for (let at = 0; at < nodeId.length; at += 1) {
    hash = Math.imul(hash ^ nodeId.charCodeAt(at), 0x85ebca6b);
    hash ^= hash >>> 15;
  }
  return Math.imul(hash, 0xc2b2ae35) >>> 0;
}

/** The first of those whose keys are smallest, compared one key after the other. */
export function smallest<T>(
  items: readonly T[],
  keysOf: (item: T) => readonly number[],
): T | undefined {
  let best: T | undefined;
  let bestKeys: readonly number[] = [];
  for (const item of items) {
    const keys = keysOf(item);
    if (best !== undefined && compareKeys(keys, bestKeys) >= 0) continue;
    best = item;
    bestKeys = keys;
  }
  return best;
}

function compareKeys(left: readonly number[], right: readonly number[]): number {
  for (let at = 0; at < left.length; at += 1) {
    const difference = (left[at] ?? 0) - (right[at] ?? 0);
    if (difference !== 0) return difference;
  }
  return 0;
}
