import { AbortSource } from "../../../src/base/abortable.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import type { GroupSettings, TopicSettings } from "../../../src/topics/definitions/settings.ts";
import type { JobCaller, RescheduleCall } from "../../../src/topics/groups/jobs/job.ts";
import { stop } from "../../cluster/refusals.ts";
import { keyed } from "../../support/keyed-records.ts";
import { startNode } from "../../support/simulated/node.ts";
import { drain, withTime } from "../delays/jobs.ts";

export const CALLER: JobCaller = Object.assign(new AbortSource(), {
  reserving: <T>(read: () => Promise<T>) => read(),
  unreserved: <T>(wait: Promise<T>) => wait,
});
const NOT_DRAINING = new AbortController().signal;

type Life = Awaited<ReturnType<typeof startNode>>;

/** The consumer group "g" of a topic on a simulated node. */
export class Queue {
  life: Life;
  name = "t";
  #sequence = 0;

  constructor(life: Life) {
    this.life = life;
  }

  static async start(group: GroupSettings = {}, topic: TopicSettings = {}, seed = 1) {
    const queue = new Queue(await startNode({ seed }));
    await queue.life.node.topics.create("t", topic);
    await queue.topic.groups.create("g", 0, { leaseMs: 3_600_000, ...group });
    return queue;
  }

  get topic() {
    return this.life.node.topics.topic(this.name);
  }

  get clock() {
    return this.life.clock;
  }

  /** @returns the offset of the job, or of the one that it repeats */
  async append(key: string, value = "", options?: { id?: string; delayMs?: number }) {
    const batch = { records: [keyed(key, value)], options: options && [{ index: 0, ...options }] };
    const { firstOffset, duplicates } = await this.topic.produce(batch);
    return duplicates?.[0]?.offset ?? firstOffset;
  }

  get(offset: number, waitMs = 0, group = "g") {
    return this.topic.jobs.get({ group, offset }, waitMs, CALLER, NOT_DRAINING);
  }

  /** An unknown state is replaced by its cause. */
  async states(...offsets: number[]) {
    const jobs = await withTime(this.clock, Promise.all(offsets.map((offset) => this.get(offset))));
    return jobs.map(({ state, unknownCause }) => unknownCause ?? state);
  }

  async cancel(offset: number, isForAllGroups = false) {
    return (await this.topic.jobs.cancel({ group: "g", offset, isForAllGroups }, CALLER)).state;
  }

  cancelRunning(offset: number) {
    return this.topic.jobs.cancel({ group: "g", offset, includesRunning: true }, CALLER);
  }

  reschedule(offset: number, call: Partial<RescheduleCall> = {}) {
    return this.topic.jobs.reschedule({ group: "g", offset, ...call }, CALLER);
  }

  receive(recordsMax = 100, member = "m") {
    this.#sequence += 1;
    const limits = { recordsMax, bytesMax: 1e6, waitMs: 0 };
    const call = { group: "g", member, sequence: this.#sequence, settlements: [], ...limits };
    return withTime(this.clock, this.topic.groups.receive(call, CALLER, NOT_DRAINING));
  }

  drain(group = "g") {
    return withTime(this.clock, drain(this.topic, group));
  }

  async status() {
    return (await this.topic.groups.get("g")).status;
  }

  /** After a stop the state comes from a checkpoint, and after a power cut from the journal. */
  async restart(isPowerCut: boolean) {
    const { life } = this;
    if (isPowerCut) life.fs.crash();
    else await stop(life);
    const clock = new SimClock();
    clock.jumpWall(life.clock.wallUs() - clock.wallUs());
    this.life = await startNode({ fs: isPowerCut ? life.fs.reopen() : life.fs, clock });
  }

  async capture() {
    return (await this.life.node.topics.backups.capture(this.name, 0, {})).state;
  }

  /** Continues in a restored copy of the topic. */
  async restore(state: Uint8Array, endOffset = this.topic.status().nextOffset) {
    const { backups } = this.life.node.topics;
    const name = `${this.name}c`;
    await backups.begin(name, state, 0, {});
    for (let offset = 0; offset < endOffset;) {
      const part = await backups.read(this.topic, offset, endOffset);
      await backups.restore(name, 0, "source", part.block, {});
      offset = part.endOffset;
    }
    await backups.end(name, 0, "source", { endOffset, keepsRecords: false, state }, {});
    this.name = name;
  }

  stop() {
    return stop(this.life);
  }
}
