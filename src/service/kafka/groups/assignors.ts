/* The assignors of KIP-848. Both return the same assignment when they are given their own result. */

/** `TOPIC_ID/INDEX`. */
export type PartitionKey = string;

export interface TopicPartitions {
  readonly topicId: number;
  readonly partitions: readonly number[];
}

export interface AssignedTopic {
  readonly id: number;
  readonly partitionCount: number;
}

export interface Subscriber {
  /** Orders the members for `range`. It is the same after a static member has restarted. */
  readonly name: string;
  /** Subscribers of the same topic have the same object. */
  readonly topics: readonly AssignedTopic[];
  /** What it was assigned before. No two subscribers have the same partition. */
  readonly previous: ReadonlySet<PartitionKey>;
}

/** Bounds the work of balancing. If no steps are left afterwards, the result is valid, and another call improves it. */
export interface Work {
  stepsLeft: number;
}

/** Returns the partitions of each subscriber, in the same order. */
type Assignor = (subscribers: readonly Subscriber[], work?: Work) => Set<PartitionKey>[];

export const DEFAULT_ASSIGNOR = "uniform";

export const ASSIGNORS: ReadonlyMap<string, Assignor> = new Map([
  [DEFAULT_ASSIGNOR, assignUniformly],
  ["range", assignRanges],
]);

export function keysOf(topics: readonly TopicPartitions[]): Set<PartitionKey> {
  return new Set(
    topics.flatMap(({ partitions, topicId }) => partitions.map((index) => keyOf(topicId, index))),
  );
}

/** Sorted by topic and partition. */
export function byTopic(keys: Iterable<PartitionKey>): TopicPartitions[] {
  const topics = new Map<number, number[]>();
  for (const key of keys) {
    const [topicId = 0, index = 0] = key.split("/").map(Number);
    append(topics, topicId, index);
  }
  return Array.from(topics, ([topicId, partitions]) => ({
    topicId,
    partitions: partitions.sort((left, right) => left - right),
  })).sort((left, right) => left.topicId - right.topicId);
}

export function keyOf(topicId: number, index: number): PartitionKey {
  return `${topicId}/${index}`;
}

function append<Key, Item>(lists: Map<Key, Item[]>, key: Key, item: Item): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [item]);
  else list.push(item);
}

/** A subscriber while its assignment is computed. */
interface Share {
  readonly subscriber: Subscriber;
  readonly partitions: Map<PartitionKey, AssignedTopic>;
}

function sharesOf(subscribers: readonly Subscriber[]) {
  const shares = subscribers.map((subscriber): Share => ({ subscriber, partitions: new Map() }));
  const ofTopics = new Map<AssignedTopic, Share[]>();
  for (const share of shares)
    for (const topic of share.subscriber.topics) append(ofTopics, topic, share);
  const result = () => shares.map(({ partitions }) => new Set(partitions.keys()));
  return { shares, ofTopics, result };
}

/** Topics with the same subscribers and partition count are split alike, so that a member can join them by key. */
function assignRanges(subscribers: readonly Subscriber[]): Set<PartitionKey>[] {
  const { ofTopics, result } = sharesOf(subscribers);
  for (const [topic, shares] of ofTopics) {
    shares.sort((left, right) => (left.subscriber.name < right.subscriber.name ? -1 : 1));
    let next = 0;
    for (const [at, { partitions }] of shares.entries()) {
      const end = next + Math.ceil((topic.partitionCount - next) / (shares.length - at));
      for (; next < end; next += 1) partitions.set(keyOf(topic.id, next), topic);
    }
  }
  return result();
}

/** A partition stays with its member, unless another subscriber of its topic has at least two partitions fewer. */
function assignUniformly(
  subscribers: readonly Subscriber[],
  work: Work = { stepsLeft: Number.POSITIVE_INFINITY },
): Set<PartitionKey>[] {
  const { ofTopics, result, shares } = sharesOf(subscribers);
  const previous = new Map<PartitionKey, Share>();
  for (const share of shares) for (const key of share.subscriber.previous) previous.set(key, share);
  const free = new Map<AssignedTopic, PartitionKey[]>();
  // Topics with few subscribers leave the least choice, so they come first.
  for (const [topic, ofTopic] of [...ofTopics].sort((a, b) => a[1].length - b[1].length)) {
    const subscribed = new Set(ofTopic);
    for (let index = 0; index < topic.partitionCount; index += 1) {
      const key = keyOf(topic.id, index);
      const share = previous.get(key);
      if (share !== undefined && subscribed.has(share)) share.partitions.set(key, topic);
      else append(free, topic, key);
    }
  }
  for (const [topic, keys] of free) distribute(topic, keys, ofTopics.get(topic) ?? []);

  let steps = 0;
  const giveOne = ({ partitions }: Share): boolean => {
    const tried = new Set<AssignedTopic>();
    for (const [key, topic] of partitions) {
      steps += 1;
      if (tried.has(topic)) continue;
      tried.add(topic);
      const candidates = ofTopics.get(topic) ?? [];
      steps += TOPIC_STEPS + candidates.length;
      const receiver = lightest(candidates).partitions;
      if (receiver.size + 2 > partitions.size) continue;
      partitions.delete(key);
      receiver.set(key, topic);
      return true;
    }
    return false;
  };
  // Each move lowers the sum of the squared loads, so this ends. The heaviest member gives first, which moves the least.
  for (let hasMoved = shares.length > 1; hasMoved;) {
    hasMoved = false;
    for (const givers = new Set(shares); givers.size > 0;) {
      const giver = heaviest([...givers]);
      if (giver.partitions.size < lightest(shares).partitions.size + 2) break;
      steps += 2 * givers.size + shares.length;
      if (!giveOne(giver)) {
        givers.delete(giver);
        continue;
      }
      hasMoved = true;
      // The work is counted only after a move, so that every call makes progress.
      work.stepsLeft -= steps;
      steps = 0;
      if (work.stepsLeft <= 0) return result();
    }
  }
  return result();
}

/** Trying a topic takes about as long as comparing this many loads. */
const TOPIC_STEPS = 16;

/** Gives each partition to the first subscriber that has the fewest. */
function distribute(
  topic: AssignedTopic,
  keys: readonly PartitionKey[],
  shares: readonly Share[],
): void {
  const left = keys.values();
  for (let load = lightest(shares).partitions.size; ; load += 1) {
    for (const { partitions } of shares) {
      if (partitions.size > load) continue;
      const { done, value: key } = left.next();
      if (done) return;
      partitions.set(key, topic);
    }
  }
}

function lightest(shares: readonly Share[]): Share {
  return shares.reduce((best, one) => (one.partitions.size < best.partitions.size ? one : best));
}

function heaviest(shares: readonly Share[]): Share {
  return shares.reduce((best, one) => (one.partitions.size > best.partitions.size ? one : best));
}
