import { type CallOptions, ConnectError } from "@connectrpc/connect";
import { partitionName, partitionOfId, partitionOfKey } from "../base/partitions.ts";
import type { Reason } from "../base/reasons.ts";
import type { Failure } from "../client-core/failure.ts";
import { layoutOf, type PartitionLayout } from "../client-core/partition-layout.ts";
import type { DelayLimits } from "./delay-limits.ts";
import type { Outbox, Row } from "./outbox.ts";
import type { Outcomes } from "./outcomes.ts";
import { bytesOf, recordIdOf, recordsOf } from "./records.ts";
import type { RelayServer } from "./relay-server.ts";

/** A batch can be refused for these reasons although some of its rows are acceptable. */
const ROW_REASONS: readonly (Reason | undefined)[] = [
  "RECORD_TOO_LARGE",
  "RECORD_INVALID",
  "FIELD_INVALID",
  "MESSAGE_INVALID",
  "BATCH_TOO_LARGE",
  "REQUEST_TOO_LARGE",
  "DELAY_TOO_LONG",
  "DELAYED_RECORDS_FULL",
  "ACCESS_DENIED",
];

export interface Destination {
  readonly topic: string;
  /** The name by which requests address the partition. */
  readonly name: string;
  /** Undefined until the server has said that the topic is partitioned. */
  readonly layout: PartitionLayout | undefined;
}

/** Why a partition accepts no rows at present. */
export interface Outage {
  readonly message: string;
  /** The request that failed may have appended its rows. */
  readonly isUnconfirmed: boolean;
  /** It will not pass by itself, as with a topic that the token does not cover. */
  readonly isPermanent: boolean;
}

interface Producer {
  readonly id: string;
  readonly epoch: bigint;
  sequence: bigint;
}

/**
 * Appends rows for one session. Record IDs remove repeats, but a partition remembers only the latest ones. The producer
 * therefore fences requests that could arrive much later: those of an earlier relay, and those that timed out.
 */
export class Appender {
  readonly #server: RelayServer;
  readonly #outbox: Outbox;
  readonly #delays: DelayLimits;
  readonly #options: CallOptions;
  readonly #layouts = new Map<string, PartitionLayout>();
  readonly #producers = new Map<string, Producer>();

  constructor(server: RelayServer, outbox: Outbox, delays: DelayLimits, options: CallOptions) {
    this.#delays = delays;
    this.#server = server;
    this.#outbox = outbox;
    this.#options = options;
  }

  destinationOf(row: Row): Destination {
    const { topic, key } = row;
    const layout = this.#layouts.get(topic);
    if (layout === undefined) return { topic, name: topic, layout };
    const count = layout.partitionCount;
    const partition = key
      ? partitionOfKey(bytesOf(key), count)
      : partitionOfId(recordIdOf(row), count);
    return { topic, name: partitionName(topic, partition ?? 0), layout };
  }

  /**
   * Makes one attempt, of which a partition may have only one at a time. Rows that get no outcome must be read again.
   * Without rows, it only checks that the partition is available.
   *
   * @returns why the partition is unavailable, if it is
   */
  async append(
    to: Destination,
    rows: readonly Row[],
    outcomes: Outcomes,
  ): Promise<Outage | undefined> {
    let producer = this.#producers.get(to.name);
    try {
      producer ??= await this.#open(to);
      await this.#send(to, producer, rows, outcomes);
      return undefined;
    } catch (thrown) {
      if (!(thrown instanceof ConnectError)) throw thrown;
      this.#producers.delete(to.name);
      const failure = this.#server.failureOf(thrown);
      if (this.#updateLayout(to, failure) || failure.reason === "PRODUCER_UNKNOWN") return;
      if (failure.reason !== "TOPIC_NOT_FOUND") {
        const isUnconfirmed = producer !== undefined && failure.mayBeDone;
        const isPermanent = !failure.isRetryable;
        return { message: this.#describe(thrown), isUnconfirmed, isPermanent };
      }
      if (producer === undefined)
        for (const row of rows) outcomes.hold(row, refusalOf(this.#server, failure));
      return undefined;
    }
  }

  /** Whether any server accepts this caller's requests. */
  isServing(timeoutMs: number): Promise<boolean> {
    return this.#server.access.whoAmI({}, { ...this.#options, timeoutMs }).then(
      () => true,
      () => false,
    );
  }

  async #open({ name }: Destination): Promise<Producer> {
    const id = this.#outbox.producerId;
    const request = { topic: name, producerId: id };
    const { epoch } = await this.#server.log.openProducer(request, this.#options);
    // If the lock is still held now, every successor opens a later epoch.
    await this.#outbox.confirmLock();
    const producer = { id, epoch, sequence: 0n };
    this.#producers.set(name, producer);
    return producer;
  }

  /** Halves a refused batch until it has found the rows that are at fault. */
  async #send(
    to: Destination,
    producer: Producer,
    candidates: readonly Row[],
    outcomes: Outcomes,
  ): Promise<void> {
    const rows = candidates.filter((row) => !outcomes.holdIfBlocked(row));
    const [first] = rows;
    if (first === undefined) return;
    try {
      const head = { topic: to.name, topicId: BigInt(to.layout?.topicId ?? 0), producer };
      const coversTopic = to.layout?.isByKey === false;
      await this.#server.log.produce({ ...head, coversTopic, ...recordsOf(rows) }, this.#options);
      producer.sequence += 1n;
      for (const row of rows) outcomes.append(row);
    } catch (thrown) {
      const failure = this.#server.failureOf(thrown);
      if (failure.mayBeDone || !ROW_REASONS.includes(failure.reason)) throw thrown;
      const distant = this.#delays.learn(rows, failure);
      if (distant.size > 0) {
        for (const row of distant) outcomes.hold(row, null);
        const others = rows.filter((row) => !distant.has(row));
        return await this.#send(to, producer, others, outcomes);
      }
      if (rows.length === 1) return outcomes.refuse(first, refusalOf(this.#server, failure));
      const half = rows.length >> 1;
      await this.#send(to, producer, rows.slice(0, half), outcomes);
      await this.#send(to, producer, rows.slice(half), outcomes);
    }
  }

  /** @returns true if the topic does not have the partitions that `to` assumed */
  #updateLayout({ topic, layout }: Destination, { reason, metadata }: Failure): boolean {
    if (reason === "PARTITION_REQUIRED") {
      this.#layouts.set(topic, layoutOf(metadata));
      return true;
    }
    const isGone = reason === "TOPIC_NOT_FOUND" || reason === "TOPIC_REPLACED";
    if (layout === undefined || !isGone) return false;
    this.#layouts.delete(topic);
    return true;
  }

  #describe(error: ConnectError): string {
    const named = this.#server.naming(error);
    return named === error ? shortenRefusal(error.rawMessage) : named.message;
  }
}

/** Leaves only the cause of a refusal, because the relay's own message names the topic. */
function shortenRefusal(message: string): string {
  return message.replace(/^Cannot produce .*?: (.*"append" permission).*$/, "$1 on the topic");
}

function refusalOf(server: RelayServer, { message: original, reason, metadata }: Failure): string {
  const message = shortenRefusal(original).replace("record 0", "the row");
  // The advice for these reasons is about command lines and versions.
  if (reason?.endsWith("_INVALID")) return message;
  return server.withFix(message, reason, metadata).join(". ");
}
