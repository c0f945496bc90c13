import { TRANSACTIONS_TOPIC_NAME } from "../../topics/definitions/names.ts";
import { COMMIT_ID_LIFETIME_MS } from "../../topics/transactions/decisions.ts";
import type { OpenTransaction } from "../../topics/transactions/table.ts";
import { TRANSACTIONAL_ID_LIFETIME_MS } from "../../topics/transactions/transactional-ids.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { Completer } from "./completer.ts";
import type { Heirs } from "./heirs.ts";
import type { KafkaCoordinator } from "./kafka-coordinator.ts";
import type { PartitionCalls } from "./partition-calls.ts";
import { propose } from "./propose.ts";
import type { RetryClock } from "./retry-clock.ts";

export const SWEEP_MS = 1_000;

/** How often a partition asks about an open transaction. Kafka's coordinator ends its own, unless it has lost its state. */
const ASK_NATIVE_MS = SWEEP_MS / 2;
const ASK_KAFKA_MS = 15_000;
/** After a coordinator was deleted, its last leader has this long to deliver its decisions. */
const DELETED_GRACE_MS = 10_000;
/** After a fail-over or an outage, producers have this long to end a transaction that has timed out meanwhile. */
const TIMEOUT_GRACE_MS = 10_000;
/** IDs outlive their lifetime by up to this part of it, so that one command expires many. */
const EXPIRY_SLACK = 1.1;
const EVICTION_LOG_MS = 600_000;

interface Parts {
  readonly calls: PartitionCalls;
  readonly completer: Completer;
  readonly heirs: Heirs;
  readonly kafka: KafkaCoordinator;
  readonly retryClock: RetryClock;
}

interface Inquiry {
  dueMs: number;
  isCoordinatorDeleted: boolean;
}

/** Finishes what failures have left behind in the partitions that this server leads, and enforces timeouts. */
export class Sweeper {
  readonly #node: LocalNode;
  readonly #parts: Parts;
  readonly #inquiries = new WeakMap<OpenTransaction, Inquiry>();
  /** When Kafka's open transactions time out, by number. A step of the wall clock must not abort them. */
  #deadlinesMs = new Map<number, number>();
  #reported = { evictedUs: 0, atMs: Number.NEGATIVE_INFINITY };

  constructor(node: LocalNode, parts: Parts) {
    this.#node = node;
    this.#parts = parts;
  }

  sweep(): void {
    const deadlinesMs = this.#deadlinesMs;
    this.#deadlinesMs = new Map();
    this.#parts.retryClock.observe();
    this.#parts.completer.retry();
    for (const topic of this.#node.replicaIndex.using("transactions"))
      this.#node.errors.isolate(topic.entry.id, () => this.#sweepPartition(topic, deadlinesMs));
  }

  #sweepPartition(replica: LocalReplica, deadlinesMs: ReadonlyMap<number, number>): void {
    const { machine, raft } = replica;
    const { decisions, splitTransactions, transactionalIds, transactions } = machine.state;
    if (!raft.isLeaderReady) {
      const workCount =
        transactions.openCount +
        splitTransactions.unfinishedCount +
        decisions.pending.size +
        transactionalIds.open.size;
      // A quiesced partition holds no election until something wakes it.
      if (workCount > 0 && raft.leaderReplicaId === undefined) raft.wake();
      return;
    }
    if (replica.entry.name === TRANSACTIONS_TOPIC_NAME) {
      this.#parts.kafka.noteLeading();
      this.#reportEvictions(transactionalIds.evictedUs);
    }
    if (transactions.openCount > 0)
      for (const open of transactions.open()) this.#watch(replica, open);
    for (const { key } of splitTransactions.unfinished())
      this.#parts.heirs.passOn(replica, key)?.catch(this.#node.errors.tolerate(replica.entry.id));
    if (decisions.isUnused && transactionalIds.isUnused) return;
    for (const number of decisions.pending.keys())
      this.#parts.completer
        .complete(replica, number)
        .catch(this.#node.errors.tolerate(replica.entry.id));
    this.#abortTimedOut(replica, deadlinesMs);
    this.#expireIds(replica);
  }

  #reportEvictions(evictedUs: number): void {
    const { clock, logger } = this.#node;
    const atMs = clock.monotonicMs();
    if (evictedUs <= this.#reported.evictedUs || atMs - this.#reported.atMs < EVICTION_LOG_MS)
      return;
    this.#reported = { evictedUs, atMs };
    logger.warn("Evicted idle transactional IDs; their producers must restart", {
      idleMs: Math.floor((clock.wallUs() - evictedUs) / 1_000),
    });
  }

  #watch(topic: LocalReplica, open: OpenTransaction): void {
    const { catalogue, clock } = this.#node;
    const intervalMs = open.producer === undefined ? ASK_NATIVE_MS : ASK_KAFKA_MS;
    const nowMs = clock.monotonicMs();
    const inquiry = this.#inquiries.get(open) ?? {
      dueMs: nowMs + intervalMs,
      isCoordinatorDeleted: false,
    };
    this.#inquiries.set(open, inquiry);
    if (nowMs < inquiry.dueMs) return;
    if (!inquiry.isCoordinatorDeleted && catalogue.state.wasDeleted(open.key.coordinatorId)) {
      inquiry.isCoordinatorDeleted = true;
      inquiry.dueMs = nowMs + DELETED_GRACE_MS;
      return;
    }
    inquiry.dueMs = Number.POSITIVE_INFINITY;
    void this.#abortIfAbandoned(topic, open, inquiry)
      .catch(this.#node.errors.tolerate(topic.entry.id))
      .then(() => {
        inquiry.dueMs = clock.monotonicMs() + intervalMs;
      });
  }

