/*
 * The rules of the coordinator of Kafka's transactions (KIP-98, KIP-360 and KIP-890). Each is decided when its command is
 * applied. A transaction is open, then decided, and complete when all participants have applied the decision. Its
 * producer can begin the next one only then.
 */

import { assert } from "../../base/errors.ts";
import { type Refusal, refuse } from "../definitions/errors.ts";
import type {
  ProducerEpoch,
  TransactionalProducer,
  TransactionCommand,
  UsedTopic,
} from "./commands.ts";
import type { DecisionTable } from "./decisions.ts";
import { pending } from "./errors.ts";
import type { IdLimits } from "./id-limits.ts";
import type { TransactionalId, TransactionalIdTable } from "./transactional-ids.ts";

/** An epoch has 16 bits with a sign, and clients reserve the highest. After this one, the producer gets a new ID. */
const EPOCH_MAX = 32_766;

/** An ID that has used more topics forgets them when its next transaction begins. */
const REMEMBERED_TOPICS_MAX = 256;

export interface CoordinatorState {
  readonly transactionalIds: TransactionalIdTable;
  readonly decisions: DecisionTable;
}

/** The state of the transactional ID after a command. */
export type IdOutcome =
  { readonly kind: "transactional-id"; readonly id: TransactionalId } | Refusal;

type Cause = NonNullable<TransactionalId["previous"]>["cause"];

const CHANGED = pending("another request has changed the transactional ID");
const INCOMPLETE = pending("the previous transaction is still being completed");

/** Aborts an open transaction and raises the epoch. A running producer passes its epoch as `claimed`. */
export function initProducer(
  state: CoordinatorState,
  command: TransactionCommand<"init-producer">,
  clockUs: number,
): IdOutcome {
  const { name, owner, scope, timeoutMs, claimed, spareProducerId } = command;
  const known = state.transactionalIds.all.get(name);
  if (command.revision !== (known?.revision ?? 0)) return CHANGED;
  const given = { name, owner, scope, timeoutMs, usedUs: clockUs, revision: command.revision + 1 };
  if (known === undefined) {
    if (claimed !== undefined && state.transactionalIds.evictedUs > 0) {
      const why = "its ID may have been evicted, so the producer must restart";
      return refuse("TRANSACTION_FENCED", { transactionalId: name, why });
    }
    const unused = { topics: [], previous: undefined, open: undefined, last: undefined };
    return admit(state, { ...given, ...unused, producerId: spareProducerId, epoch: 0 }, command);
  }
  if (claimed !== undefined && !isSame(claimed, known)) {
    if (!isSame(claimed, known.previous)) return fenced(known, claimed);
    // The producer has not learned its present epoch, or this request was delayed.
    return accepted(known);
  }
  const id = raised(decided(state, known, false), spareProducerId, claimed && "init");
  return store(state, { ...id, ...given });
}

/** Returns the ID if `producer` may add something to a transaction now. */
export function findProducer(
  state: CoordinatorState,
  producer: TransactionalProducer,
  owner: string,
): IdOutcome {
  const known = state.transactionalIds.all.get(producer.name);
  if (known === undefined || !isSame(producer, known)) return outdated(known, producer);
  if (known.owner !== owner) return notFound(producer.name);
  return isComplete(state, known) ? accepted(known) : INCOMPLETE;
}

export function addPartitions(
  state: CoordinatorState,
  command: TransactionCommand<"add-partitions">,
  clockUs: number,
): IdOutcome {
  const found = findProducer(state, command.producer, command.owner);
  if (found.kind === "refused") return found;
  const { id } = found;
  if (id.open === undefined && !command.mayBegin) return invalid(id, "no transaction is open");
  const open = {
    number: id.open?.number ?? state.transactionalIds.takeNumber(clockUs),
    beginUs: id.open?.beginUs ?? clockUs,
    partitionIds: [...new Set([...(id.open?.partitionIds ?? []), ...command.partitionIds])],
  };
  assert(open.number > (id.last?.number ?? 0), "The transaction number %s is reused", open.number);
  const forgetsTopics = id.open === undefined && id.topics.length > REMEMBERED_TOPICS_MAX;
  const topics = withTopics(forgetsTopics ? [] : id.topics, command.topics);
  const revision = id.revision + Number(topics !== id.topics);
  return admit(state, { ...id, open, topics, revision, usedUs: clockUs }, command);
}

/** Commits or aborts. A repeated request is recognized by its epoch and its outcome, in either version of the protocol. */
export function decide(
  state: CoordinatorState,
  command: TransactionCommand<"decide">,
  clockUs: number,
): IdOutcome {
  const { producer, isCommitted, raisesEpoch } = command;
  const known = state.transactionalIds.all.get(producer.name);
  if (known === undefined) return notFound(producer.name);
  if (command.revision !== known.revision) return CHANGED;
  if (!isSame(producer, known)) return decideAgain(known, command);
  if (command.number !== (known.open?.number ?? 0)) return CHANGED;
  if (known.open === undefined) {
    const isRepeated = known.last?.isOfThisEpoch && known.last.isCommitted === isCommitted;
    // In version 2, a producer aborts without knowing whether any of its batches has arrived.
    const fencesBatches = raisesEpoch && !isCommitted;
    if (!isRepeated && !fencesBatches) return invalid(known, "no transaction is open");
  }
  const id = { ...decided(state, known, isCommitted), usedUs: clockUs };
  const cause = isCommitted ? "commit" : "abort";
  return store(state, raisesEpoch ? raised(id, command.spareProducerId, cause) : id);
}

