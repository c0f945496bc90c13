import type { Clock } from "../../../../src/base/environment.ts";
import { partitionOfKey } from "../../../../src/base/partitions.ts";
import { describe, type Entry, RECORD_IDS, type TopicHistory } from "./history.ts";
import { findEarlyExpiry } from "./keys/deadlines.ts";
import type { Witness } from "./witness.ts";

/** A record that an actor has sent, and what the actor was told about it. */
export interface Sent {
  readonly id: string;
  readonly topic: string;
  readonly key: string;
  readonly isDeletion: boolean;
  readonly sentUs: number;
  /** Its own `ttl`. */
  ttlMs?: number;
  /** A Kafka producer has sent it. */
  isFromKafka?: true;
  /** A library or the CLI selects its partition. It also copies a tombstone to the others that have the key. */
  isPlacedByClient?: true;
  /** "unknown" until the actor knows better: the record may be appended once, or not at all. */
  outcome: "unknown" | "acknowledged" | "refused";
  /** Checks the record's condition at the place where it is appended. @returns how it is broken */
  condition?: (topic: TopicHistory, offset: number) => string | undefined;
}

/** A call of `DeleteKeys`. */
interface Deletion {
  readonly topic: string;
  covers(key: string): boolean;
  /** It has no effect on later records. */
  readonly untilUs: number;
}

/** A leader may apply a setting this much later than the witness sees it. */
const SETTING_LAG_US = 2_000_000;

/** Checks that an acknowledged record is stored exactly once, a refused one never, and any other at most once. */
export class Ledger {
  /** Names of topics that `log import` fills. They get records that were sent to other topics. */
  readonly imported = new Set<string>();
  /** By the ID of a delayed record: the earliest time at which it may be released. */
  readonly dueUs = new Map<string, number>();
  readonly deletions: Deletion[] = [];
  readonly #sent = new Map<string, Sent>();
  readonly #stored = new Map<string, string>();
  /** Of tombstones. A client appends them before the original, which may then fail. */
  readonly #copies = new Set<Entry>();
  readonly #clock: Clock;
  readonly #witness: Witness;
  readonly #report: (text: string) => void;

  constructor(clock: Clock, witness: Witness, report: (text: string) => void) {
    this.#clock = clock;
    this.#witness = witness;
    this.#report = report;
    witness.onAppended = (topic, entry) => this.#appended(topic, entry);
  }

  /** Registers a new record. Send its id as the value, or as the header `ID_HEADER` of a tombstone. */
  add(topic: string, key = "", isDeletion = false): Sent {
    const id = `<${this.#sent.size + 1}>`;
    const sentUs = this.#clock.wallUs();
    const sent: Sent = { id, topic, key, isDeletion, sentUs, outcome: "unknown" };
    this.#sent.set(id, sent);
    return sent;
  }

  /** These records were sent in this order, which those of each key must keep. */
  requireOrder(records: readonly Sent[]): void {
    for (const [at, sent] of records.entries()) {
      const later = records.slice(at + 1).filter(({ key }) => key !== "" && key === sent.key);
      sent.condition = (topic, offset) => {
        const first = topic
          .between(0, offset)
          .find((one) => later.some(({ id }) => id === one.content));
        return first && `after ${describe(first)}, which was sent later`;
      };
    }
  }

