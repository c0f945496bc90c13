import type { Abortable } from "../../base/abortable.ts";
import type { RecordSpans } from "../../base/bytes.ts";
import { elementAt, ProglogError } from "../../base/errors.ts";
import { LEVELS } from "../../base/features.ts";
import { forEachOf } from "../../base/for-each.ts";
import { topicIdsOf } from "../../base/generations.ts";
import {
  allPartitions,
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
import { EMPTY_RANGE, hasRecords, keyOf, readOnlyOf } from "../../cluster/transactions/parts.ts";
import { topicNotFound, topicReplaced } from "../../topics/definitions/errors.ts";
import type { RecordOptions, UnchangedKeys } from "../../topics/records/appends.ts";
import { partitionRequired } from "../../topics/records/partitioning.ts";
import { isTombstone } from "../../topics/records/record.ts";
import type { ProduceBatch } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";
import { type RequestLimits, TRANSACTION_PARTITIONS_MAX } from "../limits.ts";
import { isDerivedId } from "../log/idempotency-key.ts";
import { findMovedIds, recentCountsOf } from "../log/moved-ids.ts";
import { grownByClient } from "../log/moved-keys.ts";
import type { PlacedRecord } from "../log/produced.ts";
import { mayHaveWritten, renumbered } from "../log/sub-batch.ts";
import type { TopicRequest } from "../operation.ts";
import { fieldError } from "../request-errors.ts";
import { partitionOfKeys } from "../routing/partition-choice.ts";
import { mayBeMisrouted } from "../routing/partition-router.ts";
import { checkIdsDiffer, checkWrittenWhereRead } from "./commit-checks.ts";
import { Deletions } from "./deletions.ts";
import { type Expectation, Expectations, LOOK_UPS_AT_ONCE, type Locate } from "./expectations.ts";
import { type Condition, followSplits, mayBeInherited } from "./inherited-conditions.ts";
import { conditionsOfOthers } from "./moved-keys.ts";

interface PlannedAppend extends TopicRequest, Pick<ProduceBatch, "options"> {
  readonly records: RecordSpans;
  /** The IDs that are derived from it do not select a partition. */
  readonly sharedId?: string | undefined;
  /** The records without a key or an ID follow this key, and not the ID of the transaction. */
  readonly conditionKey?: Uint8Array | undefined;
}

export interface PlannedRequest {
  readonly id: string;
  readonly appends: readonly PlannedAppend[];
  readonly conditions: readonly Condition[];
  readonly expectations?: readonly Expectation[] | undefined;
  readonly refusesPartialDuplicates?: boolean | undefined;
}

interface Part {
  readonly name: string;
  readonly records: Uint8Array[];
  options?: RecordOptions[];
  partitionCount?: number;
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
  /** The results of a transaction whose expectation has failed, and whose records all repeat an ID. By partition ID. */
  readonly #repeats = new Map<number, CommittedPart>();

  constructor(view: ClusterView, request: PlannedRequest, limits: RequestLimits) {
    this.#limits = limits;
    this.#view = view;
    this.#request = request;
  }

  /** Repeats an attempt that has failed without effect while one of the topics has grown. */
  async acrossSplits<T>(attempt: () => Promise<T>, caller: Abortable): Promise<T> {
    for (;;) {
      const before = this.#countPartitions();
      try {
        return await attempt();
      } catch (thrown) {
        if (!(thrown instanceof ProglogError) || mayHaveWritten(thrown)) throw thrown;
        if (mayBeMisrouted(thrown)) await this.#view.confirmCatalogue({ caller });
        if (this.#countPartitions() === before) throw thrown;
      }
    }
  }

  #countPartitions(): number {
    const { appends, conditions, expectations = [] } = this.#request;
    let count = 0;
    for (const { topic } of [...appends, ...conditions, ...expectations])
      count += this.#view.partitioned(topicOfName(topic))?.partitionCount ?? 1;
    return count;
  }

  /**
   * Each call looks the expected keys up again.
   * @throws TOPIC_NOT_FOUND, TOPIC_REPLACED, PARTITION_REQUIRED, KEYS_SPAN_PARTITIONS, FIELD_INVALID, OFFSET_MISMATCH
   */
  async parts(caller: RequestContext): Promise<TransactionPart[]> {
    const { expectations = [] } = this.#request;
    let expected: Expectations | undefined;
    if (expectations.length > 0) {
      const locate = () => new Expectations(this.#view, expectations, this.#locate);
      expected = await this.#withCatalogue(locate, caller);
      await expected.lookUp();
    }
    let { conditions } = this.#request;
    if (conditions.some((one) => mayBeInherited(this.#view, one)))
      conditions = await followSplits(this.#view, conditions);
    await this.#withCatalogue(() => this.#split(conditions, expected), caller);
    const parts = [...this.#parts.values()];
    const isChosen = ({ name }: Part) =>
      this.#view.partitioned(topicOfName(name))?.isByKey === false;
    checkWrittenWhereRead(parts.filter(isChosen));
    if (this.#request.refusesPartialDuplicates) parts.forEach(checkIdsDiffer);
    if (parts.some(({ name }) => grownByClient(this.#view, name))) await this.#coverGrowth(caller);
    const mismatch = expected?.mismatch;
    if (mismatch !== undefined && !(await this.#findRepeats(caller))) {
      // The caller may have derived the expectation from a read that is out of date, and can then try again.
      await this.validate();
      throw mismatch;
    }
    return Array.from(this.#parts, ([partitionId, whole]) => {
      // An ID could expire before the append, which the failed expectation would then not prevent.
      const part = mismatch === undefined ? whole : { conditions: whole.conditions, records: [] };
      return { ...part, partitionId, readOnly: readOnlyOf(part) };
    });
  }

  /** Lets the conditions cover all partitions, and sends each record that repeats an ID to the partition that has that. */
  async #coverGrowth(context: RequestContext): Promise<void> {
    const [view, parts] = [this.#view, [...this.#parts.values()]];
    for (const condition of await conditionsOfOthers(view, parts, context))
      this.#partOf(condition, undefined).conditions.push(condition);
    const moves: [TopicRequest, number, Uint8Array, RecordOptions | undefined][] = [];
    for (const part of parts) {
      const { name, options, records } = part;
      const topic = options && grownByClient(view, name);
      if (options === undefined || topic === undefined) continue;
      const partition = parsePartitionName(name)?.partition ?? 0;
      const recordAt = (index: number) => elementAt(records, index);
      // A caller that chooses partitions may use an ID in each.
      const routed = options.filter(
        ({ index }) => this.#placeOf(recordAt(index)).append?.topic === topic.name,
      );
      const { conditionKey } = this.#request.appends.find((one) => one.topic === topic.name) ?? {};
      const batch = { partition, options: routed, recordAt, conditionKey };
      const found = await findMovedIds(view, topic, recentCountsOf(topic, context), batch, context);
      if (found.length === 0) continue;
      const homes = new Map(found.map((one) => [one.index, one.partition]));
      const optionsAt = new Map(options.splice(0).map((one) => [one.index, one]));
      for (const [index, record] of records.splice(0).entries()) {
        const home = homes.get(index);
        if (home === undefined) addRecord(part, record, optionsAt.get(index));
        else moves.push([{ topic: topic.name }, home, record, optionsAt.get(index)]);
      }
    }
    for (const [topic, home, record, options] of moves)
      addRecord(this.#partOf(topic, home), record, options);
    for (const [id, { conditions, records }] of this.#parts)
      if (conditions.length + records.length === 0) this.#parts.delete(id);
  }

  /** Checks the conditions of the last {@link parts}. @throws KEY_CHANGED, CONDITION_EXPIRED */
  async validate(): Promise<void> {
    const read = [...this.#parts].filter(([, { conditions }]) => conditions.length > 0);
    await Promise.all(
      read.map(([id, { conditions }]) =>
        this.#view.transactions.call(id, "validate", { conditions }),
      ),
    );
  }

  /** Repeats `work` after a failure, because a topic may be newer than this server's catalogue. */
  async #withCatalogue<T>(work: () => T, caller: Abortable): Promise<T> {
    try {
      return work();
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      await this.#view.confirmCatalogue({ caller });
      return work();
    }
  }

  /** @returns whether the transaction has records, and all of them repeat an ID */
  async #findRepeats({ writer }: RequestContext): Promise<boolean> {
    const written = [...this.#parts].filter(([, { records }]) => records.length > 0);
    const hasIds = ({ options = [], records }: Part) =>
      options.filter(({ id }) => id).length === records.length;
    if (written.length === 0 || !written.every(([, part]) => hasIds(part))) return false;
    await forEachOf(written, LOOK_UPS_AT_ONCE, async ([partitionId, { options, records }]) => {
      const batch = { options, records, writer };
      const duplicates = await this.#view.transactions.call(partitionId, "findRepeats", batch);
      if (duplicates !== undefined) this.#repeats.set(partitionId, { ...EMPTY_RANGE, duplicates });
    });
    return this.#repeats.size === written.length;
  }

  nameOf(partitionId: number): string {
    return this.#parts.get(partitionId)?.name ?? "";
  }

  /** An error about a record of a part, with the number that the record has in its append. */
  renumbered(thrown: unknown): unknown {
    if (!(thrown instanceof ProglogError)) return thrown;
    const part = [...this.#parts.values()].find(({ name }) => name === thrown.metadata["topic"]);
    const numbers = (part?.records ?? []).map((record) => this.#placeOf(record).number);
    return renumbered(thrown, numbers);
  }

  /** The append of the request that has a record, and the record's number in it. */
  #placeOf(record: Uint8Array) {
    let number = this.#indexes.get(record) ?? 0;
    for (const append of this.#request.appends) {
      if (number < append.records.count) return { append, number };
      number -= append.records.count;
    }
    return { number };
  }

  /** The result of each record, in the order of the request. It is empty unless all are known. */
  recordsOf(committed: ReadonlyMap<number, CommittedPart>): PlacedRecord[] {
    const results: PlacedRecord[] = Array(this.#indexes.size);
    for (const [partitionId, { name, records }] of this.#parts) {
      if (records.length === 0) continue;
      const part = committed.get(partitionId) ?? this.#repeats.get(partitionId);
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

  #split(conditions: readonly Condition[], expected: Expectations | undefined): void {
    const { appends, id } = this.#request;
    this.#parts.clear();
    this.#indexes.clear();
    this.#repeats.clear();
    const deletions = new Deletions(this.#limits);
    for (const append of appends) {
      const topic = this.#view.partitioned(append.topic);
      const count = topic?.partitionCount;
      const maySplit =
        (topic?.isByKey ?? !parsePartitionName(append.topic)) &&
        this.#view.access.featureLevel >= LEVELS.splits;
      const { conditionKey } = append;
      const ofKeyless =
        count && (conditionKey ? partitionOfKey(conditionKey, count) : partitionOfId(id, count));
      const { bytes, starts, ends } = append.records;
      const optionsAt = append.options && new Map(append.options.map((one) => [one.index, one]));
      for (let at = 0; at < append.records.count; at += 1) {
        const record = bytes.subarray(elementAt(starts, at), elementAt(ends, at));
        this.#indexes.set(record, this.#indexes.size);
        const key = keyOf(record);
        const options = optionsAt?.get(at);
        if (key && topic?.isByKey === false && isTombstone(record)) {
          const partitions =
            expected?.holdersOf(append.topic, key) ?? allPartitions(topic.partitionCount);
          if (partitions.length > 1) deletions.add(topic.name, partitions.length, key, record);
          for (const one of partitions) addRecord(this.#partOf(append, one), record, options);
          // Otherwise no partition has the key, and its hash selects one.
          if (partitions.length > 0) continue;
        }
        if (key) deletions.checkNotDeleted(append.topic, key);
        let partition = ofKeyless;
        if (count && key) {
          const home = expected?.homeOf(append.topic, key) ?? "";
          partition = parsePartitionName(home)?.partition ?? partitionOfKey(key, count);
        } else if (count && options?.id && !isDerivedId(options.id, append.sharedId, at))
          partition = partitionOfId(options.id, count);
        const part = this.#partOf(append, partition);
        if (maySplit && !key && options?.id) part.partitionCount = count ?? 1;
        addRecord(part, record, options);
      }
    }
    const held = expected === undefined || expected.mismatch ? [] : expected.conditions;
    for (const condition of [...conditions, ...held]) {
      const topic = this.#view.partitioned(condition.topic);
      const partition = topic && partitionOfKeys(condition.keys, topic);
      if (typeof partition === "number")
        this.#partOf(condition, partition).conditions.push(condition);
      else if (topic === undefined) this.#partOf(condition, undefined).conditions.push(condition);
      else throw partitionRequired(topic);
    }
  }

  readonly #locate: Locate = ({ topic, topicId = 0 }, partition) => {
    const name = partition === undefined ? topic : partitionName(topic, partition);
    const partitionId = this.#view.transactions.partitionIdOf(name);
    if (partitionId === undefined || isServerTopic(name)) throw topicNotFound(name);
    if (topicId !== 0 && topicId !== partitionId) {
      const whole = this.#view.partitioned(topicOfName(name));
      if (whole === undefined || !topicIdsOf(whole.id, whole.generations).includes(topicId))
        throw topicReplaced(name, partitionId, topicId);
    }
    return { name, partitionId };
  };

  #partOf(request: TopicRequest, partition: number | undefined): Part {
    const { name, partitionId } = this.#locate(request, partition);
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