function decideAgain(known: TransactionalId, command: TransactionCommand<"decide">): IdOutcome {
  const { producer, isCommitted, raisesEpoch } = command;
  switch (isSame(producer, known.previous) ? known.previous?.cause : undefined) {
    case "commit":
      return isCommitted ? accepted(known) : invalid(known, "the transaction was committed");
    case "abort":
      return isCommitted ? invalid(known, "the transaction was aborted") : accepted(known);
    case "timeout":
      // Only a response of version 2 can tell the producer its new epoch.
      return raisesEpoch && !isCommitted ? accepted(known) : fenced(known, producer);
    default:
      return outdated(known, producer);
  }
}

export function forceAbort(
  state: CoordinatorState,
  { name, number, spareProducerId }: TransactionCommand<"force-abort">,
  clockUs: number,
): IdOutcome {
  const known = state.transactionalIds.all.get(name);
  if (known === undefined) return notFound(name);
  if (known.last?.number === number)
    return known.last.isCommitted
      ? invalid(known, "the transaction was committed")
      : accepted(known);
  if (known.open?.number !== number) return invalid(known, "the transaction is not open");
  const id = raised(decided(state, known, false), spareProducerId, "timeout");
  return store(state, { ...id, usedUs: clockUs });
}

export function deleteId(state: CoordinatorState, name: string): IdOutcome {
  const known = state.transactionalIds.all.get(name);
  if (known === undefined) return notFound(name);
  if (known.open !== undefined) return invalid(known, "it has an open transaction");
  if (!isComplete(state, known)) return INCOMPLETE;
  state.transactionalIds.delete(name);
  return accepted(known);
}

export function invalid({ name }: TransactionalId, why: string): Refusal {
  return refuse("TRANSACTION_STATE_INVALID", { transactionalId: name, why });
}

/** Records the decision about the open transaction, if there is one. The caller must store the result. */
function decided({ decisions }: CoordinatorState, id: TransactionalId, isCommitted: boolean) {
  if (id.open === undefined) return id;
  const { number, partitionIds } = id.open;
  assert(!decisions.pending.has(number), "Transaction %s is decided twice", number);
  decisions.add({ number, isCommitted, partitionIds });
  return { ...id, open: undefined, last: { number, isCommitted, isOfThisEpoch: true } };
}

/** @param cause undefined fences the present epoch permanently */
function raised(id: TransactionalId, spareProducerId: number, cause: Cause | undefined) {
  assert(id.open === undefined, "An epoch ends before its transaction is decided");
  const { producerId, epoch } = id;
  const next = epoch < EPOCH_MAX ? { epoch: epoch + 1 } : { producerId: spareProducerId, epoch: 0 };
  const last = id.last && { ...id.last, isOfThisEpoch: false };
  return { ...id, ...next, last, previous: cause && { producerId, epoch, cause } };
}

/** Returns `known` itself if it has all of `added`. */
function withTopics(known: readonly UsedTopic[], added: readonly UsedTopic[]) {
  const all = new Map([...known, ...added].map((one) => [`${one.isSource} ${one.topic}`, one]));
  return all.size === known.length ? known : [...all.values()];
}

function isComplete({ decisions }: CoordinatorState, { last }: TransactionalId): boolean {
  return last === undefined || !decisions.pending.has(last.number);
}

function isSame(left: ProducerEpoch, right: ProducerEpoch | undefined): boolean {
  return left.producerId === right?.producerId && left.epoch === right.epoch;
}

function admit(state: CoordinatorState, id: TransactionalId, limits: IdLimits): IdOutcome {
  const mayEvict = (other: TransactionalId) => isComplete(state, other);
  return state.transactionalIds.admit(id, limits, mayEvict) ?? accepted(id);
}

function store(state: CoordinatorState, id: TransactionalId): IdOutcome {
  state.transactionalIds.set(id);
  return accepted(id);
}

function accepted(id: TransactionalId): IdOutcome {
  return { kind: "transactional-id", id };
}

function outdated(known: TransactionalId | undefined, producer: TransactionalProducer): Refusal {
  return known === undefined ? notFound(producer.name) : fenced(known, producer);
}

function fenced(known: TransactionalId, producer: ProducerEpoch): Refusal {
  const isTimedOut = isSame(producer, known.previous) && known.previous?.cause === "timeout";
  const why = isTimedOut
    ? "its transaction has timed out, or an operator has aborted it"
    : "the ID has a newer epoch";
  return refuse("TRANSACTION_FENCED", { transactionalId: known.name, why });
}

function notFound(transactionalId: string): Refusal {
  return refuse("TRANSACTION_NOT_FOUND", { transactionalId });
}
