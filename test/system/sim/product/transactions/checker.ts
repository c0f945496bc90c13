import type { ActorContext } from "../actor-context.ts";
import { describe, type Entry, type TopicHistory } from "../history.ts";
import type { Sent } from "../ledger.ts";

/** A key that a native transaction has read, and on which it has a condition. */
export interface Read {
  readonly topic: TopicHistory;
  readonly key: string;
  readonly readOffset: number;
}

/** What a client has asked for in one transaction. */
export interface Transaction {
  readonly name: string;
  readonly records: Sent[];
  readonly reads: Read[];
  isCommitRequested: boolean;
  /** When its producer was told that its epoch has ended. */
  endedUs: number;
  /** Of a native transaction. Its decision is lost if that topic is deleted. */
  coordinator?: TopicHistory | undefined;
}

export interface Written {
  readonly topic: TopicHistory;
  readonly entry: Entry;
}

export const WRITE_CYCLE = "transactions: write cycle (G0) observed";

/** No fault keeps a decision from its participants for longer. */
const COMPLETION_US_MAX = 30e6;

/**
 * Checks that the partitions commit what clients have asked for, and all or nothing of it. The readers of the model then
 * check that they get exactly what the partitions have committed.
 */
export class Transactions {
  readonly #world: ActorContext;
  readonly #all: Transaction[] = [];
  /** Acknowledged transactions that {@link verify} must check. */
  readonly #unchecked: Transaction[] = [];
  readonly #byRecord = new Map<string, Transaction>();

  constructor(world: ActorContext) {
    this.#world = world;
  }

  begin(): Transaction {
    const name = `transaction-${this.#all.length + 1}`;
    const endedUs = Number.POSITIVE_INFINITY;
    const transaction = { name, records: [], reads: [], isCommitRequested: false, endedUs };
    this.#all.push(transaction);
    return transaction;
  }

  add(transaction: Transaction, records: readonly Sent[]): void {
    for (const sent of records) {
      const { condition } = sent;
      sent.condition = (topic, offset) =>
        transaction.isCommitRequested
          ? condition?.(topic, offset)
          : `although nobody has committed ${transaction.name}`;
      transaction.records.push(sent);
      this.#byRecord.set(sent.id, transaction);
    }
  }

  has({ id }: Sent): boolean {
    return this.#byRecord.has(id);
  }

  /** Every partition must have committed the transaction by now. */
  acknowledge(transaction: Transaction): void {
    // The witness cannot see a server that is still starting, which may already lead a participant.
    const { machines } = this.#world.cluster;
    if (machines.some(({ life, server }) => life && !server)) this.#unchecked.push(transaction);
    else this.#checkCommitted(transaction);
  }

