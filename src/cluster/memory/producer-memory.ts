import { ProglogError } from "../../base/errors.ts";
import { FINISHED_PRODUCER_BYTES } from "../../topics/producers/finished-producers.ts";
import { isTransactional, KAFKA_PRODUCER_BYTES } from "../../topics/producers/kafka-producers.ts";
import { PRODUCERS_MAX } from "../../topics/producers/producer-slots.ts";
import type { ProposedCommand } from "../../topics/state/commands.ts";
import type { ErrorPolicy } from "../error-policy.ts";
import type { PartitionCheckpointer } from "../replicas/open-partition.ts";
import { ProducerArrivals, type SendingProducer } from "./producer-arrivals.ts";
import { type BudgetOptions, type CountedReplica, StateBudget, topicOf } from "./state-budget.ts";

/** When memory is short, a producer is forgotten after this time without a batch. Clients stop retrying much sooner. */
export const PRODUCER_IDLE_MS = 15 * 60_000;
/** Memory is short when producers use more than this part of their budget. */
const SHORT_PART = 1 / 8;
/** The packed producers of one partition. The first batch of a transaction scans them. */
const PACKED_MAX = 8_192;
/** Unless memory is short, a partition packs its finished producers only when it has this many. */
const PACK_COUNT_MIN = 32;
const PROPOSAL_BYTES = 256;

/**
 * Bounds the memory of Kafka's producers in the partitions of a node (ADR 95). It refuses new idempotent producers, but not
 * transactional ones: the budget for open transactions limits those, and they are packed when their transactions have ended.
 */
export class ProducerMemory {
  readonly budget: StateBudget;
  readonly packedBudget: StateBudget;
  readonly #options: BudgetOptions;
  readonly #inTopics: ProducerArrivals;
  readonly #inPartitions: ProducerArrivals;
  /** The batches that were admitted, and have no result yet. */
  readonly #pendingBatches = new WeakMap<PartitionCheckpointer, { count: number }>();
  readonly #forgetting = new WeakSet<PartitionCheckpointer>();
  readonly #packing = new WeakSet<PartitionCheckpointer>();

  constructor(options: BudgetOptions) {
    this.#options = options;
    this.#inTopics = new ProducerArrivals(options.clock);
    this.#inPartitions = new ProducerArrivals(options.clock);
    this.packedBudget = new StateBudget(
      "kafka_finished_producers",
      options,
      ({ machine }) => machine.state.kafkaProducers.packedCount * FINISHED_PRODUCER_BYTES,
    );
    this.budget = new StateBudget("kafka_producers", options, ({ machine }) => {
      const { unpackedCount, packableCount } = machine.state.kafkaProducers;
      return (unpackedCount - packableCount) * KAFKA_PRODUCER_BYTES;
    });
  }

  /** Calls `append` for a batch of the producer. One that the partition knows is always admitted. @throws RATE_LIMITED */
  async admit<T>(
    replica: CountedReplica,
    producer: SendingProducer,
    append: () => Promise<T>,
  ): Promise<T> {
    const pending = this.#pendingBatches.get(replica.checkpointer) ?? { count: 0 };
    this.#pendingBatches.set(replica.checkpointer, pending);
    const why = this.#reserve(replica, producer, pending.count);
    if (why !== undefined) {
      const topic = replica.entry.name;
      const message = `Cannot append to topic "${topic}" with a new producer: ${why}`;
      throw new ProglogError("RATE_LIMITED", message, { metadata: { topic, outcome: "none" } });
    }
    pending.count += 1;
    try {
      return await append();
    } finally {
      pending.count -= 1;
    }
  }

  /** If room is short, makes the partitions that this node leads forget their idle producers. The clock must be right. */
  forgetIdle(replicas: readonly CountedReplica[], errors: ErrorPolicy): void {
    const { clock } = this.#options;
    const { bytesMax } = this.budget;
    if (replicas.length === 0) return;
    const isShort = this.budget.bytes + this.#totals(replicas).packedBytes > SHORT_PART * bytesMax;
    const beforeUs = Math.max(0, clock.wallUs() - PRODUCER_IDLE_MS * 1_000);
    for (const { machine, checkpointer } of replicas) {
      const { kafkaProducers, transactions } = machine.state;
      const hasIdle = () => kafkaProducers.hasIdle(beforeUs, transactions);
      if (
        (isShort || kafkaProducers.isCrowded) &&
        errors.isolate(checkpointer.partitionId, hasIdle)
      )
        proposeOnce(
          checkpointer,
          { kind: "forget-kafka-producers", beforeUs },
          this.#forgetting,
          errors,
        );
    }
  }