  /** If the transaction was committed here in the meantime, the abort changes nothing. */
  async #abortIfAbandoned(topic: LocalReplica, { key, owner }: OpenTransaction, inquiry: Inquiry) {
    if (inquiry.isCoordinatorDeleted) {
      this.#node.logger.warn(
        "Aborting a transaction whose coordinating topic was deleted; other partitions may have committed it",
        { topic: topic.entry.name, owner },
      );
    } else if (await this.#parts.calls.call(key.coordinatorId, "isLive", key)) return;
    await propose(topic, { kind: "end", key, isCommitted: false }, "done");
  }

  #abortTimedOut(
    { machine, checkpointer }: LocalReplica,
    knownMs: ReadonlyMap<number, number>,
  ): void {
    const { clock, clockWatch, logger } = this.#node;
    const nowMs = clock.monotonicMs();
    for (const [number, id] of machine.state.transactionalIds.open) {
      const { name, open, owner, timeoutMs } = id;
      const leftMs = () =>
        timeoutMs - (clockWatch.earliestUs(timeoutMs) - (open?.beginUs ?? 0)) / 1_000;
      const deadlineMs =
        knownMs.get(number) ?? nowMs + Math.min(timeoutMs, Math.max(leftMs(), TIMEOUT_GRACE_MS));
      this.#deadlinesMs.set(number, deadlineMs);
      if (nowMs < deadlineMs) continue;
      const fields = { transactionalId: name, owner, timeoutMs };
      this.#parts.kafka
        .abort({ name, number })
        .then(() => logger.warn("Aborted a transaction that has timed out", fields))
        .catch(this.#node.errors.tolerate(checkpointer.partitionId));
    }
  }

  #expireIds(replica: LocalReplica): void {
    const { decisions, transactionalIds } = replica.machine.state;
    const [{ oldestIdUs }, lifetimeMs] =
      replica.entry.name === TRANSACTIONS_TOPIC_NAME
        ? [transactionalIds, TRANSACTIONAL_ID_LIFETIME_MS]
        : [decisions, this.#node.stateMemory.commitIdLifetimeMs];
    const isDue = (nowUs: number) =>
      nowUs - oldestIdUs > EXPIRY_SLACK * lifetimeMs * 1_000 ||
      nowUs - decisions.oldestRetryUs > EXPIRY_SLACK * COMMIT_ID_LIFETIME_MS * 1_000;
    if (!isDue(this.#node.clock.wallUs())) return;
    const nowUs = this.#node.clockWatch.earliestUs(lifetimeMs);
    if (!isDue(nowUs)) return;
    const beforeUs = Math.floor(nowUs) - lifetimeMs * 1_000;
    propose(replica, { kind: "expire-ids", beforeUs }, "done").catch(
      this.#node.errors.tolerate(replica.entry.id),
    );
  }
}