  #checkCommitted({ name, records }: Transaction): void {
    const lost = records.find((sent) => this.#isMissing(sent));
    if (lost !== undefined)
      this.#world.report(
        `Lost write: ${name} was acknowledged, and ${lost.topic} has not committed ${lost.id}`,
      );
  }

  /** No partition may ever commit the transaction. */
  refuse({ records }: Transaction): void {
    for (const sent of records) this.#world.ledger.refuse(sent);
  }

  /** Waits until all transactions have ended, and checks them. No fault may be active. */
  async verify(): Promise<void> {
    const world = this.#world;
    await world.insist("end all transactions", async () => this.#findUnfinished(), true);
    await world.insist(
      "bring all replicas to the same entry",
      async () => this.compareReplicas(),
      true,
    );
    for (const transaction of this.#unchecked) this.#checkCommitted(transaction);
    const committed = this.#writesAmong(({ entries }) => entries.all);
    const aborted = this.#writesAmong((topic) => topic.aborted.values());
    for (const transaction of this.#all) {
      const writes = committed.get(transaction);
      const problem = writes
        ? (this.#findTear(transaction) ?? findStaleRead(transaction, writes))
        : findLateWrite(transaction, aborted.get(transaction) ?? []);
      if (problem !== undefined) world.report(problem);
    }
    if (hasWriteCycle([...committed.values()])) world.count(WRITE_CYCLE);
  }

  /** Replicas that have applied the same entries must have the same state. @returns a partition whose replicas have not */
  compareReplicas(): string | undefined {
    this.#checkWaiting();
    let lagging: string | undefined;
    for (const [first, ...others] of Map.groupBy(
      this.#replicas(),
      ({ entry }) => entry.id,
    ).values()) {
      for (const { entry, machine, raft } of others) {
        if (raft.appliedIndex !== first?.raft.appliedIndex) lagging = entry.name;
        else if (Buffer.compare(machine.state.encode(), first.machine.state.encode()) !== 0)
          this.#world.report(
            `The replicas of ${entry.name} differ after entry ${raft.appliedIndex}`,
          );
      }
    }
    return lagging;
  }

  /** The open records of native transactions that another partition has committed. */
  findLagging(): Written[] {
    const { ledger, witness } = this.#world;
    const isShown = ({ content }: Entry) => {
      const { coordinator, records = [] } = this.#byRecord.get(content) ?? {};
      return coordinator !== undefined && records.some((sent) => ledger.isStored(sent));
    };
    return witness.usable.flatMap((topic) =>
      [...topic.undecided.values()]
        .filter((entry) => entry.offset >= topic.now.firstOffset && isShown(entry))
        .map((entry) => ({ topic, entry })),
    );
  }

  ownerOf({ content }: Entry): Transaction | undefined {
    return this.#byRecord.get(content);
  }

  #checkWaiting(): void {
    for (const { entry, machine } of this.#replicas()) {
      const { delays, transactions } = machine.state;
      for (const { offset } of delays.waiting) {
        if (transactions.countCommitted(offset, offset + 1) === 0)
          this.#world.report(`Offset ${offset} of ${entry.name} waits, but is not committed`);
      }
    }
  }

  #replicas() {
    const { cluster } = this.#world;
    return cluster.machines.flatMap((machine) => [
      ...(cluster.nodeOf(machine)?.work.replicas.list() ?? []),
    ]);
  }

  #findUnfinished(): string | undefined {
    for (const { entry, machine } of this.#replicas()) {
      const { decisions, staged, transactionalIds, transactions } = machine.state;
      if (transactions.openCount + transactionalIds.open.size > 0 || !staged.isUnused)
        return `one stays open in ${entry.name}`;
      if (decisions.pending.size > 0) return `${entry.name} keeps a decision`;
    }
    return undefined;
  }

  /** Whether the record is not committed, although it was neither trimmed nor deleted while it was open. */
  #isMissing(sent: Sent): boolean {
    const { ledger, witness } = this.#world;
    const hasRemoved = ({ isDeleting, now, undecided }: TopicHistory) =>
      [...undecided.values()].some(
        ({ content, offset }) => content === sent.id && (isDeleting || offset < now.firstOffset),
      );
    return !ledger.isStored(sent) && !witness.named(sent.topic, sent.sentUs).some(hasRemoved);
  }

  #findTear({ name, records, coordinator }: Transaction): string | undefined {
    const missing = records.find((sent) => this.#isMissing(sent));
    if (
      missing === undefined ||
      (coordinator && coordinator.deletingUs < missing.sentUs + COMPLETION_US_MAX)
    )
      return undefined;
    return `Torn transaction: ${name} is committed without ${missing.id} in ${missing.topic}`;
  }

  /** Groups records by their transactions. It leaves out the copies that restores and imports have made. */
  #writesAmong(entriesOf: (topic: TopicHistory) => Iterable<Entry>) {
    const { ledger, witness } = this.#world;
    const writes = new Map<Transaction, Written[]>();
    for (const topic of witness.topics.filter(({ whole }) => !ledger.imported.has(whole.name))) {
      for (const entry of entriesOf(topic)) {
        const transaction = this.#byRecord.get(entry.content);
        if (transaction && topic.origin?.source.entries.get(entry.offset) !== entry)
          writes.set(transaction, [...(writes.get(transaction) ?? []), { topic, entry }]);
      }
    }
    return writes;
  }
}

/** A key must be unchanged up to the transaction's own record of it, or else until all its records were appended. */
function findStaleRead(
  { name, reads }: Transaction,
  writes: readonly Written[],
): string | undefined {
  const writtenUs = Math.max(...writes.map(({ topic, entry }) => topic.appliedUsAt(entry.offset)));
  for (const { topic, key, readOffset } of reads) {
    const next = topic.between(readOffset, topic.now.logEndOffset).find((one) => one.key === key);
    if (next === undefined) continue;
    const own = writes.find((one) => one.topic === topic && one.entry.key === key);
    if (own ? own.entry !== next : topic.appliedUsAt(next.offset) < writtenUs)
      return `Not serializable: ${name} is committed, and has not read ${describe(next)} of ${topic}`;
  }
  return undefined;
}

/** Such a record opens its transaction again, which no coordinator will end. */
function findLateWrite(
  { name, endedUs }: Transaction,
  writes: readonly Written[],
): string | undefined {
  const late = writes.find(({ topic, entry }) => topic.appliedUsAt(entry.offset) > endedUs);
  return (
    late &&
    `Hanging transaction: ${late.topic} has appended ${describe(late.entry)} after ${name} had ended`
  );
}

/** Whether two transactions each have a record before one of the other. Kafka's protocol allows that. */
function hasWriteCycle(all: readonly (readonly Written[])[]): boolean {
  const precedes = (left: readonly Written[], right: readonly Written[]) =>
    left.some((one) =>
      right.some(({ topic, entry }) => topic === one.topic && entry.offset > one.entry.offset),
    );
  return all.some((left, at) =>
    all.slice(0, at).some((right) => precedes(left, right) && precedes(right, left)),
  );
}
