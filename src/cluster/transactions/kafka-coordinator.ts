/*
 * A transaction of a Kafka producer. `topics/transactions/kafka-rules.ts` decides each command of the coordinator.
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | this file | `init` ends the transaction of the producer's predecessor, and fences that with a new epoch. |
 * | 2 | `participant.ts` | Before the first batch or offset, a partition's leader asks the coordinator for the transaction's number. |
 * | 3 | this file | `join` adds the partition. In version 1 of the protocol, it verifies that the producer has done so. |
 * | 4 | `topics/transactions/table.ts` | The partition records the ranges and offsets of the open transaction. |
 * | 5 | this file | `end` replicates the decision. After a timeout, `sweeper.ts` calls `abort` instead. |
 * | 6 | `completer.ts` | The partitions apply the decision, and the producer gets the response. |
 */
import type { Abortable } from "../../base/abortable.ts";
import { assert, hasReason, ProglogError } from "../../base/errors.ts";
import { pause } from "../../base/pause.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { planTopic } from "../../metadata/placement.ts";
import { refusalError } from "../../topics/definitions/errors.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../topics/definitions/names.ts";
import type {
  ProducerEpoch,
  TransactionCommand,
  UsedTopic,
} from "../../topics/transactions/commands.ts";
import {
  type CoordinatorState,
  findProducer,
  invalid,
} from "../../topics/transactions/kafka-rules.ts";
import type { TransactionalId } from "../../topics/transactions/transactional-ids.ts";
import { brokerIdOf } from "../kafka/broker-id.ts";
import type { LocalNode } from "../local-node.ts";
import type { PartitionLeaders } from "../partition-leaders.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { Asked, Authorize, KafkaTransactions } from "./cluster-transactions.ts";
import type { Completer } from "./completer.ts";
import type { Claim, RequestOf } from "./messages.ts";
import { propose } from "./propose.ts";

/** A smaller cluster has a replica of the coordinator on each server. */
const REPLICATION_FACTOR_MIN = 3;

/** The coordinator may be deleted only if it has no leader for this time, which is enough for an election. */
const LOST_MS = 5_000;
const LOST_POLL_MS = 250;

/** It exceeds the minute for which the Java client collects the responses to ListTransactions. */
const FORMER_COORDINATOR_MS = 90_000;

export type GetLayout = () => Parameters<typeof planTopic>[0];

/**
 * The partitions that join one transaction in the same turn of the event loop. They share a command, because
 * each command copies the transaction's state.
 */
interface Joins {
  readonly partitionIds: number[];
  readonly topics: UsedTopic[];
  readonly number: Promise<number>;
}

export class KafkaCoordinator implements KafkaTransactions {
  readonly #node: LocalNode;
  readonly #leaders: PartitionLeaders;
  readonly #completer: Completer;
  readonly #layout: GetLayout;
  readonly #started: { readonly wallUs: number; readonly monotonicMs: number };
  readonly #joins = new Map<string, Joins>();
  #ledMs = Number.NEGATIVE_INFINITY;
  #creating: Promise<void> | undefined;

  constructor(node: LocalNode, leaders: PartitionLeaders, completer: Completer, layout: GetLayout) {
    this.#node = node;
    this.#leaders = leaders;
    this.#completer = completer;
    this.#layout = layout;
    this.#started = { wallUs: node.clock.wallUs(), monotonicMs: node.clock.monotonicMs() };
  }

