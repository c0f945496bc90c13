/** What a scenario of the comparison is, and the requests with which it observes a server. */
import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import { KAFKA_CODES } from "../../../../../src/base/kafka-errors.ts";
import {
  DELETE_RECORDS,
  FETCH,
  LIST_OFFSETS,
  METADATA,
  PRODUCE,
} from "../../../../../src/kafka/gen/messages.ts";
import type { ApiSpec, Init } from "../../../../../src/kafka/wire/schema.ts";
import { batchOf, readBatches, type TestRecord } from "../../../../kafka/support/batches.ts";
import { ConnectionClosed } from "../../../../kafka/support/wire-client.ts";
import type { ClusterNode } from "../../../../support/child-process/cluster-node.ts";
import type { Driver } from "../driver.ts";
import { createTopic, request } from "../tools/requests.ts";

/**
 * A scenario runs once on each server, and notes what it sees. It states no expected results: those of Kafka are the
 * expectation. It throws only if it cannot reach the state that it is about.
 */
export interface Scenario {
  readonly name: string;
  /** The name of the real client that it uses, if any. */
  readonly client?: string;
  run(server: ServerUnderTest, driver: Driver | undefined): Promise<void>;
}

export const EARLIEST = -2;
export const LATEST = -1;
export const HIGHEST_TIME = -3;

/** How long a change may take to show. Both servers check retention and compaction every second. */
const EFFECT_MS_MAX = 60_000;
const POLL_MS = 250;

const CODE_NAMES = new Map<number | undefined, string>([
  ...Object.entries(KAFKA_CODES).map(([name, code]) => [code, name] as const),
  // Only Kafka sends these.
  [18, "RECORD_LIST_TOO_LARGE"],
  [59, "UNKNOWN_PRODUCER_ID"],
  [75, "UNKNOWN_LEADER_EPOCH"],
]);

/** Returns the name of an error code as the manual writes it, or `success` if there is no error. */
export function outcome(item: { readonly errorCode: number } | undefined, success = "accepted") {
  assert.ok(item !== undefined, "The response lacks an item of the request");
  if (item.errorCode === 0) return success;
  return `\`${CODE_NAMES.get(item.errorCode) ?? item.errorCode}\``;
}

/** Repeats `observe` until it returns `awaited`, or the time is over. @returns its last result */
export function settled<T>(awaited: T, observe: () => Promise<T>, msMax = EFFECT_MS_MAX) {
  return repeatUntil((result) => result === awaited, observe, msMax);
}

async function repeatUntil<T>(
  isFinal: (result: T) => boolean,
  observe: () => Promise<T>,
  msMax: number,
) {
  const endMs = performance.now() + msMax;
  for (;;) {
    const result = await observe();
    if (isFinal(result) || performance.now() > endMs) return result;
    await pause(POLL_MS);
  }
}

/** Whether a response, or one of its items, has the error COORDINATOR_LOAD_IN_PROGRESS. */
function isLoading(part: unknown): boolean {
  if (typeof part !== "object" || part === null || part instanceof Uint8Array) return false;
  if ("errorCode" in part && part.errorCode === KAFKA_CODES.COORDINATOR_LOAD_IN_PROGRESS)
    return true;
  return Object.values(part).some(isLoading);
}

/** Returns a batch whose records have the current time, unless they have their own. */
export function recentBatch(...[records, options]: Parameters<typeof batchOf>): Buffer {
  const timeMs = Date.now();
  const withTime = (one: string | Partial<TestRecord>) =>
    typeof one === "string" ? { value: one, timeMs } : { timeMs, ...one };
  return batchOf(records.map(withTime), options);
}

/** One server during one scenario. Methods without a partition use partition 0. */
export class ServerUnderTest {
  readonly address: string;
  /** proglog's own API. Undefined for Kafka. */
  readonly native: ClusterNode["calls"] | undefined;
  readonly results = new Map<string, string>();

  constructor(address: string, native?: ClusterNode["calls"]) {
    this.address = address;
    this.native = native;
  }

  /** @param name of the case. If the servers differ in it, the manual has a row with this name */
  note(name: string, result: string | number | boolean | undefined): void {
    assert.ok(result !== undefined, `The case "${name}" has no result`);
    assert.ok(!this.results.has(name), `Two cases are named "${name}"`);
    this.results.set(name, result === true ? "yes" : result === false ? "no" : `${result}`);
  }

