/* Transactions as the service sees them (ADR 75). `transactions.ts` implements this. It authorizes nothing. */

import type { Abortable } from "../../base/abortable.ts";
import type { TransactionSettlement } from "../../topics/groups/commands.ts";
import type { RecordOptions, UnchangedKeys } from "../../topics/records/appends.ts";
import type {
  Enlistment,
  ProducerEpoch,
  TransactionCommand,
} from "../../topics/transactions/commands.ts";
import type { ClusterCuts } from "../../topics/transactions/cut.ts";
import type { CoordinatorState } from "../../topics/transactions/kafka-rules.ts";
import type { TransactionalId } from "../../topics/transactions/transactional-ids.ts";
import type { CallKind, Claim, DescribedTransaction, RequestOf, ResponseOf } from "./messages.ts";

export interface ClusterTransactions {
  readonly cuts: ClusterCuts;
  readonly kafka: KafkaTransactions;
  readonly administration: TransactionAdministration;
  /** The transactions with records or offsets that this server has ended as a coordinator. */
  readonly counts: { readonly committed: number; readonly aborted: number };
  /** The ID of the partition, or of the topic with one partition, that has this name. */
  partitionIdOf(name: string): number | undefined;
  partitionNameOf(partitionId: number): string | undefined;
  /** See `PartitionCalls.call`. */
  call<K extends CallKind>(
    partitionId: number,
    kind: K,
    request: RequestOf<K>,
  ): Promise<ResponseOf<K>>;
  /** See `Participant.enlist`. This server must lead the partition. */
  enlist<T>(
    partitionId: number,
    claim: Claim,
    use: (enlistment: Enlistment) => Promise<T>,
  ): Promise<T>;
  /** See `NativeCoordinator.commit`. This server must lead the coordinator. */
  commit(
    coordinatorId: number,
    transaction: NativeTransaction,
    caller: Abortable,
  ): Promise<Committed>;
  /**
   * Commits a transaction that nobody will retry, from any server. It leaves out the records that repeat an ID.
   * @returns undefined if the proposal of the commit failed, but was applied after all
   * @throws as {@link commit}
   */
  commitOnce(parts: readonly TransactionPart[], writer: string | undefined): Promise<Committed>;
}

/** What a transaction does in one partition. */
export interface TransactionPart {
  readonly partitionId: number;
  readonly records: readonly Uint8Array[];
  /** Absent if no record has an ID or a delay. */
  readonly options?: readonly RecordOptions[] | undefined;
  /** Set if the ID of a record without a key has selected one of so many partitions. Only keys show whether a split has moved them. */
  readonly partitionCount?: number | undefined;
  readonly conditions: readonly UnchangedKeys[];
  /** The conditions without the keys of `records`. */
  readonly readOnly: readonly UnchangedKeys[];
}

export interface NativeTransaction {
  /** The same in each attempt. */
  readonly id: string;
  /** In a retry, when the first attempt began, by this server's monotonic clock. */
  readonly firstAttemptMs: number | undefined;
  readonly writer: string | undefined;
  /** Of a consumer group of the coordinator. */
  readonly settlement: TransactionSettlement | undefined;
  /** The opposite of `CommitRequest.skip_duplicates` in the API. */
  readonly refusesPartialDuplicates?: boolean | undefined;
  /** True at the delegate of a transaction: see `delegation.ts`. */
  readonly isDelegated?: boolean;
  /** At a delegate, the settlement of the home. */
  readonly input?: RequestOf<"commitExtended">["input"];
  /** Its failure does not affect the retry of a committed transaction, whose topics may be gone. */
  plan(): Promise<readonly TransactionPart[]>;
}

/** The range is empty if all records repeat an ID. */
export type CommittedPart = ResponseOf<"appendReporting">;

/** The offsets of the records by partition ID, or undefined if an earlier attempt has committed the transaction. */
export type Committed = ReadonlyMap<number, CommittedPart> | undefined;

/** The fields of a command that come from its request. */
export type Asked<Kind extends TransactionCommand["kind"]> = Omit<
  TransactionCommand<Kind>,
  "kind" | "revision" | "spareProducerId" | "bytesMax" | "keepsFences" | "packsIds" | "number"
>;

/** Throws if the caller may not use an existing ID. The request is refused if the ID's owner or topics change afterwards. */
export type Authorize = (id: TransactionalId) => void;

/**
 * Coordinates Kafka's transactions while this server leads the partition `_proglog_transactions`. Otherwise its methods
 * throw NOT_LEADER, except for {@link find}, {@link readForList} and {@link deleteLost}.
 * They also throw the refusals of `topics/transactions/kafka-rules.ts`.
 */
export interface KafkaTransactions {
  /**
   * Creates the coordinator's partition if there is none.
   * @returns the broker ID of its leader; undefined if none is known
   * @throws NO_QUORUM
   */
  find(): Promise<number | undefined>;
  /** The Raft term in which this server coordinates. */
  readonly term: number;
  /** The state, with everything that was acknowledged before the call. */
  read(caller: Abortable): Promise<CoordinatorState>;
  /**
   * As {@link read}, but undefined if this server leaves the list of IDs to another. A client asks each server once and
   * combines the results. It may have asked the next coordinator before a move, so the former one lists the IDs too.
   * @throws NO_QUORUM, or NOT_LEADER if this server must list them and has no replica
   */
  readForList(caller: Abortable): Promise<CoordinatorState | undefined>;
  /** Resolves when the transaction of an earlier producer with this ID has ended in all partitions. */
  init(
    request: Asked<"init-producer">,
    authorize: Authorize,
    caller: Abortable,
  ): Promise<ProducerEpoch>;
  /** @returns the number of the open transaction */
  add(request: Asked<"add-partitions">, caller: Abortable): Promise<number>;
  /** Resolves with the producer's next epoch, when all partitions have applied the outcome. */
  end(request: Asked<"decide">, authorize: Authorize, caller: Abortable): Promise<ProducerEpoch>;
  /** Aborts an open transaction, and fences its producer. */
  abort(request: RequestOf<"abort">, caller?: Abortable): Promise<ProducerEpoch>;
  /** Forgets an ID that has no open transaction, so that any producer can use it. */
  delete(name: string, caller: Abortable): Promise<void>;
  /**
   * Deletes a coordinator that is permanently lost, with all transactional IDs. This server must lead the catalogue.
   * @throws TRANSACTION_STATE_INVALID if there is none, or if it has a leader
   */
  deleteLost(caller: Abortable): Promise<void>;
}

/** A list asks this many partitions at the same time. */
export const LISTED_PARTITIONS_AT_ONCE = 256;

export interface ListedTransaction extends DescribedTransaction {
  /** The names of its partition and of its coordinator, unless that was deleted. */
  readonly topic: string;
  readonly coordinator: string | undefined;
}

export interface TransactionList {
  /** The oldest comes first. */
  readonly transactions: readonly ListedTransaction[];
  readonly omittedCount: number;
  /** The names of the partitions that could not be reached. */
  readonly unknown: readonly string[];
}

/** What operators do with transactions. `TransactionService` in the API describes the errors. */
export interface TransactionAdministration {
  /** @param topic a topic or a partition; undefined selects all */
  list(topic: string | undefined, limit: number, caller: Abortable): Promise<TransactionList>;
  /** Has the coordinator abort a transaction that is open in a partition, which this server must lead. */
  abort(topic: string, transaction: string, caller: Abortable): Promise<void>;
  deleteId(name: string, caller: Abortable): Promise<void>;
}
