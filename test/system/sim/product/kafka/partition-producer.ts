import type { ActorContext } from "../actor-context.ts";
import { describe } from "../history.ts";
import type { Sent } from "../ledger.ts";
import { type KafkaClient, type Place, RETRIABLE } from "./client.ts";
import { produceOnce } from "./produce.ts";

/** As `max.in.flight.requests.per.connection`. A new leader gets as many again. */
const IN_FLIGHT_MAX = 5;
const BACKOFF_MS = 100;
const DELIVERY_TIMEOUT_MS = 12_000;

interface Batch {
  readonly records: readonly Sent[];
  readonly expiresUs: number;
  /** Undefined until it is sent in the current epoch. */
  sequence: number | undefined;
  /** The server that has not responded to it yet. */
  pendingAt: string | undefined;
  retryUs: number;
  /** An attempt has ended without an outcome. */
  mayBeStored: boolean;
  readonly resolve: (isAcknowledged: boolean) => void;
}

/**
 * What an idempotent producer sends to one partition, by the rules of Kafka's Java client:
 *
 * - A new batch goes to the current leader at once, even if earlier ones hang at a former leader.
 * - A batch is sent again only when it is the oldest.
 * - A gap in the sequence, after a batch has failed or expired or as the server claims, begins a new epoch.
 * - The sequence continues when the topic is created again or restored.
 */
export class PartitionProducer {
  /** The newest topic of the name to which it has sent a batch. */
  topicId = "";
  readonly #client: KafkaClient;
  readonly #world: ActorContext;
  readonly #target: Pick<Place, "name" | "index">;
  readonly #id: number;
  readonly #version: number;
  /** The batches without a result, oldest first. */
  readonly #batches: Batch[] = [];
  /** The IDs of all records, in the order that the partition must keep. */
  readonly #order: string[] = [];
  readonly #startedUs: number;
  #epoch = 0;
  #nextSequence = 0;
  /** The sequence number after the highest one that was acknowledged. */
  #acknowledgedEnd = 0;
  /** A batch has expired, so the partition may or may not have its sequence numbers. */
  #isUnresolved = false;
  /** Why the next batch begins a new epoch. */
  #bump: "failure" | "gap" | undefined;
  #cancelTimer = (): void => {};

  constructor(
    client: KafkaClient,
    target: Pick<Place, "name" | "index">,
    { id, version }: { readonly id: number; readonly version: number },
  ) {
    this.#client = client;
    this.#world = client.world;
    this.#target = target;
    this.#id = id;
    this.#version = version;
    this.#startedUs = client.world.nowUs;
  }

  get backlog(): number {
    return this.#batches.length;
  }