  /**
   * Sends a request on a new connection. Like every client, it repeats the request while the coordinator is loading.
   * On a busy machine, proglog reports that until the new topics of the other scenarios have their leaders.
   */
  async call<Request, Response>(
    spec: ApiSpec<Request, Response>,
    fields: NoInfer<Init<Request>>,
    version = spec.last,
  ): Promise<Response> {
    const send = () => request(this.address, spec, fields, version);
    return await repeatUntil((response) => !isLoading(response), send, EFFECT_MS_MAX);
  }

  /** Creates a topic, and waits until all its partitions are served. @returns its name */
  async create(topic: string, settings: Readonly<Record<string, string>> = {}, partitionCount = 1) {
    await createTopic(this.address, topic, partitionCount, settings);
    for (let partition = 0; partition < partitionCount; partition += 1) {
      assert.equal(await settled("0", () => this.offsetAt(topic, LATEST, partition)), "0");
    }
    return topic;
  }

  async describe(name: string, allowAutoTopicCreation = false) {
    const fields = { allowAutoTopicCreation, includeTopicAuthorizedOperations: true };
    const { topics } = await this.call(METADATA, { topics: [{ name }], ...fields }, 12);
    return topics[0] ?? assert.fail(`Metadata lacks ${name}`);
  }

  /** @returns the first offset, as in `offset 7`, or the error */
  async produce(name: string, records: Uint8Array | null, { index = 0, acks = -1 } = {}) {
    const topicData = [{ name, partitionData: [{ index, records }] }];
    try {
      const { responses } = await this.call(PRODUCE, { acks, timeoutMs: 30_000, topicData }, 12);
      const partition = responses[0]?.partitionResponses[0];
      return outcome(partition, `offset ${partition?.baseOffset}`);
    } catch (error) {
      if (error instanceof ConnectionClosed) return "connection closed";
      throw error;
    }
  }

  /** As {@link produce}, but without the offset. */
  async tryProduce(...args: Parameters<ServerUnderTest["produce"]>): Promise<string> {
    return (await this.produce(...args)).replace(/^offset \d+$/, "accepted");
  }

  /** @throws unless the records are stored */
  async append(topic: string, records: Parameters<typeof batchOf>[0]): Promise<void> {
    assert.match(await this.produce(topic, recentBatch(records)), /^offset/);
  }

  async fetch(topic: string, fetchOffset: number, { partition = 0, bytesMax = 1 << 24 } = {}) {
    const partitions = [{ partition, fetchOffset, partitionMaxBytes: bytesMax }];
    const { responses } = await this.call(FETCH, { topics: [{ topic, partitions }] }, 12);
    return responses[0]?.partitions[0] ?? assert.fail("The response has no partition");
  }

  /** Reads all records, which must not be compressed. */
  async read(topic: string) {
    const all = [];
    for (let offset = Number(await this.offsetAt(topic, EARLIEST)); ;) {
      const fetched = await this.fetch(topic, offset);
      assert.equal(outcome(fetched), "accepted");
      const { position, records } = readBatches(fetched.records);
      all.push(...records.filter((record) => record.offset >= offset));
      if (position === undefined) return all;
      offset = position;
    }
  }

  /** @returns the offset or the error */
  async offsetAt(name: string, timestamp: number, partitionIndex = 0): Promise<string> {
    const topics = [{ name, partitions: [{ partitionIndex, timestamp }] }];
    const response = await this.call(LIST_OFFSETS, { replicaId: -1, topics }, 8);
    const partition = response.topics[0]?.partitions[0];
    return outcome(partition, `${partition?.offset}`);
  }

  /** @returns the new start, as in `start 7`, or the error */
  async deleteRecords(name: string, offset: number): Promise<string> {
    const topics = [{ name, partitions: [{ partitionIndex: 0, offset }] }];
    const response = await this.call(DELETE_RECORDS, { topics, timeoutMs: 30_000 }, 2);
    const partition = response.topics[0]?.partitions[0];
    return outcome(partition, `start ${partition?.lowWatermark}`);
  }
}
