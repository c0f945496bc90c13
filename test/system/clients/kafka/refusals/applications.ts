/**
 * Applications that produce and consume, and what they have seen. They have their library's default retries and timeouts.
 * Where docs/guides/kafka.md advises a setting for a consumer, it runs both with and without that setting.
 */
import assert from "node:assert/strict";
import { eventually } from "../../../../support/eventually.ts";
import { CLIENTS } from "../clients.ts";
import type { ApplicationEvent, Driver, Operation } from "../driver.ts";
import { WITH_DEFAULTS } from "../step.ts";

export const PARTITIONS = 3;

/** Java's producer with Java's share consumer. */
export const SHARE_LIBRARY = "java-share";

/** The libraries whose consumer can stall or skip a record without the setting that the guide advises. */
export const LIBRARIES_WITH_DEFAULTS = [
  "aiokafka",
  "confluent-kafka",
  "kafkajs",
  "platformatic",
].map((name) => `${name}${WITH_DEFAULTS}`);

export function clientOf(library: string): string {
  return library === SHARE_LIBRARY ? "java" : library.replace(WITH_DEFAULTS, "");
}

/** Longer than two session timeouts, which is what some libraries need to replace a member of a group. */
const PROGRESS_MS_MAX = 120_000;

/** Each library runs one application from before the fault, and one that starts during it. */
export const STARTS = ["early", "late"] as const;

type Start = (typeof STARTS)[number];

/** The applications of one library. Each has a topic, and a group of the same name. */
export class Applications {
  readonly library: string;
  readonly #driver: Driver;
  readonly #brokers: readonly string[];
  readonly #events = new Map<string, ApplicationEvent[]>();

  private constructor(library: string, driver: Driver, brokers: readonly string[]) {
    this.library = library;
    this.#driver = driver;
    this.#brokers = brokers;
  }

  static async of(library: string, brokers: readonly string[]): Promise<Applications> {
    const name = clientOf(library);
    const client = CLIENTS.find((one) => one.name === name) ?? assert.fail(name);
    return new Applications(library, await client.prepare(), brokers);
  }

  topicOf(start: Start): string {
    return `${this.library.replaceAll(" ", "-")}-${start}`;
  }

  async start(start: Start): Promise<void> {
    const group = this.topicOf(start);
    const share = this.library === SHARE_LIBRARY;
    this.#events.set(group, []);
    await this.#perform({ operation: "start", group, partitions: PARTITIONS, share }, group);
  }

  /** Waits until each application has sent a new record to every partition, and has received all that were acknowledged. */
  async awaitProgress(): Promise<void> {
    const sinceMs = Date.now();
    for (const [topic, events] of this.#events) {
      await this.#until(`the producer of ${topic}`, () => {
        const recent = ofKind(events, "sent").filter(({ time }) => time > sinceMs);
        return new Set(recent.map(({ text }) => Number(text) % PARTITIONS)).size === PARTITIONS;
      });
      const sent = valuesOf(events, "sent");
      await this.#until(`the consumer of ${topic}`, () => {
        const received = valuesOf(events, "received");
        const missing = [...sent].filter((value) => !received.has(value)).join();
        return missing === "" || new Error(`It lacks ${missing}, and has ${received.size} records`);
      });
    }
  }

  /** The pauses are the longest time between two acknowledgements, and between an acknowledgement and the record's receipt. */
  summary(sinceMs: number) {
    let [producerPauseMs, consumerPauseMs] = [0, 0];
    for (const events of this.#events.values()) {
      const receipts = Map.groupBy(ofKind(events, "received"), ({ text }) => text);
      const sent = ofKind(events, "sent");
      for (const [at, { text, time }] of sent.entries()) {
        if (time < sinceMs) continue;
        producerPauseMs = Math.max(producerPauseMs, time - (sent[at - 1]?.time ?? time));
        consumerPauseMs = Math.max(consumerPauseMs, (receipts.get(text)?.[0]?.time ?? time) - time);
      }
    }
    const all = [...this.#events.values()].flat().filter(({ time }) => time >= sinceMs);
    return {
      sentCount: ofKind(all, "sent").length,
      producerErrors: ofKind(all, "producer error"),
      consumerErrors: ofKind(all, "consumer error"),
      producerPauseMs,
      consumerPauseMs,
    };
  }

  close(): void {
    this.#driver.close();
  }

  async #until(what: string, isReached: () => boolean | Error): Promise<void> {
    const check = async () => {
      const { events = [] } = await this.#perform({ operation: "events" });
      for (const event of events) this.#events.get(event.topic)?.push(event);
      return isReached();
    };
    await eventually(what, check, { deadlineMs: PROGRESS_MS_MAX });
  }

  async #perform(operation: Operation, topic = "") {
    const request = { ...operation, brokers: this.#brokers, clientId: topic, topic };
    const response = await this.#driver.perform(
      this.library.endsWith(WITH_DEFAULTS) ? { ...request, withoutWorkaround: true } : request,
    );
    assert.equal(response.error, undefined);
    return response;
  }
}

function ofKind(events: readonly ApplicationEvent[], kind: ApplicationEvent["kind"]) {
  return events.filter((event) => event.kind === kind);
}

function valuesOf(events: readonly ApplicationEvent[], kind: "sent" | "received"): Set<string> {
  return new Set(ofKind(events, kind).map(({ text }) => text));
}
