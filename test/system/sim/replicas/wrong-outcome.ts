import { REPLICAS_DIFFER } from "../../../../src/cluster/maintenance/verdicts.ts";
import type { Node } from "../../../../src/cluster/node.ts";
import type { LocalReplica } from "../../../../src/cluster/replicas/reconciler.ts";
import type { OfferedSnapshot } from "../../../../src/raft/state-machine.ts";
import type { Machine } from "../../../../src/testing/sim-machine.ts";
import type { Draw } from "../draw.ts";
import type { Cluster } from "./cluster.ts";

/**
 * Lets one replica apply one entry wrongly, and checks that no correct replica is set aside once a difference is reported
 * (ADR 66). A replica is suspect if it is that one, or has received records or a snapshot from a suspect. The other checks
 * leave suspects out.
 */
export class WrongOutcome {
  /** The run has this fault. */
  readonly isPlanned: boolean;
  readonly #cluster: Cluster;
  /** A wrong append changes the records. A wrong answer changes only the hash of the outcomes, which a restart loses. */
  readonly #kind: "append" | "answer";
  readonly #suspectIds = new Set<number>();
  /** The replica on this server errs at its next opportunity. */
  #target: Machine | undefined;
  #wrongIndex = Number.POSITIVE_INFINITY;
  #isReported = false;
  /** A copy that no replica has contradicted spreads the error, which ADR 66 names as a limit. */
  #hasSpreadUnnoticed = false;

  constructor(cluster: Cluster, draw: Draw, isPossible: boolean) {
    this.#cluster = cluster;
    this.isPlanned = draw.chance(0.4) && isPossible;
    this.#kind = draw.chance(0.8) ? "append" : "answer";
  }

  get hasHappened(): boolean {
    return this.#suspectIds.size > 0;
  }

  get isReported(): boolean {
    return this.#isReported;
  }

  isSuspect({ entry }: LocalReplica): boolean {
    return this.#suspectIds.has(entry.replicaId);
  }

  /** @param server undefined: the faults have ended */
  aimAt(server: Machine | undefined): void {
    this.#target = server;
  }

  /** Applies the entry at `index` by calling `apply`, wrongly if it is the replica's turn. */
  apply<T>(replica: LocalReplica, index: number, apply: () => T): T {
    const { machine } = replica;
    const target = this.#target && this.#cluster.replicaOn(this.#target);
    if (this.hasHappened || target?.machine !== machine) return apply();
    const { state, fingerprints } = machine;
    const err = () => {
      this.#suspectIds.add(replica.entry.replicaId);
      this.#wrongIndex = index;
      this.#cluster.count(`wrong outcome: ${this.#kind}`);
      this.#cluster.trace(() => `Fault: a wrong ${this.#kind} at ${index}, ${target.server.name}`);
    };
    if (this.#kind === "answer") {
      const outcomes = apply();
      err();
      fingerprints.afterEntry(index, []);
      return outcomes;
    }
    const applyCommand = state.apply.bind(state);
    state.apply = (command, ...rest) => {
      if (command.kind !== "append" || this.hasHappened) return applyCommand(command, ...rest);
      err();
      const isRefused = (command.expectedNextOffset ?? state.nextOffset) !== state.nextOffset;
      const expectedNextOffset = isRefused ? undefined : state.nextOffset + 1;
      return applyCommand({ ...command, expectedNextOffset }, ...rest);
    };
    try {
      return apply();
    } finally {
      Reflect.deleteProperty(state, "apply");
    }
  }

  /** Watches what the node copies, and what it sets aside. */
  attach(server: Machine, { work: { peers, replicas, damage } }: Node): void {
    const wrong = this;
    // The repair of quarantined records begins while the node opens, so its source is unknown.
    const [suspectId] = this.#suspectIds;
    const own = replicas.list().find(({ entry }) => entry.name === this.#cluster.topic);
    if (suspectId !== undefined && own !== undefined && damage.found > 0)
      this.received(own.entry.replicaId, { fromReplica: suspectId, index: this.#wrongIndex });
    const { copyRange } = peers;
    const watchedCopy: typeof copyRange = async function* (nodeId, request, options) {
      const { fromReplica, toReplica, snapshotIndex } = request;
      for await (const piece of copyRange.call(peers, nodeId, request, options)) {
        // During a repair, a comparison is taken for a part of it.
        const mayRepair = damage.found > damage.repaired ? Number.MAX_SAFE_INTEGER : 0;
        wrong.received(fromReplica, { fromReplica: toReplica, index: snapshotIndex ?? mayRepair });
        yield piece;
      }
    };
    Object.assign(peers, { copyRange: watchedCopy });
    const diverge = replicas.diverge.bind(replicas);
    replicas.diverge = (partitionId, cause) => {
      const replica = replicas.get(partitionId);
      if (replica !== undefined) this.#checkDeadLettered(server, replica, cause);
      return diverge(partitionId, cause);
    };
  }

  /** A replica has received the state or the records of another one, as they were after that entry. */
  received(replicaId: number, source: Pick<OfferedSnapshot, "fromReplica" | "index">): void {
    const isWrong = this.#suspectIds.has(source.fromReplica) && source.index >= this.#wrongIndex;
    if (!isWrong || this.#suspectIds.has(replicaId)) return;
    this.#suspectIds.add(replicaId);
    this.#hasSpreadUnnoticed ||= !this.#isReported;
    this.#cluster.count(`wrong outcome: copied ${this.#isReported ? "after" : "before"} a report`);
    this.#cluster.trace(() => `replica ${replicaId} is suspect because of ${source.fromReplica}`);
  }

  /** A server without disk space may not have saved what it reports. */
  logged(server: Machine, message: string): void {
    if (message !== REPLICAS_DIFFER || server.isDiskFaulty || this.#isReported) return;
    this.#isReported = true;
    this.#cluster.count("wrong outcome: reported");
  }

  #checkDeadLettered(server: Machine, replica: LocalReplica, cause: Error): void {
    if (this.isSuspect(replica)) this.#cluster.count("wrong outcome: set aside");
    else if (this.#isReported && !this.#hasSpreadUnnoticed)
      this.#cluster.violations.report(
        `The correct replica on ${server.name} is set aside after a report: ${cause.message}`,
      );
    else this.#cluster.count("wrong outcome: won before a report");
  }
}
