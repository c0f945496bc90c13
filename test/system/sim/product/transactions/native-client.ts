import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { createClient } from "@connectrpc/connect";
import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import {
  type CommittedRecord,
  TransactionService,
} from "../../../../../src/gen/proglog/v1/transaction_service_pb.ts";
import type { ActorContext } from "../actor-context.ts";
import { type Host, TIMEOUT_MS } from "../cluster.ts";
import { findDifference } from "../compare.ts";
import { describe, type Entry, fromWire, ID_HEADER, type TopicHistory } from "../history.ts";
import type { Sent } from "../ledger.ts";
import type { Read, Transaction } from "./checker.ts";

export const STEP_GROUP = "steps";
export const LEASE_MS = 2_000;

const ATTEMPTS_MAX = 6;

/** After these, no attempt of the transaction can be committed, whenever it was sent. */
const FINAL: readonly unknown[] = ["KEY_CHANGED", "LEASE_LOST"];

export interface Delivery {
  readonly topic: TopicHistory;
  readonly deliveryId: bigint;
  readonly entries: readonly Entry[];
}

export interface Append {
  readonly topic: TopicHistory;
  readonly records: readonly Sent[];
}

interface Work {
  readonly appends: readonly Append[];
  readonly reads?: readonly Read[];
  readonly delivery?: Delivery;
  readonly firstTimeoutMs?: number;
  /** A copy of the first attempt arrives after this time. */
  readonly repeatMs?: number | undefined;
}

const addressOf = ({ name, id }: TopicHistory) => ({ topic: name, topicId: BigInt(id) });

/** Makes native transactions without a library, so that it decides about every attempt. */
export class NativeClient {
  readonly #world: ActorContext;
  readonly #host: Host;
  readonly #services: ServerConnection;
  #receiveCount = 0;

  constructor(world: ActorContext, host: Host) {
    this.#world = world;
    this.#host = host;
    this.#services = host.services(world.applicationToken);
  }