  /** Resolves with whether the records were acknowledged. */
  send(records: readonly Sent[]): Promise<boolean> {
    for (const sent of records) this.#requireOrder(sent);
    const { promise, resolve } = Promise.withResolvers<boolean>();
    this.#batches.push({
      records,
      resolve,
      expiresUs: this.#world.nowUs + DELIVERY_TIMEOUT_MS * 1_000,
      sequence: undefined,
      pendingAt: undefined,
      retryUs: 0,
      mayBeStored: false,
    });
    this.#drain();
    return promise;
  }

  #requireOrder(sent: Sent): void {
    const count = this.#order.push(sent.id);
    sent.condition = (topic, offset) => {
      if ((topic.partition ?? 0) !== this.#target.index) return "which was sent elsewhere";
      const later = this.#order.slice(count);
      const first = topic.between(0, offset).find(({ content }) => later.includes(content));
      return first && `after ${describe(first)}, which its producer sent later`;
    };
  }

  #drain(): void {
    const { nowUs, cluster } = this.#world;
    for (const batch of this.#batches.filter((one) => one.pendingAt === undefined))
      if (batch.expiresUs <= nowUs) this.#expire(batch);
    const isIdle = this.#batches.every(({ pendingAt }) => pendingAt === undefined);
    if (this.#isUnresolved && this.#batches[0]?.sequence === undefined) {
      this.#isUnresolved = false;
      if (this.#acknowledgedEnd !== this.#nextSequence) this.#bump = "failure";
    }
    if (this.#bump !== undefined && isIdle) this.#beginEpoch();
    if (this.#bump === undefined) this.#sendReady();
    this.#cancelTimer();
    if (this.#batches.some(({ pendingAt }) => pendingAt === undefined))
      this.#cancelTimer = cluster.clock.schedule(BACKOFF_MS, () => this.#drain());
  }

  #sendReady(): void {
    const place = this.#client.placesOf(this.#target.name)[this.#target.index];
    const leader = place?.leader;
    if (place === undefined || leader === undefined) return;
    for (const batch of this.#batches.filter(({ pendingAt }) => pendingAt === undefined)) {
      const isReady =
        batch.sequence === undefined
          ? !this.#isUnresolved
          : batch === this.#batches[0] && batch.retryUs <= this.#world.nowUs;
      const inFlight = this.#batches.filter(({ pendingAt }) => pendingAt !== undefined);
      const countHere = inFlight.filter(({ pendingAt }) => pendingAt === leader).length;
      if (!isReady || countHere === IN_FLIGHT_MAX) return;
      if (countHere === IN_FLIGHT_MAX - 1) this.#world.count("Kafka: five batches in flight");
      if (countHere < inFlight.length) this.#world.count("Kafka: batches in flight at two leaders");
      this.#world.spawn(this.#attempt(batch, place, leader));
    }
  }

  async #attempt(batch: Batch, place: Place, leader: string): Promise<void> {
    const world = this.#world;
    const { records } = batch;
    if (batch.sequence === undefined) {
      batch.sequence = this.#nextSequence;
      this.#nextSequence += records.length;
    }
    const { sequence } = batch;
    const wasNext = sequence === this.#acknowledgedEnd;
    const wasStored = batch.mayBeStored && world.ledger.isStored(records[0]);
    const producer = { id: this.#id, epoch: this.#epoch, sequence };
    batch.pendingAt = leader;
    if (place.topicId > this.topicId) this.topicId = place.topicId;
    const options = { producer, version: this.#version };
    const code = await produceOnce(this.#client, leader, place, records, options);
    batch.pendingAt = undefined;
    batch.retryUs = world.nowUs + BACKOFF_MS * 1_000;
    if (code === "NONE") {
      this.#acknowledgedEnd = Math.max(this.#acknowledgedEnd, sequence + records.length);
      this.#finish(batch, true);
      world.count(wasStored ? "Kafka: stored batch sent again" : "Kafka: batch acknowledged");
      if (sequence > 0 && this.#isReplaced()) world.count("Kafka: producer outlived its topic");
    } else if (code === "unknown") {
      batch.mayBeStored = true;
      this.#client.distrust();
    } else if (code === "OUT_OF_ORDER_SEQUENCE_NUMBER") this.#outOfOrder(batch, wasNext);
    else if (code === "INVALID_RECORD") {
      this.#finish(batch, false);
      this.#bump = "failure";
    } else this.#client.expect(`Produce to ${place.name}`, code, RETRIABLE);
    this.#drain();
  }

  /** A batch behind one that has failed is only sent again. */
  #outOfOrder(batch: Batch, wasNext: boolean): void {
    if (this.#isUnresolved) {
      if (batch === this.#batches[0]) this.#bump = "failure";
    } else if (batch.sequence === this.#acknowledgedEnd) {
      const isReplaced = this.#isReplaced();
      this.#bump ??= isReplaced ? "failure" : "gap";
      if (wasNext && !isReplaced)
        this.#world.report(`The next batch, ${batch.records[0]?.id}, was refused as out of order`);
    }
  }

  #expire(batch: Batch): void {
    this.#isUnresolved ||= batch.sequence !== undefined;
    this.#finish(batch, false);
  }

  #beginEpoch(): void {
    // Java sends these again too. After a failure that may store them twice, whatever the server does.
    const doubtful = this.#batches.filter(({ mayBeStored }) => mayBeStored);
    if (this.#bump === "failure") for (const batch of doubtful) this.#finish(batch, false);
    for (const batch of this.#batches) batch.sequence = undefined;
    this.#epoch += 1;
    this.#nextSequence = 0;
    this.#acknowledgedEnd = 0;
    this.#isUnresolved = false;
    this.#bump = undefined;
    this.#world.count("Kafka: producer began a new epoch");
  }

  #finish(batch: Batch, isAcknowledged: boolean): void {
    this.#batches.splice(this.#batches.indexOf(batch), 1);
    if (!isAcknowledged && !batch.mayBeStored)
      for (const sent of batch.records) this.#world.ledger.refuse(sent);
    batch.resolve(isAcknowledged);
  }

  #isReplaced(): boolean {
    const topics = this.#world.witness.named(this.#target.name, this.#startedUs);
    return topics.filter(({ isFirst }) => isFirst).length > 1;
  }
}
