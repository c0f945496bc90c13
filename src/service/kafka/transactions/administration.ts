/* Listing, describing and aborting transactions, for Kafka's tools. */
import { mayDo } from "../../../access/caller.ts";
import { ProglogError } from "../../../base/errors.ts";
import { KafkaError } from "../../../base/kafka-errors.ts";
import { parsePartitionName, topicOfName } from "../../../base/partitions.ts";
import { pause } from "../../../base/pause.ts";
import { topicNotFound } from "../../../topics/definitions/errors.ts";
import type { ProducerEpoch } from "../../../topics/transactions/commands.ts";
import type { CoordinatorState } from "../../../topics/transactions/kafka-rules.ts";
import type { TransactionalId } from "../../../topics/transactions/transactional-ids.ts";
import type { RequestContext } from "../../context.ts";
import type { NodeSource } from "../../node-source.ts";
import { ANYWHERE, AT_LEADER_ONLY, operation, type TopicRequest } from "../../operation.ts";
import { compilePattern, loadPatternCompiler } from "../groups/pattern-compiler.ts";
import { TURN_STEPS } from "../groups/topic-patterns.ts";
import { IdAccess, outputsOf } from "./id-access.ts";

/** Kafka's names. The last two never occur here. */
export const TRANSACTION_STATES = [
  "Empty",
  "Ongoing",
  "PrepareCommit",
  "PrepareAbort",
  "CompleteCommit",
  "CompleteAbort",
  "PrepareEpochFence",
  "Dead",
] as const;

type TransactionState = (typeof TRANSACTION_STATES)[number];

/** The cost of authorizing an ID, and each of its topics, in the steps of matching a pattern. */
const CHECK_STEPS = 200;

/** An empty filter, or a negative duration, selects all. */
interface ListRequest {
  readonly states: ReadonlySet<string>;
  readonly producerIds: ReadonlySet<number>;
  readonly openMsMin: number;
  readonly pattern: string;
}

interface MarkerRequest extends TopicRequest, ProducerEpoch {
  readonly isCommitted: boolean;
}

export const LIST_TRANSACTIONAL_IDS = operation(
  ANYWHERE,
  async ({ view }, request: ListRequest, context) => {
    const { clock } = context.server;
    const access = new IdAccess(view, context);
    access.needSomeTopic();
    if (request.pattern !== "") await loadPatternCompiler();
    const expression = request.pattern === "" ? undefined : compilePattern(request.pattern);
    const coordinator = await view.transactions.kafka.readForList(context);
    if (coordinator === undefined) return [];
    const nowUs = clock.wallUs();
    const listed: { name: string; producerId: number; state: TransactionState }[] = [];
    let steps = 0;
    for (const id of coordinator.transactionalIds.all.values()) {
      const { name, producerId } = id;
      const state = stateOf(coordinator, id);
      if (
        isSelected(id, state, request, nowUs) &&
        access.mayUse(id) &&
        expression?.matches(name) !== false
      )
        listed.push({ name, producerId, state });
      steps +=
        CHECK_STEPS * (1 + id.topics.length) + id.name.length * (expression?.programSize() ?? 0);
      if (steps < TURN_STEPS) continue;
      steps = 0;
      await pause(clock, 0);
      if (context.reason !== undefined) throw context.reason;
    }
    return listed;
  },
);

/** Has a description or an error for each ID. A response has only codes, so each kind of error is created once. */
export const DESCRIBE_TRANSACTIONAL_IDS = operation(
  ANYWHERE,
  async ({ view }, { names }: { readonly names: readonly string[] }, context) => {
    const access = new IdAccess(view, context);
    access.needSomeTopic();
    const coordinator = await view.transactions.kafka.read(context);
    const missing = new KafkaError(
      "TRANSACTIONAL_ID_NOT_FOUND",
      "TRANSACTION_NOT_FOUND",
      "The transactional ID does not exist",
    );
    let denied: ProglogError | undefined;
    return names.map((name) => {
      const id = coordinator.transactionalIds.all.get(name);
      if (id === undefined) return missing;
      if (denied !== undefined && !access.mayUse(id)) return denied;
      try {
        access.needId(id);
      } catch (thrown) {
        denied = context.toError(thrown);
        return denied;
      }
      const partitions = outputsOf(view, id)
        .map((topic) => parsePartitionName(topic) ?? { topic, partition: 0 })
        .filter(({ topic }) => access.mayKnow(topic));
      return { id, state: stateOf(coordinator, id), partitions };
    });
  },
);

export const DESCRIBE_KAFKA_PRODUCERS = operation(
  AT_LEADER_ONLY,
  async (node, request: TopicRequest, context) => {
    const { kafkaProducers, transactions } = await readProducers(node, request, context);
    // Any writer that knows the ID of an idempotent producer can make its batches look like duplicates.
    const { caller } = context.access;
    const showsAll = caller === undefined || mayDo(caller, "manage", topicOfName(request.topic));
    return kafkaProducers.describe(transactions).filter((one) => showsAll || one.isTransactional);
  },
);

/** Aborts the transaction that a producer has open in the partition. Its coordinator does so in all partitions. */
export const WRITE_MARKER = operation(
  { ...AT_LEADER_ONLY, isWrite: true },
  async (node, request: MarkerRequest, context) => {
    if (request.isCommitted)
      throw new KafkaError(
        "INVALID_REQUEST",
        "FIELD_INVALID",
        "Only its producer can commit a transaction",
      );
    const open = (await readProducers(node, request, context)).transactions.openOf(
      request.producerId,
    );
    if (open?.producer === undefined)
      throw new ProglogError(
        "TRANSACTION_STATE_INVALID",
        "The producer has no open transaction in the partition",
      );
    if (open.producer.epoch !== request.epoch)
      throw new ProglogError("TRANSACTION_FENCED", "The open transaction has another epoch");
    const { coordinatorId, number } = open.key;
    await node.view.transactions.call(coordinatorId, "abort", { name: open.producer.name, number });
  },
);

async function readProducers(node: NodeSource, request: TopicRequest, caller: RequestContext) {
  const topic = node.topicOf(request);
  await topic.confirm({ caller });
  const state = node.view.kafka.producerState(topic.info.id);
  if (state === undefined) throw topicNotFound(request.topic);
  return state;
}

function isSelected(
  { open, producerId }: TransactionalId,
  state: TransactionState,
  { openMsMin, producerIds, states }: ListRequest,
  nowUs: number,
): boolean {
  const isOldEnough =
    openMsMin < 0 || (open !== undefined && Math.max(0, nowUs - open.beginUs) >= openMsMin * 1_000);
  return (
    isOldEnough &&
    (producerIds.size === 0 || producerIds.has(producerId)) &&
    (states.size === 0 || states.has(state))
  );
}

function stateOf(
  { decisions }: CoordinatorState,
  { last, open, previous }: TransactionalId,
): TransactionState {
  if (open !== undefined) return "Ongoing";
  const outcome = last?.isCommitted ? "Commit" : "Abort";
  if (last !== undefined && decisions.pending.has(last.number)) return `Prepare${outcome}`;
  if (last?.isOfThisEpoch) return `Complete${outcome}`;
  if (previous === undefined || previous.cause === "init") return "Empty";
  return previous.cause === "commit" ? "CompleteCommit" : "CompleteAbort";
}
