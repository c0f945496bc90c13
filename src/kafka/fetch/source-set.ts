import { Wakeup } from "../../base/wakeup.ts";
import type { RequestContext } from "../../service/context.ts";
import type { FetchRequest } from "../gen/messages.ts";
import { Source, type SourceTopic } from "./source.ts";

/** The memory of the set, of a topic, and of a partition with its part of a response. Strings count in addition. */
const ENTRY_BYTES = 512;

/** Every partition is checked this often, because its route also depends on the state of other servers. */
const RECHECK_MS = 10_000;

type NamedTopic = Pick<FetchRequest["topics"][0], "topic" | "topicId">;

/** The partitions of one topic in a response. */
export type SourceGroup = readonly [topic: SourceTopic, sources: readonly Source[]];

/**
 * The partitions that a connection fetches. A Fetch works only on the *active* ones. Any other partition has been
 * authorized for the present caller, has no records at its offset, and has not changed since the client was told about it.
 */
export class SourceSet {
  readonly usesTopicIds: boolean;
  /** Woken when a partition needs a check. */
  readonly wakeup = new Wakeup();
  size = 0;
  readonly #topics = new Map<string, SourceTopic>();
  #active = new Set<Source>();
  #keyLength = 0;
  #requestCount = 0;
  /** What all checks so far have assumed. A change of its grants or credentials replaces the caller's object. */
  #caller: WeakRef<object> | undefined;
  #isolationLevel = 0;
  #rackId = "";
  #recheckMs = Number.NEGATIVE_INFINITY;

  constructor(usesTopicIds: boolean) {
    this.usesTopicIds = usesTopicIds;
  }

  get byteCount(): number {
    const entryCount = 1 + this.#topics.size + this.size;
    return entryCount * ENTRY_BYTES + 2 * (this.#keyLength + this.#rackId.length);
  }

  activate(source: Source): void {
    this.#active.add(source);
    this.wakeup.wake();
  }

  active(matches: (source: Source) => boolean): Source[] {
    const sources: Source[] = [];
    for (const source of this.#active) if (matches(source)) sources.push(source);
    return sources;
  }

  /** Applies a full request. @returns its partitions. As in Kafka, one that is repeated is answered once */
  replace({ topics }: FetchRequest): SourceGroup[] {
    const groups = this.#list(topics);
    if (groups.reduce((sum, [, { length }]) => sum + length, 0) < this.size) {
      for (const source of this.#all())
        if (source.listedIn !== this.#requestCount) this.#remove(source);
    }
    return groups;
  }

  /** Applies an incremental request. */
  update({ forgottenTopicsData, topics }: FetchRequest): void {
    this.#list(topics);
    for (const forgotten of forgottenTopicsData) {
      const topic = this.#topics.get(this.#keyOf(forgotten));
      for (const index of forgotten.partitions) {
        const source = topic?.sources.get(index);
        if (source !== undefined) this.#remove(source);
      }
    }
  }

  /** Makes all partitions need a check, unless the earlier ones are valid for this request. */
  expireChecks({ isolationLevel, rackId }: FetchRequest, context: RequestContext): void {
    const { caller } = context.access;
    const nowMs = context.server.clock.monotonicMs();
    const isAlike = isolationLevel === this.#isolationLevel && rackId === this.#rackId;
    const isAllowed = caller === this.#caller?.deref() && context.refusal === undefined;
    if (isAlike && isAllowed && nowMs < this.#recheckMs) return;
    // The grants of a JWT can be large, and count in no budget here.
    this.#caller = caller && new WeakRef(caller);
    this.#isolationLevel = isolationLevel;
    this.#rackId = rackId;
    this.#recheckMs = nowMs + RECHECK_MS;
    for (const source of this.#all()) source.onChanged();
  }

  /** Call it after a response. */
  rewind(): void {
    for (const source of this.#active) source.rewind();
    this.#active = new Set(this.active(({ hasRecords, needsCheck }) => needsCheck || hasRecords));
  }

  close(): void {
    for (const source of this.#all()) source.unwatch();
  }

  #list(topics: FetchRequest["topics"]): SourceGroup[] {
    this.#requestCount += 1;
    return topics.map((named) => {
      const key = this.#keyOf(named);
      const topic: SourceTopic = this.#topics.get(key) ?? {
        key,
        name: named.topic,
        topicId: named.topicId,
        sources: new Map(),
      };
      const listed: Source[] = [];
      for (const wanted of named.partitions) {
        const source = topic.sources.get(wanted.partition) ?? this.#add(topic, wanted.partition);
        if (source.listedIn === this.#requestCount) continue;
        source.listedIn = this.#requestCount;
        source.want(wanted);
        listed.push(source);
      }
      return [topic, listed];
    });
  }

  #add(topic: SourceTopic, index: number): Source {
    if (topic.sources.size === 0) {
      this.#topics.set(topic.key, topic);
      this.#keyLength += topic.key.length;
    }
    const source = new Source(topic, index, this);
    topic.sources.set(index, source);
    this.#active.add(source);
    this.size += 1;
    return source;
  }

  #remove(source: Source): void {
    const { key, sources } = source.topic;
    source.unwatch();
    sources.delete(source.index);
    this.#active.delete(source);
    this.size -= 1;
    if (sources.size > 0) return;
    this.#topics.delete(key);
    this.#keyLength -= key.length;
  }

  #keyOf({ topic, topicId }: NamedTopic): string {
    return this.usesTopicIds ? topicId : topic;
  }

  *#all(): Iterable<Source> {
    for (const { sources } of this.#topics.values()) yield* sources.values();
  }
}
