import assert from "node:assert/strict";
import { AbortSource } from "../../../src/base/abortable.ts";
import { rethrowBug } from "../../../src/base/bugs.ts";
import { ByteReader, ByteWriter } from "../../../src/base/bytes.ts";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { KafkaError } from "../../../src/base/kafka-errors.ts";
import { MIB } from "../../../src/base/units.ts";
import type {
  CommittedOffsets,
  FoundOffset,
} from "../../../src/cluster/kafka/committed-offsets.ts";
import type { KafkaTopic } from "../../../src/cluster/kafka/kafka-cluster.ts";
import { createCoordinatorMemory } from "../../../src/cluster/memory/coordinator-memory.ts";
import { type KafkaGroupChange, KafkaGroups } from "../../../src/metadata/kafka-groups.ts";
import type { JoinRequest } from "../../../src/service/kafka/groups/classic-group.ts";
import { Coordinator } from "../../../src/service/kafka/groups/coordinator.ts";
import type { ConsumerHeartbeat } from "../../../src/service/kafka/groups/incremental-group.ts";
import type { Requester } from "../../../src/service/kafka/groups/requester.ts";
import { SeededRandom } from "../../../src/testing/random.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { subscriptionOf } from "../support/groups.ts";

export const NEVER = new AbortSource();

export function requesterNamed(owner: string): Requester {
  return {
    owner,
    mayConsume: () => true,
    mayWork: () => true,
    needTopics() {},
    needGroup() {},
    needOwner() {},
  };
}

export const ANYONE = requesterNamed("anyone");

const CLIENT = { clientId: "test", clientHost: "/127.0.0.1", instanceId: undefined };

export function joinRequest(fields: Partial<JoinRequest> = {}): JoinRequest {
  return {
    ...CLIENT,
    memberId: "",
    sessionTimeoutMs: 10_000,
    rebalanceTimeoutMs: 60_000,
    protocolType: "consumer",
    protocols: [{ name: "range", metadata: subscriptionOf(["orders"]) }],
    initialDelayMs: 0,
    canRetryWithId: false,
    canSkipAssignment: true,
    ...fields,
  };
}

/** A heartbeat with epoch 0 subscribes to `orders`. */
export function beatRequest(memberId: string, fields: Partial<ConsumerHeartbeat> = {}) {
  const isJoin = (fields.epoch ?? 0) === 0;
  return {
    ...CLIENT,
    memberId,
    epoch: 0,
    rackId: undefined,
    assignor: undefined,
    rebalanceTimeoutMs: isJoin ? 60_000 : undefined,
    topicNames: isJoin ? ["orders"] : undefined,
    pattern: undefined,
    owned: isJoin ? [] : undefined,
    ...fields,
  };
}

/** Kafka's code of the error, the reason of any other operating error, or `NONE`. */
export async function codeOf(work: () => unknown): Promise<string> {
  try {
    await work();
    return "NONE";
  } catch (error) {
    if (!(error instanceof ProglogError)) throw error;
    return error instanceof KafkaError ? error.code : error.reason;
  }
}

/** Keeps one offset for each group. */
export class FakeOffsets implements CommittedOffsets {
  readonly stored = new Map<string, FoundOffset>();
  changeCount = 0;
  /** Runs after `find` has read the offsets. */
  afterFind = async (): Promise<unknown> => undefined;
  readonly #clock: SimClock;

  constructor(clock: SimClock) {
    this.#clock = clock;
  }

  earliestNowUs = (_lifetimeMs: number) => this.#clock.wallUs();

  change: CommittedOffsets["change"] = async (group, _stamp, changes) =>
    changes.map(({ committed, ...partition }) => {
      this.changeCount += 1;
      const commitTimeUs = this.#clock.wallUs();
      if (committed === undefined) this.stored.delete(group);
      else this.stored.set(group, { ...partition, ...committed, group, commitTimeUs });
      return { status: "fulfilled", value: undefined };
    });

  read: CommittedOffsets["read"] = () => assert.fail("The coordinator itself reads no offsets");

  find: CommittedOffsets["find"] = async (group) => {
    const found = [...this.stored.values()].filter((one) => one.group === group);
    await this.afterFind();
    return found;
  };

  findPending: CommittedOffsets["findPending"] = async () => [];

  groups: CommittedOffsets["groups"] = async () =>
    new Map(Array.from(this.stored, ([group, one]) => [group, { ...one, topics: [one.topic] }]));
}

/** A catalogue in memory, with one coordinator after another. */
export class FakeCluster {
  readonly clock = new SimClock();
  readonly offsets = new FakeOffsets(this.clock);
  readonly topics = new Map<string, KafkaTopic>();
  readonly writes: KafkaGroupChange[] = [];
  readonly warnings: string[] = [];
  stored = new KafkaGroups();
  coordinator: Coordinator;
  /** Lets a test delay a write, or fail it before or after `apply`. */
  write = async (apply: () => void): Promise<void> => apply();
  /** Lets a test replace the coordinator without its knowledge. */
  confirm = async (): Promise<void> => {};
  readonly #random = new SeededRandom(1);
  readonly #memoryBytesMax: number;
  #ended = new AbortSource();
  #term = 0;
  #topicId = 0;

  constructor(memoryBytesMax = 256 * MIB) {
    this.#memoryBytesMax = memoryBytesMax;
    this.createTopic("orders", 4);
    this.coordinator = this.failOver();
  }

  createTopic(name: string, partitionCount: number): void {
    this.#topicId += 1;
    this.topics.set(name, { name, partitionCount, id: this.#topicId });
  }

  /** The new coordinator starts from a snapshot. @param unusedMs the time from its election to its first request */
  failOver(unusedMs = 0): Coordinator {
    this.#ended.abort(new ProglogError("NOT_LEADER", "The term has ended"));
    const ended = new AbortSource();
    this.#ended = ended;
    this.#term += 1;
    const writer = new ByteWriter();
    this.stored.write(writer);
    this.stored = new KafkaGroups();
    this.stored.read(new ByteReader(writer.finish()));
    const save = (change: KafkaGroupChange) =>
      this.write(() => {
        if (ended.reason !== undefined) throw ended.reason;
        this.writes.push(change);
        assert.equal(this.stored.change(change), undefined);
      });
    const startMs = this.clock.monotonicMs() - unusedMs;
    const term = { term: this.#term, startMs, random: this.#random, ended, save, end() {} };
    this.coordinator = new Coordinator({
      term: {
        ...term,
        groups: () => this.stored.all,
        confirm: () => this.confirm(),
        tolerate: rethrowBug,
      },
      offsets: this.offsets,
      memory: createCoordinatorMemory({ kafkaGroupBytesMax: this.#memoryBytesMax }),
      clock: this.clock,
      logger: {
        ...SILENT_LOGGER,
        warn: (_message, fields) => this.warnings.push(`${fields?.["why"]}`),
        error: (_message, _fields, error) => assert.ifError(error),
      },
      findTopic: (name) => this.topics.get(name),
      topicNames: () => [...this.topics.keys()],
    });
    return this.coordinator;
  }
}