  /** Makes the partitions that this node leads pack their finished producers. Call it about once a second. */
  packFinished(replicas: readonly CountedReplica[], errors: ErrorPolicy): void {
    const { bytesMax } = this.budget;
    const { packableBytes, packedBytes, packingCount } = this.#totals(replicas);
    const countMin = packableBytes > SHORT_PART * bytesMax ? 1 : PACK_COUNT_MIN;
    const packedBytesMax = this.packedBudget.bytesMax;
    const share = Math.floor(packedBytesMax / FINISHED_PRODUCER_BYTES / packingCount);
    const countMax = packedBytes > packedBytesMax ? Math.min(PACKED_MAX, share) : PACKED_MAX;
    const command = { kind: "pack-producers", countMax } as const;
    for (const { machine, checkpointer } of replicas) {
      const { kafkaProducers, transactions } = machine.state;
      const isDue = () => kafkaProducers.needsPacking(countMin, countMax, transactions);
      if (errors.isolate(checkpointer.partitionId, isDue))
        proposeOnce(checkpointer, { kind: "transaction", command }, this.#packing, errors);
    }
  }

  #totals(replicas: readonly CountedReplica[]) {
    const totals = { packableBytes: 0, packedBytes: 0, packingCount: 0 };
    for (const { machine } of replicas) {
      const { packableCount, packedCount } = machine.state.kafkaProducers;
      totals.packableBytes += packableCount * KAFKA_PRODUCER_BYTES;
      totals.packedBytes += packedCount * FINISHED_PRODUCER_BYTES;
      if (packedCount > 0) totals.packingCount += 1;
    }
    return totals;
  }

  /** @returns why the producer is not admitted */
  #reserve(replica: CountedReplica, producer: SendingProducer, pendingCount: number) {
    const { clock } = this.#options;
    const { bytesMax } = this.budget;
    const { kafkaProducers, restore, transactions } = replica.machine.state;
    const id =
      restore === undefined
        ? producer.id
        : kafkaProducers.idAfterRestore(producer.id, restore.epochFloor);
    if (kafkaProducers.has(id)) return undefined;
    const isExempt = isTransactional(id);
    const [partitionId, topicId] = [replica.entry.id, topicOf(replica).id];
    const slots = isExempt ? 0 : this.#inPartitions.reserveOf(partitionId, producer, PRODUCERS_MAX);
    if (!kafkaProducers.hasRoomFor(id, pendingCount + slots, clock.wallUs(), transactions)) {
      const why = `too many idempotent producers have used the partition recently, which remembers ${PRODUCERS_MAX}; reuse producers`;
      return this.budget.report(replica, why);
    }
    if (isExempt) return undefined;
    const others = this.#inTopics.reserveOf(topicId, producer, bytesMax / 2 / KAFKA_PRODUCER_BYTES);
    if (
      !this.budget.hasRoom(replica, (others + 1) * KAFKA_PRODUCER_BYTES) ||
      !this.budget.take(replica, KAFKA_PRODUCER_BYTES)
    )
      return this.budget.refuse(replica, "Kafka's idempotent producers", "reuse producers");
    this.#inPartitions.add(partitionId, producer);
    this.#inTopics.add(topicId, producer);
    return undefined;
  }
}

/** Proposes the command if this node leads the partition, and `busy` does not have it. The next round repeats a failure. */
function proposeOnce(
  checkpointer: PartitionCheckpointer,
  command: ProposedCommand,
  busy: WeakSet<PartitionCheckpointer>,
  errors: ErrorPolicy,
): void {
  if (!checkpointer.raft.isLeaderReady || busy.has(checkpointer)) return;
  busy.add(checkpointer);
  void checkpointer.raft
    .propose(command, { bytes: PROPOSAL_BYTES })
    .catch(errors.tolerate(checkpointer.partitionId))
    .then(() => busy.delete(checkpointer));
}
