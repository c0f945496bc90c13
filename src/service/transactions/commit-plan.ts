import type { Abortable } from "../../base/abortable.ts";
import type { RecordSpans } from "../../base/bytes.ts";
import { elementAt, ProglogError } from "../../base/errors.ts";
import { topicIdsOf } from "../../base/generations.ts";
import {
  parsePartitionName,
  partitionName,
  partitionOfId,
  partitionOfKey,
  topicOfName,
} from "../../base/partitions.ts";
import { isServerTopic } from "../../base/topic-names.ts";
import type { ClusterView } from "../../cluster/cluster-view.ts";
import type {
  CommittedPart,
  TransactionPart,
} from "../../cluster/transactions/cluster-transactions.ts";
import { hasRecords, keyOf, readOnlyOf } from "../../cluster/transactions/parts.ts";
import { topicNotFound, topicReplaced } from "../../topics/definitions/errors.ts";
import type { RecordOptions, UnchangedKeys } from "../../topics/records/appends.ts";
import { partitionRequired } from "../../topics/records/partitioning.ts";
import { isTombstone } from "../../topics/records/record.ts";
import type { ProduceBatch } from "../../topics/topics.ts";
import { type RequestLimits, TRANSACTION_PARTITIONS_MAX } from "../limits.ts";
import type { TopicRequest } from "../operation.ts";
import { fieldError } from "../request-errors.ts";
import { partitionOfKeys } from "../routing/partition-choice.ts";
import { checkIdsDiffer, checkWrittenWhereRead } from "./commit-checks.ts";
import { Deletions } from "./deletions.ts";

interface PlannedAppend extends TopicRequest, Pick<ProduceBatch, "options"> {
  readonly records: RecordSpans;
}

export interface PlannedRequest {
  readonly id: string;
  readonly appends: readonly PlannedAppend[];
  readonly conditions: readonly (TopicRequest & UnchangedKeys)[];
  readonly refusesPartialDuplicates?: boolean | undefined;
}

export interface CommittedRecord {
  readonly partition: number | undefined;
  readonly offset: number;
  readonly isDuplicate: boolean;
}

interface Part {
  readonly name: string;
  readonly records: Uint8Array[];
  options?: RecordOptions[];
  readonly conditions: UnchangedKeys[];
}

/** Splits the records and conditions of a native transaction by partition. */
export class CommitPlan {
  readonly #view: ClusterView;
  readonly #request: PlannedRequest;
  readonly #limits: RequestLimits;
  /** By partition ID. */
  readonly #parts = new Map<number, Part>();
  /** The place of each record in the request. */
  readonly #indexes = new Map<Uint8Array, number>();

  constructor(view: ClusterView, request: PlannedRequest, limits: RequestLimits) {
    this.#limits = limits;
    this.#view = view;
    this.#request = request;
  }

  /** @throws TOPIC_NOT_FOUND, TOPIC_REPLACED, PARTITION_REQUIRED, KEYS_SPAN_PARTITIONS, FIELD_INVALID */
  async parts(caller: Abortable): Promise<TransactionPart[]> {
    try {
      this.#split();
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      // A topic may be newer than this server's catalogue.
      await this.#view.confirmCatalogue({ caller });
      this.#split();
    }
    const parts = [...this.#parts.values()];
    const isChosen = ({ name }: Part) =>
      this.#view.partitioned(topicOfName(name))?.isByKey === false;
    checkWrittenWhereRead(parts.filter(isChosen));
    if (this.#request.refusesPartialDuplicates) parts.forEach(checkIdsDiffer);
    return Array.from(this.#parts, ([partitionId, part]) => ({
      ...part,
      partitionId,
      readOnly: readOnlyOf(part),
    }));
  }

  nameOf(partitionId: number): string {
    return this.#parts.get(partitionId)?.name ?? "";
  }

  /** The result of each record, in the order of the request. It is empty unless all are known. */
  recordsOf(committed: ReadonlyMap<number, CommittedPart>): CommittedRecord[] {
    const results: CommittedRecord[] = Array(this.#indexes.size);
    for (const [partitionId, { name, records }] of this.#parts) {
      if (records.length === 0) continue;
      const part = committed.get(partitionId);
      if (part === undefined) return [];
      const count = hasRecords(part) ? part.lastOffset - part.firstOffset + 1 : 0;
      if (count + part.duplicates.length !== records.length) return [];
      const partition = parsePartitionName(name)?.partition;
      const originals = new Map(part.duplicates.map(({ index, offset }) => [index, offset]));
      let nextOffset = part.firstOffset;
      for (const [at, record] of records.entries()) {
        const isDuplicate = originals.has(at);
        const offset = originals.get(at) ?? nextOffset;
        if (!isDuplicate) nextOffset += 1;
        results[this.#indexes.get(record) ?? 0] = { partition, offset, isDuplicate };
      }
    }
    return results;
  }

  #split(): void {
    const { appends, conditions, id } = this.#request;
    this.#parts.clear();
    this.#indexes.clear();
    const deletions = new Deletions(this.#limits);
    for (const append of appends) {
      const topic = this.#view.partitioned(append.topic);
      const count = topic?.partitionCount;
      const ofKeyless = count && partitionOfId(id, count);
      const { bytes, starts, ends } = append.records;
      const optionsAt = append.options && new Map(append.options.map((one) => [one.index, one]));
      for (let at = 0; at < append.records.count; at += 1) {
        const record = bytes.subarray(elementAt(starts, at), elementAt(ends, at));
        this.#indexes.set(record, this.#indexes.size);
        const key = keyOf(record);
        const options = optionsAt?.get(at);
        if (key && topic?.isByKey === false && isTombstone(record)) {
          for (const one of deletions.add(topic, key, record))
            addRecord(this.#partOf(append, one), record, options);
          continue;
        }
        if (key) deletions.checkNotDeleted(append.topic, key);
        let partition = ofKeyless;
        if (count && key) partition = partitionOfKey(key, count);
        else if (count && options?.id) partition = partitionOfId(options.id, count);
        addRecord(this.#partOf(append, partition), record, options);
      }
    }
    for (const condition of conditions) {
      const topic = this.#view.partitioned(condition.topic);
      const partition = topic && partitionOfKeys(condition.keys, topic);
      if (typeof partition === "number")
        this.#partOf(condition, partition).conditions.push(condition);
      else if (topic === undefined) this.#partOf(condition, undefined).conditions.push(condition);
      else throw partitionRequired(topic);
    }
  }

  #partOf({ topic, topicId = 0 }: TopicRequest, partition: number | undefined): Part {
    const name = partition === undefined ? topic : partitionName(topic, partition);
    const partitionId = this.#view.transactions.partitionIdOf(name);
    if (partitionId === undefined || isServerTopic(name)) throw topicNotFound(name);
    if (topicId !== 0 && topicId !== partitionId) {
      const whole = this.#view.partitioned(topicOfName(name));
      if (whole === undefined || !topicIdsOf(whole.id, whole.generations).includes(topicId))
        throw topicReplaced(name, partitionId, topicId);
    }
    const part = this.#parts.get(partitionId) ?? { name, records: [], conditions: [] };
    if (this.#parts.set(partitionId, part).size <= TRANSACTION_PARTITIONS_MAX) return part;
    throw fieldError(
      "appends",
      `a transaction may use at most ${TRANSACTION_PARTITIONS_MAX} partitions`,
    );
  }
}

function addRecord(part: Part, record: Uint8Array, options: RecordOptions | undefined): void {
  const index = part.records.push(record) - 1;
  if (options === undefined) return;
  part.options ??= [];
  part.options.push({ ...options, index });
}