  /** @returns nothing if the call fails */
  async read(topic: TopicHistory, key: string): Promise<Read[]> {
    const world = this.#world;
    const request = { ...addressOf(topic), keys: [Buffer.from(key)] };
    const { value } = await world.attempt(() => this.#services.log.getLatest(request));
    if (value === undefined || topic.isDeleting) return [];
    const found = value.results[0]?.record;
    const read = found ? [fromWire(found.offset, found.appendTimeUnixUs, found.record)] : [];
    const readOffset = Number(value.readOffset);
    const firstOffset = read[0]?.offset ?? topic.now.firstOffset;
    const difference = findDifference(topic, read, { firstOffset, endOffset: readOffset, key });
    if (difference !== undefined)
      world.report(`GetLatest of ${key} in ${topic} is wrong: ${difference}`);
    return [{ topic, key, readOffset }];
  }

  async createGroup(topic: string): Promise<void> {
    const settings = {
      lease: durationFromMs(LEASE_MS),
      retryDelay: durationFromMs(1),
      maxAttempts: 100,
      // After a refused commit, a worker lets its lease expire. A dead letter would never get its output.
      maxExpiries: 100,
    };
    const start = { case: "lastRecords", value: 0n } as const;
    await this.#services.groups.createGroup({
      topic,
      group: STEP_GROUP,
      start,
      settings,
    });
  }

  /** With fewer replicas than its outputs, an input delegates its transactions. @returns whether that was acknowledged */
  async setReplicas(topic: string, replicationFactor: number): Promise<boolean> {
    const { topics } = this.#host.services(this.#world.cluster.administratorToken);
    const updateMask = { paths: ["replication_factor"] };
    const request = { topic, settings: { replicationFactor }, updateMask };
    return (await this.#world.attempt(() => topics.updateTopic(request))).failure === undefined;
  }

  async receive(topic: TopicHistory): Promise<Delivery | undefined> {
    this.#receiveCount += 1;
    const member = `worker-${this.#receiveCount}`;
    const request = { ...addressOf(topic), group: STEP_GROUP, member, sequence: 1n, maxRecords: 8 };
    const { value } = await this.#world.attempt(() => this.#services.groups.receive(request));
    if (value === undefined || value.records.length === 0) return undefined;
    const entries = value.records.map(({ record }) =>
      fromWire(record?.offset ?? 0, 0, record?.record),
    );
    const wrong = entries.find(
      ({ offset, content }) => topic.deliveredBetween(offset, offset + 1)[0]?.content !== content,
    );
    if (wrong !== undefined)
      this.#world.report(
        `Group ${STEP_GROUP} got ${describe(wrong)}, which ${topic} has not committed`,
      );
    return { topic, deliveryId: value.deliveryId, entries };
  }

  /** Retries at any server while the outcome is unknown. @returns whether the commit was acknowledged */
  async commit(work: Work): Promise<boolean> {
    const world = this.#world;
    const { appends, delivery, reads = [], firstTimeoutMs = TIMEOUT_MS, repeatMs } = work;
    const transaction = world.transactions.begin();
    world.transactions.add(
      transaction,
      appends.flatMap(({ records }) => records),
    );
    transaction.reads.push(...reads);
    transaction.isCommitRequested = true;
    transaction.coordinator = (delivery ?? appends[0])?.topic;
    const beganUs = world.nowUs;
    const repeated =
      repeatMs === undefined
        ? undefined
        : world.sleep(repeatMs).then(() => this.#attempt(transaction, work, TIMEOUT_MS));
    let failure = await this.#attempt(transaction, work, firstTimeoutMs);
    if (failure?.mayBeDone === false && repeated === undefined) {
      world.transactions.refuse(transaction);
      return false;
    }
    for (
      let count = 1;
      count < ATTEMPTS_MAX && failure && !FINAL.includes(failure.reason);
      count += 1
    ) {
      await world.sleep(0, 300 * count);
      failure = await this.#attempt(
        transaction,
        work,
        TIMEOUT_MS,
        Math.ceil((world.nowUs - beganUs) / 1_000),
      );
    }
    await repeated;
    return failure === undefined;
  }

  async #attempt(transaction: Transaction, work: Work, timeoutMs: number, ageMs?: number) {
    const [world, host] = [this.#world, this.#host];
    const { transport } = host.connection(world.pick(host.urls), world.applicationToken);
    const request = {
      ...requestOf(work, world.ledger.dueUs),
      id: transaction.name,
      ...(ageMs !== undefined && { retryAge: durationFromMs(ageMs) }),
    };
    const { value, failure } = await world.attempt(() =>
      createClient(TransactionService, transport).commit(request, { timeoutMs }),
    );
    world.trace(
      `Commit of ${transaction.name} with ${transaction.records.map(({ id }) => id)}: ${failure?.message ?? "ok"}`,
    );
    if (value !== undefined) {
      world.transactions.acknowledge(transaction);
      if (!value.duplicate) this.#checkPositions(work, value.records);
      world.count(`transactions: native ${value.duplicate ? "retry recognized" : "commit"}`);
    } else if (FINAL.includes(failure.reason)) {
      world.transactions.refuse(transaction);
      world.count(`transactions: refused with ${failure.reason}`);
    }
    return failure;
  }

  #checkPositions({ appends }: Work, results: readonly CommittedRecord[]): void {
    const sent = appends.flatMap(({ topic, records }) => records.map(({ id }) => ({ topic, id })));
    for (const [at, { topic, id }] of sent.entries()) {
      const result = results[at];
      // The topic may have grown meanwhile.
      if (result && result.partition !== topic.partition) continue;
      // The witness cannot see a server that is still starting.
      const stored = result && (topic.entries.get(Number(result.offset))?.content ?? id);
      if (stored !== id || result?.duplicate)
        this.#world.report(`A commit reported ${id} at offset ${result?.offset} of ${topic}`);
    }
  }
}

function requestOf({ appends, delivery, reads = [] }: Work, duesUs: ReadonlyMap<string, number>) {
  return {
    appends: appends.map(({ topic, records }) => ({
      ...addressOf(topic),
      records: records.map(toRecord),
      // Other records have no ID, because it would hide a transaction that commits twice.
      recordOptions: records.flatMap(({ id }, index) => {
        const value = BigInt(Math.ceil(duesUs.get(id) ?? 0));
        return value === 0n ? [] : { index, id, due: { case: "notBeforeUnixUs", value } as const };
      }),
    })),
    conditions: reads.map(({ topic, key, readOffset }) => ({
      ...addressOf(topic),
      keys: [Buffer.from(key)],
      unchangedSince: BigInt(readOffset),
    })),
    ...(delivery && {
      settlement: {
        ...addressOf(delivery.topic),
        group: STEP_GROUP,
        deliveries: [
          {
            deliveryId: delivery.deliveryId,
            offsets: delivery.entries.map(({ offset }) => BigInt(offset)),
          },
        ],
      },
    }),
  };
}

function toRecord({ id, key, isDeletion: deletion }: Sent) {
  const [value, fields] = [Buffer.from(id), { key: Buffer.from(key), deletion }];
  return deletion ? { ...fields, headers: [{ name: ID_HEADER, value }] } : { ...fields, value };
}
