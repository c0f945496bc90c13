import { createHash } from "node:crypto";
import { gzipSync } from "node:zlib";
import type { KafkaCodeName } from "../../../../../src/base/kafka-errors.ts";
import { PRODUCE } from "../../../../../src/kafka/gen/messages.ts";
import { compressZstd } from "../../../../../src/platform/codecs/zstd.ts";
import { type BatchOptions, batchOf } from "../../../../kafka/support/batches.ts";
import type { ActorContext } from "../actor-context.ts";
import { ID_HEADER } from "../history.ts";
import type { Sent } from "../ledger.ts";
import { codeOf, type KafkaClient, type Place } from "./client.ts";

/** The last version that addresses topics by name. */
export const PRODUCE_BY_NAME = 12;

/** An attribute of a batch. */
const TRANSACTIONAL = 16;

const CODECS: readonly BatchOptions[] = [
  {},
  { attributes: 1, compress: (records) => gzipSync(records) },
  { attributes: 4, compress: compressZstd },
];

/** A topic stores only batches of 4 KiB and more as they arrive. */
const PADDING_BYTES = 4_200;

interface ProduceOptions extends Pick<BatchOptions, "producer"> {
  readonly version: number;
  readonly acks?: number;
  readonly transactionalId?: string;
}

/**
 * Sends one batch once, and checks an acknowledgement against the history.
 * @returns "unknown" if the batch may have been appended; every code but NONE promises that this attempt was not
 */
export async function produceOnce(
  client: KafkaClient,
  address: string,
  { name, topicId, index }: Pick<Place, "name" | "index"> & Partial<Place>,
  records: readonly Sent[],
  { version, acks = -1, transactionalId, ...options }: ProduceOptions,
): Promise<KafkaCodeName | "unknown"> {
  const { world } = client;
  const codec = world.pick(CODECS);
  const attributes = (codec.attributes ?? 0) | (transactionalId === undefined ? 0 : TRANSACTIONAL);
  const batch = batchOf(records.map(toRecord), { ...options, ...codec, attributes });
  const topicData = [{ name, topicId, partitionData: [{ index, records: batch }] }];
  const request = { transactionalId, acks, timeoutMs: client.policy.serverTimeoutMs, topicData };
  const response = await client.call(address, PRODUCE, request, { version });
  const result = response?.responses[0]?.partitionResponses[0];
  const code = result && codeOf(result);
  const what = `Produce of ${records.map(({ id }) => id)} to ${name} ${index} at ${address}`;
  const producer = JSON.stringify(options.producer);
  world.trace(`${what} by ${producer}: ${code} ${result?.errorMessage ?? result?.baseOffset}`);
  if (result === undefined || code === undefined) return "unknown";
  if (code === "NONE" && batch.length > PADDING_BYTES)
    world.count(`Kafka: large ${codec.compress ? "compressed" : "uncompressed"} batch`);
  if (code === "NONE") acknowledge(world, records, index, result);
  else if (result.baseOffset !== -1) world.report(`${what} got ${code} with an offset`);
  return code === "REQUEST_TIMED_OUT" ? "unknown" : code;
}

function toRecord(sent: Sent) {
  const { id, key, isDeletion, sentUs } = sent;
  sent.isFromKafka = true;
  const fields = { key: key === "" ? null : key, timeMs: Math.floor(sentUs / 1_000) };
  if (!isDeletion) return { ...fields, value: id, headers: paddingOf(id) };
  return { ...fields, value: null, headers: [[ID_HEADER, id] as const, ...paddingOf(id)] };
}

/** A large header for a quarter of the records. It depends only on the ID, so a retry sends the same records. */
function paddingOf(id: string): (readonly [string, string])[] {
  const noise = createHash("shake128", { outputLength: PADDING_BYTES }).update(id).digest();
  return noise.readUInt8() % 4 === 0 ? [["padding", noise.toString("base64")]] : [];
}

/** Kafka's partition 0 is also the only log of a topic that is not partitioned. */
function acknowledge(
  world: ActorContext,
  records: readonly Sent[],
  index: number,
  {
    baseOffset: offset,
    logAppendTimeMs,
  }: { readonly baseOffset: number; readonly logAppendTimeMs: number },
): void {
  for (const [at, sent] of records.entries()) {
    const topics = world.witness
      .named(sent.topic, sent.sentUs)
      .filter(({ partition = 0 }) => partition === index);
    const topic = topics.find((one) => one.writtenAt(offset + at)?.content === sent.id);
    const likely = topic ?? topics.findLast((one) => one.mayHaveUnseen(offset + at));
    // A record of a transaction is acknowledged by its commit.
    if (!world.transactions.has(sent) || likely === undefined)
      world.ledger.acknowledge(sent, offset + at, likely === undefined ? index : likely.partition);
    if (topic?.showsAppendTime && logAppendTimeMs !== topic.appendTimeMsAt(offset + at))
      world.report(
        `Produce of ${sent.id} to ${topic} got the wrong append time ${logAppendTimeMs}`,
      );
    if (topic !== undefined) topic.reportedEnd = Math.max(topic.reportedEnd, offset + at + 1);
  }
}
