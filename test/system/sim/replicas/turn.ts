import { FEATURE_LEVEL } from "../../../../src/base/features.ts";
import { partitionOfKey } from "../../../../src/base/partitions.ts";
import type { GroupCommand } from "../../../../src/topics/groups/commands.ts";
import type { ProposedCommand } from "../../../../src/topics/state/commands.ts";
import type {
  Enlistment,
  TransactionCommand,
} from "../../../../src/topics/transactions/commands.ts";
import type { Draw } from "../draw.ts";
import type { PlacedReplica } from "./cluster.ts";

/** What the clients of a run remember, and how they behave. */
export interface Clients {
  readonly keyCount: number;
  /** The probability of each feature of an append. */
  readonly mix: Readonly<Record<AppendFeature, number>>;
  /** The epoch and the next sequence number of each producer. */
  readonly producers: Map<string, { epoch: number; sequence: number }>;
  lastNumber: number;
}

export const APPEND_FEATURES = [
  "unchanged keys",
  "expected offset",
  "producer",
  "Kafka producer",
  "fencing",
  "record IDs",
  "transaction",
  "stored batch",
  "large records",
] as const;

type AppendFeature = (typeof APPEND_FEATURES)[number];

/** What a generator needs for one command. Names come from small sets, so that commands meet. */
export class Turn {
  readonly draw: Draw;
  readonly leader: PlacedReplica;
  readonly clients: Clients;

  constructor(draw: Draw, leader: PlacedReplica, clients: Clients) {
    this.draw = draw;
    this.leader = leader;
    this.clients = clients;
  }

  get state() {
    return this.leader.machine.state;
  }

  get groups() {
    return this.leader.handle.groups;
  }

  /** The cluster has the newest feature level. */
  get isCurrent(): boolean {
    return this.leader.node.work.catalogue.state.featureLevel === FEATURE_LEVEL;
  }

  uses(feature: AppendFeature): boolean {
    return this.draw.chance(this.clients.mix[feature]);
  }

  name(prefix: string): string {
    return `${prefix}${this.draw.integer(1, 3)}`;
  }

  /** A key of the leader's partition. */
  key(): Buffer {
    const { lineage, settings } = this.state;
    for (let number = this.draw.scaled(1, this.clients.keyCount); ; number += 1) {
      const key = this.#keyOf(number);
      if (!lineage || partitionOfKey(key, settings.partitions ?? 1) === lineage.partition)
        return key;
    }
  }

  #keyOf(number: number): Buffer {
    // Keys have from none to four slashes, so some are deeper than the indexed prefixes.
    const path = [`u${number % 2}/`, `c${number % 3}:/`, "d/", "e:/"].slice(0, number % 5).join("");
    // Long keys fill the memory of a compaction, which then spills them.
    return Buffer.from(`${path}k${number}`.padEnd(number % 3 === 0 ? 100 : 0, "."));
  }

  /** A consumer group, which exists if there is any. */
  group(): string {
    return this.draw.any(this.state.groups.all())?.name ?? "g1";
  }

  /** An offset of the topic, most often near its end. */
  offset(): number {
    const { startOffset, stableOffset } = this.state;
    return stableOffset + 1 - this.draw.scaled(1, stableOffset - startOffset + 1);
  }

  recentUs(): number {
    return this.leader.node.work.clock.wallUs() - this.draw.scaled(1, 5e6);
  }

  /** A number that is higher than all earlier ones. */
  unique(): number {
    this.clients.lastNumber += 1;
    return this.clients.lastNumber;
  }

  /** An open transaction, or a new one. Its coordinator is the partition itself, which aborts it if no generator ends it. */
  enlistment(): Enlistment {
    const { transactions } = this.state;
    const open = this.draw.any(transactions.open());
    if (open && this.draw.chance(0.6)) return { key: open.key, opening: undefined };
    return {
      key: { coordinatorId: this.leader.entry.id, number: this.unique() },
      opening: { owner: "", producer: undefined, seenEndedCount: transactions.endedCount },
    };
  }

  propose(command: ProposedCommand) {
    return this.leader.raft.propose(command, { bytes: 256 });
  }

  proposeToGroup(command: GroupCommand) {
    return this.propose({ kind: "group", command });
  }

  proposeToTransaction(command: TransactionCommand) {
    return this.propose({ kind: "transaction", command });
  }
}
