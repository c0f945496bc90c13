import assert from "node:assert/strict";
import type { FetchRequest, FetchResponse } from "../../../src/kafka/gen/messages.ts";
import type { Init } from "../../../src/kafka/wire/schema.ts";

type Request = Init<FetchRequest>;
type Result = FetchResponse["responses"][0]["partitions"][0];

interface Entry {
  readonly topicId: string;
  readonly wanted: Init<FetchRequest["topics"][0]["partitions"][0]>;
  result: Result | undefined;
}

/** A session is opened again after this many requests, so that full requests also meet the server's earlier state. */
const EPOCH_MAX = 8;

/**
 * Sends full requests with topic IDs as incremental ones, and completes their responses from earlier ones. Its caller can
 * therefore check them as if there were no session.
 */
export class SessionFetcher {
  #session: { id: number; epoch: number; entries: ReadonlyMap<string, Entry> } | undefined;
  readonly #send: (request: Request) => Promise<FetchResponse | undefined>;

  /** @param send returns undefined if no response has arrived */
  constructor(send: (request: Request) => Promise<FetchResponse | undefined>) {
    this.#send = send;
  }

  async fetch(request: Request): Promise<FetchResponse["responses"] | undefined> {
    const { id = 0, epoch = 0, entries: before = new Map<string, Entry>() } = this.#session ?? {};
    this.#session = undefined;
    const entries = new Map<string, Entry>();
    for (const { partitions = [], topicId = "" } of request.topics ?? []) {
      for (const wanted of partitions) {
        const key = topicId + wanted.partition;
        const last = before.get(key)?.result;
        const result = last?.errorCode === 0 ? { ...last, records: Buffer.alloc(0) } : undefined;
        entries.set(key, { topicId, wanted, result });
      }
    }
    const topics = [...entries]
      .filter(
        ([key, one]) => JSON.stringify(one.wanted) !== JSON.stringify(before.get(key)?.wanted),
      )
      .map(([, { topicId, wanted }]) => ({ topicId, partitions: [wanted] }));
    const forgottenTopicsData = [...before]
      .filter(([key]) => !entries.has(key))
      .map(([, { topicId, wanted }]) => ({ topicId, partitions: [wanted.partition ?? 0] }));
    const changes = { sessionId: id, sessionEpoch: epoch, topics, forgottenTopicsData };
    const response = await this.#send({ ...request, ...changes });
    if (response === undefined) return undefined;
    if (response.errorCode !== 0 && id !== 0) return await this.fetch(request);
    for (const { partitions, topicId } of response.responses) {
      for (const result of partitions) {
        const entry = entries.get(topicId + result.partitionIndex);
        assert.ok(entry, "The response has a partition that is not in the session");
        entry.result = result;
      }
    }
    if (response.sessionId !== 0 && epoch < EPOCH_MAX)
      this.#session = { id: response.sessionId, epoch: epoch + 1, entries };
    const byTopic = Map.groupBy(entries.values(), ({ topicId }) => topicId);
    return Array.from(byTopic, ([topicId, some]) => ({
      topic: "",
      topicId,
      partitions: some.flatMap(({ result }) => result ?? []),
    }));
  }
}
