import type { Log, LogRecord } from "proglog";
import { ORDER_NONE, ORDER_TOTAL } from "../../../../../src/topics/definitions/settings.ts";
import type { ActorContext } from "../actor-context.ts";
import { describe, fromClient, ID_HEADER, idOf, type TopicHistory } from "../history.ts";
import type { Sent } from "../ledger.ts";
import { newRecords } from "../topics.ts";
import type { GroupValues, TopicValues } from "./draw.ts";
import { QuotaCheck } from "./quota-check.ts";

export const TOPIC = "drawn";
export const GROUP = "workers";

const LARGE_BYTES = 1_100;
const DELAY_MS = 1_500;
const HANDLERS = 4;

/** What one append adds to `RemovalRules.excessBytes` at most. */
export const APPEND_BYTES_MAX = 1_500;

/** Appends to the topic with drawn settings, and consumes it in a group. */
export class Workload {
  /** The group settings that have applied since the topic was last at rest. */
  recentGroups: GroupValues[] = [];
  readonly #world: ActorContext;
  readonly #log: Log;
  readonly #paddings: Map<string, number>;
  readonly #handled = new Set<string>();
  #accountCount = 0;
  #hasSkippedTombstones = false;

  constructor(world: ActorContext, log: Log, paddings: Map<string, number>) {
    this.#world = world;
    this.#log = log;
    this.#paddings = paddings;
  }

  /** Writes keys that are never replaced, and then many updates of a few others, which compaction turns into a wide gap. */
  async write(settings: TopicValues, deletesKeys: boolean): Promise<void> {
    const world = this.#world;
    for (let left = world.pick([3, 10, 50]); left > 0; left -= 1)
      await this.#append([this.#newAccount()], world.integer(0, 600));
    await this.#useLimits(settings);
    for (let left = world.pick([2, 15, 30]); left > 0; left -= 1) {
      const key = world.pick(world.keys.slice(0, 2));
      const update = () => world.ledger.add(TOPIC, key, deletesKeys && world.chance(0.01));
      await this.#append(Array.from({ length: 25 }, update));
      await world.sleep(0, 300);
    }
    await this.#append(newRecords(world, TOPIC, 6));
  }

  #newAccount(): Sent {
    this.#accountCount += 1;
    return this.#world.ledger.add(TOPIC, `account-${this.#accountCount}`);
  }

  #recordOf({ id, key, isDeletion }: Sent, paddingBytes = 0) {
    // The group's settings change only while the topic is at rest.
    if (isDeletion && this.recentGroups.at(-1)?.skipsTombstones === 1) this.#handled.add(id);
    if (isDeletion) return { key, isDeletion, headers: { [ID_HEADER]: id } };
    this.#paddings.set(id, paddingBytes);
    const padding = Uint8Array.from({ length: paddingBytes }, () => this.#world.integer(0, 255));
    return { key, value: id, headers: { padding } };
  }

  async #append(records: readonly Sent[], paddingBytes = 0): Promise<void> {
    const topic = this.#log.topic(TOPIC);
    await Promise.all(
      records.map((sent) =>
        this.#send(sent, () => topic.append(this.#recordOf(sent, paddingBytes))),
      ),
    );
  }

  async #send(sent: Sent, call: () => Promise<unknown>, isAllowed = true): Promise<void> {
    const world = this.#world;
    if (!isAllowed) world.ledger.refuse(sent);
    const { failure } = await world.attempt(call);
    if (failure === undefined) world.ledger.acknowledge(sent);
    else if (!isAllowed) world.count("append refused by a setting");
  }

  /** Appends records that only some settings allow. */
  async #useLimits({ maxRecordBytes, maxDelayMs, transactions }: TopicValues): Promise<void> {
    const topic = this.#log.topic(TOPIC);
    const [large, delayed, enlisted] = [this.#newAccount(), this.#newAccount(), this.#newAccount()];
    await this.#send(
      large,
      () => topic.append({ ...this.#recordOf(large, LARGE_BYTES), id: large.id }),
      maxRecordBytes > LARGE_BYTES,
    );
    await this.#send(
      delayed,
      () => topic.append({ ...this.#recordOf(delayed), delay: `${DELAY_MS}ms` }),
      maxDelayMs >= DELAY_MS,
    );
    await this.#send(
      enlisted,
      () => this.#log.transaction(async (one) => one.append(topic, this.#recordOf(enlisted))),
      transactions === 1,
    );
  }

  /** The records below `endOffset` that the group must still get. */
  unhandledBelow(topic: TopicHistory, endOffset: number, key?: string) {
    const { firstOffset, nextOffset } = topic.now;
    return topic
      .deliveredBetween(firstOffset, endOffset)
      .filter(
        (one) =>
          one.key === (key ?? one.key) &&
          !this.#handled.has(idOf(one)) &&
          !(one.cause !== undefined && this.#hasSkippedTombstones) &&
          !topic.mayBeRemoved(one, nextOffset),
      );
  }

  /** Runs a member of the group, whose handler sometimes fails. */
  async consume(settings: GroupValues, signal: AbortSignal): Promise<void> {
    const world = this.#world;
    const group = this.#log.topic(TOPIC).group(GROUP);
    this.#hasSkippedTombstones ||= settings.skipsTombstones === 1;
    const quota = new QuotaCheck(world, settings, HANDLERS);
    const handle = async (record: LogRecord, job: { readonly signal: AbortSignal }) => {
      if (record.isDeletion && settings.skipsTombstones === 1)
        world.report(`The group skips tombstones, but got ${describe(fromClient(record))}`);
      this.#checkOrder(record);
      await quota.run(job);
      if (world.chance(0.005)) throw new Error("The handler fails");
      this.#handled.add(idOf(fromClient(record)));
    };
    while (!signal.aborted) {
      await world.attempt(() => group.run(handle, { concurrency: HANDLERS, signal }));
      await world.sleep(100);
    }
  }

  #checkOrder(record: LogRecord): void {
    const groups = this.recentGroups;
    if (groups.some((one) => one.order === ORDER_NONE || one.continuesPastDeadLetters === 1))
      return;
    const entry = fromClient(record);
    const key = groups[0]?.order === ORDER_TOTAL ? undefined : entry.key;
    const topic = this.#world.witness.named(TOPIC)[record.partition ?? 0];
    const [earlier] = key !== "" && topic ? this.unhandledBelow(topic, entry.offset, key) : [];
    if (earlier) this.#world.report(`The group got ${describe(entry)} before ${describe(earlier)}`);
  }
}