  async find(): Promise<number | undefined> {
    const { catalogue } = this.#node;
    if (catalogue.state.get(TRANSACTIONS_TOPIC_NAME) === undefined) {
      this.#creating ??= this.#create().finally(() => {
        this.#creating = undefined;
      });
      await this.#creating;
    }
    const entry = catalogue.state.get(TRANSACTIONS_TOPIC_NAME);
    return entry && (await this.#leaderOf(entry));
  }

  get term(): number {
    return this.#led().raft.term;
  }

  async read(caller: Abortable): Promise<CoordinatorState> {
    const { machine, raft } = this.#led();
    await raft.readIndex(caller);
    return machine.state;
  }

  async readForList(caller: Abortable): Promise<CoordinatorState | undefined> {
    const { catalogue, clock, replicas } = this.#node;
    if (catalogue.state.get(TRANSACTIONS_TOPIC_NAME) === undefined)
      await catalogue.replica.raft.readIndex(caller);
    const entry = catalogue.state.get(TRANSACTIONS_TOPIC_NAME);
    if (entry === undefined) return undefined;
    if ((await this.#leaderOf(entry)) === undefined)
      throw new ProglogError(
        "NO_QUORUM",
        "Cannot list transactions: their coordinator has no leader",
      );
    const isRecent = (atMs: number) => clock.monotonicMs() - atMs < FORMER_COORDINATOR_MS;
    const replica = replicas.get(entry.id);
    if (replica === undefined) return isRecent(this.#ledMs) ? await this.read(caller) : undefined;
    await replica.raft.readIndex(caller);
    if (replica.raft.role === "leader") this.noteLeading();
    // It may have led until a restart.
    const isRestarted =
      isRecent(this.#started.monotonicMs) && entry.createTimeUs < this.#started.wallUs;
    return isRecent(this.#ledMs) || isRestarted ? replica.machine.state : undefined;
  }

  /** Call it regularly while this server leads the coordinator. */
  noteLeading(): void {
    this.#ledMs = this.#node.clock.monotonicMs();
  }

  async init(
    request: Asked<"init-producer">,
    authorize: Authorize,
    caller: Abortable,
  ): Promise<ProducerEpoch> {
    const revision = this.#authorized(request.name, authorize)?.revision ?? 0;
    return await this.#conclude(
      { kind: "init-producer", ...request, ...this.#supplies(), revision },
      caller,
    );
  }

  async add(request: Asked<"add-partitions">, caller: Abortable): Promise<number> {
    const command = { kind: "add-partitions", ...request, ...this.#supplies() } as const;
    const { id } = await propose(this.#led(), command, "transactional-id", caller);
    assert(id.open !== undefined, "Partitions were added, but no transaction is open");
    return id.open.number;
  }

  async end(
    request: Asked<"decide">,
    authorize: Authorize,
    caller: Abortable,
  ): Promise<ProducerEpoch> {
    const { open, revision = 0 } = this.#authorized(request.producer.name, authorize) ?? {};
    const number = open?.number ?? 0;
    return await this.#conclude(
      { kind: "decide", ...request, ...this.#supplies(), revision, number },
      caller,
    );
  }

  async abort(request: RequestOf<"abort">, caller?: Abortable): Promise<ProducerEpoch> {
    return await this.#conclude({ kind: "force-abort", ...request, ...this.#supplies() }, caller);
  }

  async delete(name: string, caller: Abortable): Promise<void> {
    await propose(this.#led(), { kind: "delete-id", name }, "transactional-id", caller);
  }

  async deleteLost(caller: Abortable): Promise<void> {
    const { catalogue, clock, logger } = this.#node;
    const refusal = (why: string) =>
      new ProglogError(
        "TRANSACTION_STATE_INVALID",
        `Cannot delete the coordinator of Kafka's transactions: ${why}`,
      );
    const entry = catalogue.state.get(TRANSACTIONS_TOPIC_NAME);
    if (entry === undefined) throw refusal("it does not exist");
    // The polls are counted, so that a stall of this process does not use up the time.
    for (let waitedMs = 0; waitedMs <= LOST_MS; waitedMs += LOST_POLL_MS) {
      if (waitedMs > 0) await pause(clock, LOST_POLL_MS);
      if ((await this.#leaderOf(entry)) !== undefined)
        throw refusal("it has a leader, so it is not lost");
    }
    if (caller.reason !== undefined) throw caller.reason;
    await catalogue.propose({ kind: "delete", name: entry.name, topicId: entry.id }, { caller });
    logger.warn(
      "Deleted the coordinator of Kafka's transactions; all of its open transactions will be aborted",
    );
  }

  async join({ claim, partitionId, topic }: RequestOf<"join">, caller: Abortable): Promise<number> {
    const { mode, owner, producer } = claim;
    if (mode !== "verify") {
      const joins = this.#joinsOf(claim, caller);
      joins.partitionIds.push(partitionId);
      joins.topics.push(topic);
      return await joins.number;
    }
    const found = findProducer(await this.read(caller), producer, owner);
    if (found.kind === "refused") throw refusalError(found, topic.topic);
    if (found.id.open?.partitionIds.includes(partitionId)) return found.id.open.number;
    throw refusalError(
      invalid(found.id, "no open transaction includes the partition"),
      topic.topic,
    );
  }

  #joinsOf({ mode, owner, producer }: Claim, caller: Abortable): Joins {
    const key = JSON.stringify([mode, owner, producer]);
    const known = this.#joins.get(key);
    if (known !== undefined) return known;
    const added = { partitionIds: [], topics: [] };
    const number = pause(this.#node.clock, 0).then(() => {
      this.#joins.delete(key);
      return this.add({ producer, owner, mayBegin: mode === "begin", ...added }, caller);
    });
    const joins = { ...added, number };
    this.#joins.set(key, joins);
    return joins;
  }

  async #conclude(
    command: TransactionCommand,
    caller: Abortable | undefined,
  ): Promise<ProducerEpoch> {
    const coordinator = this.#led();
    const { id } = await propose(coordinator, command, "transactional-id", caller);
    if (id.last !== undefined) await this.#completer.complete(coordinator, id.last.number);
    return { producerId: id.producerId, epoch: id.epoch };
  }

  #authorized(name: string, authorize: Authorize): TransactionalId | undefined {
    const id = this.#led().machine.state.transactionalIds.all.get(name);
    if (id !== undefined) authorize(id);
    return id;
  }

  /** What a command needs from its leader. */
  #supplies() {
    const { stateMemory, random } = this.#node;
    return {
      spareProducerId: random.safeInteger(),
      bytesMax: stateMemory.transactionalIdBytesMax,
      keepsFences: true,
      packsIds: true,
    };
  }

  /** The broker ID of the coordinator's leader. */
  async #leaderOf(entry: CatalogueEntry): Promise<number | undefined> {
    const { catalogue, directory } = this.#node;
    await this.#leaders.refresh([entry]);
    await this.#leaders.awaitNew([entry]);
    const nodeId = this.#leaders.of(entry);
    if (nodeId === undefined || directory.isUp(nodeId) === false) return undefined;
    return brokerIdOf(catalogue.state.member(nodeId));
  }

  #led(): LocalReplica {
    const { catalogue, replicas } = this.#node;
    const entry = catalogue.state.get(TRANSACTIONS_TOPIC_NAME);
    const replica = entry && replicas.get(entry.id);
    if (replica?.raft.isLeaderReady) return replica;
    const metadata = { topic: TRANSACTIONS_TOPIC_NAME, outcome: "none" };
    throw new ProglogError("NOT_LEADER", "This server does not coordinate Kafka's transactions", {
      metadata,
    });
  }

  async #create(): Promise<void> {
    const { catalogue, settings } = this.#node;
    const replicationFactor = Math.max(
      REPLICATION_FACTOR_MIN,
      settings.topicDefaults.replicationFactor,
    );
    const layout = this.#layout();
    const factor = layout.factorOf({ name: TRANSACTIONS_TOPIC_NAME, replicationFactor });
    try {
      await catalogue.submit({
        kind: "create",
        name: TRANSACTIONS_TOPIC_NAME,
        topicCountMax: Number.MAX_SAFE_INTEGER,
        settings: { replicationFactor },
        places: planTopic(layout, factor),
      });
    } catch (error) {
      if (!hasReason(error, "TOPIC_EXISTS")) throw error;
    }
    await catalogue.replica.raft.readIndex();
  }
}
