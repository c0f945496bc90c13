import { hasReason } from "../../base/errors.ts";
import { topicOfName } from "../../base/partitions.ts";
import { ERASE_ON } from "../../base/setting-definitions.ts";
import type { Claim } from "../../cluster/transactions/messages.ts";
import { refusalError, refuse } from "../../topics/definitions/errors.ts";
import { showsAppendTime } from "../../topics/definitions/kafka-configs.ts";
import { ownedId } from "../../topics/producers/producer-owners.ts";
import type { Acknowledgement, Partition } from "../../topics/topics.ts";
import { ANY_PART, wideUse } from "../access/topic-use.ts";
import type { RequestLimits } from "../limits.ts";
import { type AppendRequest, checkOnce, meterAppend, useOfBatch } from "../log/append.ts";
import { auditDeletions, deletedKeysOf } from "../log/deleted-keys.ts";
import { AT_LEADER_ONLY, type Operation, operation, withUse } from "../operation.ts";
import { NullKeysError } from "./null-keys.ts";
import { ownerOf } from "./transactions/id-access.ts";
import { checkProducer } from "./transactions/names.ts";

export interface KafkaAppendRequest extends AppendRequest {
  /** At least one record has a null key, as opposed to an empty one. */
  readonly hasNullKey: boolean;
  /** Tells the applications of one caller apart when room for producers is short. */
  readonly clientId: string;
  /** Set if the batch belongs to a transaction. */
  readonly claim?: Omit<Claim, "owner"> | undefined;
}

export interface KafkaAcknowledgement {
  /** The offset of the batch's first record. */
  readonly firstOffset: number;
  readonly logStartOffset: number;
  /** Undefined unless the topic has `LogAppendTime`. */
  readonly appendTimeMs: number | undefined;
}

/**
 * Kafka's producers limit the bytes of a batch, but not its records. This many of the smallest fit into Kafka's default
 * of 1 MiB. A batch is appended in one turn of the event loop, so the limit also bounds how long other work waits.
 */
const BATCH_RECORDS_MIN = 150_000;

const TO_THIS_LEADER = { ...AT_LEADER_ONLY, isWrite: true };

/** Checks that this server leads a partition, and that the caller may append to some part of it. */
export const CHECK_KAFKA_APPEND = operation(
  withUse(TO_THIS_LEADER, () => ANY_PART),
  async (node, request, { access }) => {
    const { info, partition } = node.topicOf(request);
    const { settings } = info;
    return {
      keepsBatches: settings.compression === 1 && settings.stampWriter !== 1,
      checksKeys: partition?.topic.isByKey === true || access.narrowUse !== undefined,
      showsAppendTime: showsAppendTime(settings),
    };
  },
);

/** Appends a batch of a Kafka producer, all of it or nothing. Batches are appended in the order of the calls. */
export const KAFKA_APPEND: Operation<KafkaAppendRequest, KafkaAcknowledgement> = {
  ...withUse(TO_THIS_LEADER, (request: KafkaAppendRequest, limits) =>
    request.claim === undefined
      ? useOfBatch(request, kafkaLimits(limits))
      : wideUse("use transactions"),
  ),

  async serve(node, request, context) {
    checkOnce(request, kafkaLimits(context.server.limits));
    const { claim } = request;
    if (claim !== undefined) checkProducer(claim.producer);
    const topic = node.topicOf(request);
    if (request.hasNullKey && topic.info.effectiveSettings.compaction === 1)
      throw new NullKeysError(request.topic, request.records);
    // In the other modes, a null value erases nothing.
    const erases = request.mayHaveTombstones && topic.info.settings.eraseDeletedKeys === ERASE_ON;
    if (erases)
      context.server.guard?.allowDeletion(context, topicOfName(request.topic), () =>
        deletedKeysOf(request).filter((key) => key !== ""),
      );
    // After the append, the status could fail although the batch has been committed.
    const { firstOffset: logStartOffset } = topic.status();
    const { span } = context;
    const owner = context.access.producerOwner;
    const options = { caller: context, span, sender: context, owner };
    const batch = { ...request, isFromKafka: true };
    const append = () =>
      claim === undefined
        ? topic.produce(batch, options)
        : node.view.transactions.enlist(
            topic.info.id,
            { ...claim, owner: ownerOf(context) },
            (transaction) => appendEnlisted(topic, { ...batch, transaction }, options),
          );
    const appending =
      request.kafkaProducer === undefined
        ? append()
        : node.view.kafka.admitProducer(
            topic.info.id,
            {
              id: ownedId(owner, request.kafkaProducer.id),
              caller: ownerOf(context),
              clientId: request.clientId,
            },
            append,
          );
    if (erases) auditDeletions(request.topic, request, appending, context);
    const { appendTimeUs, firstOffset } = await appending;
    const appendTimeMs = showsAppendTime(topic.info.settings)
      ? Math.floor(appendTimeUs / 1_000)
      : undefined;
    return { firstOffset, logStartOffset, appendTimeMs };
  },

  meterRequest: meterAppend,
};

/**
 * In version 2 of the protocol, the sequence numbers of each transaction begin at 0. A partition that lacks the earlier
 * batches, as after its topic was recreated, must not resume the producer: it would commit only a part of the transaction.
 * Each transaction also has its own epoch, so a first batch cannot be left over from an earlier one.
 */
function appendEnlisted(
  topic: Partition,
  batch: KafkaAppendRequest,
  options: Parameters<Partition["produce"]>[1],
): Promise<Acknowledgement> {
  const { claim, kafkaProducer: producer } = batch;
  if (claim?.mode !== "begin" || producer === undefined) return topic.produce(batch, options);
  const kafkaProducer = { ...producer, mayResume: producer.sequence === 0 };
  return topic.produce({ ...batch, kafkaProducer }, options).catch((thrown: unknown) => {
    if (!hasReason(thrown, "PRODUCER_UNKNOWN")) throw thrown;
    const gap = { producerId: producer.id, sequence: producer.sequence, expectedSequence: 0 };
    throw refusalError(refuse("SEQUENCE_GAP", gap), topic.info.name);
  });
}

function kafkaLimits(limits: RequestLimits): RequestLimits {
  return { ...limits, batchRecordsMax: Math.max(limits.batchRecordsMax, BATCH_RECORDS_MIN) };
}