  /**
   * The record must be in a topic of that name that existed during the call.
   * @param partition that of `offset`; undefined if the response has named none
   */
  acknowledge(sent: Sent, offset?: number, partition?: number): void {
    sent.outcome = "acknowledged";
    const topics = this.#witness
      .named(sent.topic, sent.sentUs)
      .filter((topic) => offset === undefined || topic.partition === partition);
    const isStored = topics.some(({ entries }) => {
      if (offset !== undefined) return entries.get(offset)?.content === sent.id;
      return entries.all.some((entry) => entry.content === sent.id);
    });
    if (isStored || topics.some((topic) => topic.mayHaveUnseen(offset ?? topic.now.nextOffset)))
      return;
    const place = offset === undefined ? "" : ` at offset ${offset} in partition ${partition}`;
    const other = topics.at(-1)?.entries.get(offset ?? -1);
    const instead = other === undefined ? "" : `: ${topics.at(-1)} has ${describe(other)}`;
    this.#report(
      `Record ${sent.id} was acknowledged${place} of ${sent.topic} and is not stored there${instead}`,
    );
  }

  isStored(sent: Sent | undefined): boolean {
    return sent !== undefined && this.#stored.has(sent.id);
  }

  /** The record must never be stored. */
  refuse(sent: Sent): void {
    sent.outcome = "refused";
    const place = this.#stored.get(sent.id);
    if (place !== undefined) this.#report(`Record ${sent.id} was refused, and is ${place}`);
  }

  hasOwnTtl({ content }: Entry): boolean {
    return this.#sent.get(content)?.ttlMs !== undefined;
  }

  /** Whether `DeleteKeys` may have canceled the job. It also does that for a key that has a tombstone already. */
  mayBeCanceled(topic: TopicHistory, job: Entry): boolean {
    const original = topic.entries.get(job.originalOffset ?? job.offset) ?? job;
    return !job.isDeletion && this.#isRequested(topic, original) && topic.hasTombstoneAfter(job);
  }

  #isRequested({ whole }: TopicHistory, { key, timeUs }: Entry): boolean {
    return this.deletions.some(
      (one) => one.topic === whole.name && one.covers(key) && timeUs <= one.untilUs,
    );
  }

  #appended(topic: TopicHistory, entry: Entry): void {
    const sentUsOf = ({ content }: Entry) => this.#sent.get(content)?.sentUs ?? 0;
    const early = findEarlyExpiry(topic, entry, sentUsOf);
    if (early !== undefined) this.#report(`${topic} ${early}`);
    if (entry.cause === "DeleteKeys" && !this.#isRequested(topic, entry))
      this.#report(`${topic} has appended ${describe(entry)}, which no DeleteKeys has covered`);
    if (entry.cause !== undefined) return;
    // Servers write the state and the end of an HTTP stream themselves.
    const isOfServer =
      entry.content.match(RECORD_IDS) === null && /^(\{|stream-)/.test(entry.content);
    if (isOfServer || this.imported.has(topic.whole.name)) return;
    const isCopy = this.#isCopy(topic, entry);
    if (isCopy) this.#copies.add(entry);
    const problem = this.#problemOf(topic, entry, isCopy);
    if (problem !== undefined) this.#report(`${topic} has appended ${describe(entry)}, ${problem}`);
    if (!isCopy) this.#stored.set(entry.content, `at offset ${entry.offset} of ${topic}`);
  }

  #isCopy({ whole, partition }: TopicHistory, { content, isDeletion, key }: Entry): boolean {
    if (!isDeletion || whole.isByKey || !this.#sent.get(content)?.isPlacedByClient) return false;
    return partitionOfKey(Buffer.from(key), whole.partitionCount) !== partition;
  }

  #problemOf(topic: TopicHistory, entry: Entry, isCopy: boolean): string | undefined {
    const { content, key, isDeletion, offset, erases = false } = entry;
    const sent = this.#sent.get(content);
    if (sent?.topic !== topic.whole.name || sent.key !== key || sent.isDeletion !== isDeletion) {
      return "which nobody has sent";
    }
    if (sent.outcome === "refused" && !isCopy) return "which was refused";
    if (erases && sent.isFromKafka) return "which erases although it is Kafka's null value";
    const hasAlwaysErased = topic.moments.every(({ erasesKeys }) => erasesKeys);
    const isOwnDeletion = isDeletion && !sent.isFromKafka;
    if (isOwnDeletion && hasAlwaysErased && !erases) return "which does not erase its key";
    const ttlsMs = ttlsMsOf(topic, sent);
    if (!ttlsMs.includes(entry.ttlMs ?? 0))
      return `whose ttl is ${entry.ttlMs} ms, expected ${ttlsMs.join(" or ")}`;
    // A retry may reach a later topic of the same name. It is a duplicate only if that topic has the record too.
    // After a growth, the original of a tombstone may belong to a partition that has its copy.
    const isSame = (one: Entry) => one.content === content && this.#copies.has(one) === isCopy;
    const earlier = topic.entries.all.find((one) => isSame(one) && one.offset !== offset);
    if (earlier !== undefined) return `which it already has at offset ${earlier.offset}`;
    const other = topic.siblings.find((one) => one !== topic && one.entries.all.some(isSame));
    if (other !== undefined && !isCopy) return `which ${other} has too`;
    return sent.condition?.(topic, offset);
  }
}

/** The values that the field `ttl` may have where the record is stored. 0 stands for none. */
function ttlsMsOf(topic: TopicHistory, { key, isDeletion, ttlMs, sentUs }: Sent): number[] {
  if (ttlMs !== undefined || isDeletion || key === "") return [ttlMs ?? 0];
  const sinceUs = sentUs - SETTING_LAG_US;
  const moments = [topic.before(sinceUs), ...topic.moments.filter((one) => one.timeUs >= sinceUs)];
  return [...new Set(moments.map(({ keyTtlMs = 0 }) => keyTtlMs))];
}
