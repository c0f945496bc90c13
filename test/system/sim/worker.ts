import { isRunning, type Machine } from "../../../src/testing/sim-machine.ts";
import type { ReceiveResult } from "../../../src/topics/delivery/calls.ts";
import {
  OUTCOME_DONE,
  OUTCOME_FAILED,
  OUTCOME_RELEASED,
  OUTCOME_RENEWED,
  type Settlement,
} from "../../../src/topics/groups/commands.ts";
import { type CheckedRecord, GroupChecker } from "../../support/group-checker.ts";
import { integerFrom } from "../../support/prng.ts";
import { ClientCalls, handleOf } from "./client-calls.ts";
import type { ClientContext, KnownTopic } from "./client-context.ts";
import { keyOf, parseRecord } from "./content.ts";
import { checkRefusal } from "./refusals.ts";

const GROUP = "workers";
const LEASE_MS = 3_000;
const WAIT_MS = 400;
/** Some work takes longer than the lease. */
const WORK_MS_MAX = 300;
const SLOW_MS = 4_000;
const PAUSE_MS_MAX = 40;
const NOT_DRAINING = new AbortController().signal;

/** The groups of all topics, as their members see them. */
export class Groups {
  readonly world: ClientContext;
  /** Records that members got in time. */
  delivered = 0;
  readonly #checkers = new Map<string, GroupChecker>();

  constructor(world: ClientContext) {
    this.world = world;
  }

  checkerOf({ key }: KnownTopic): GroupChecker {
    let checker = this.#checkers.get(key);
    if (checker === undefined) {
      const { violations, ways } = this.world;
      checker = new GroupChecker(
        (text) => violations.report(`group of ${key}: ${text}`),
        ways.nowMs,
      );
      this.#checkers.set(key, checker);
    }
    return checker;
  }
}

interface Work {
  readonly deliveryId: number;
  readonly records: readonly CheckedRecord[];
  readonly untilMs: number;
}

/** Takes records of a group, works on them and settles them; sometimes it is slow, fails, or is gone. */
export class Worker {
  readonly #calls: ClientCalls;
  readonly #groups: Groups;
  readonly #name: string;
  /** Each life has an id of its own. */
  #life = 0;
  #sequence = 0;
  /** To be sent with the next call, again when its answer was lost. */
  #settlements: readonly Settlement[] = [];
  #topic: KnownTopic | undefined;
  #isAllSettled = false;

  constructor(name: string, groups: Groups, random: () => number) {
    this.#name = name;
    this.#groups = groups;
    this.#calls = new ClientCalls(name, groups.world, random);
  }

  get #member(): string {
    return `${this.#name}-${this.#life}`;
  }

  async run(): Promise<void> {
    const { world, random } = this.#calls;
    while (!world.isStopping) {
      if (this.#topic === undefined || this.#topic.isDeleteAsked || random() < 0.05) this.#begin();
      const machine = this.#machine();
      if (machine !== undefined && this.#topic !== undefined) {
        await this.#turn(machine, this.#topic);
      }
      await world.ways.wait(random() * PAUSE_MS_MAX);
    }
  }

  #machine(): Machine | undefined {
    const { world, random } = this.#calls;
    const running = world.machines.filter(isRunning);
    return running[Math.floor(random() * running.length)];
  }

  /** The process is gone with what it had: another one takes its place. */
  #begin(): void {
    const { world, random } = this.#calls;
    const topics = world.topics.filter(({ isDeleteAsked }) => !isDeleteAsked);
    this.#topic = topics[Math.floor(random() * topics.length)];
    this.#life += 1;
    this.#sequence = 0;
    this.#settlements = [];
  }

  async #turn(machine: Machine, topic: KnownTopic): Promise<void> {
    const work = await this.#receive(machine, topic);
    if (work === undefined || work.records.length === 0) return;
    await this.#work(machine, topic, work);
  }

  /** Settles what is done and gets more. A call without an answer is repeated by the next one. */
  async #receive(
    machine: Machine,
    topic: KnownTopic,
    recordsMax = integerFrom(this.#calls.random, 1, 20),
  ): Promise<Work | undefined> {
    const { world } = this.#calls;
    const sentMs = world.ways.nowMs();
    this.#sequence += 1;
    const call = {
      group: GROUP,
      member: this.#member,
      sequence: this.#sequence,
      settlements: this.#settlements,
      recordsMax,
      bytesMax: 100 * recordsMax,
      waitMs: WAIT_MS,
    };
    let answer: ReceiveResult;
    try {
      answer = await this.#calls.call(machine, topic, (server, caller) =>
        handleOf(server, topic).groups.receive(call, caller, NOT_DRAINING),
      );
    } catch (error) {
      checkRefusal(world, topic, error, ["GROUP_NOT_FOUND", "GROUP_ASIDE_FULL", "RATE_LIMITED"]);
      // Whether it has counted is not known: the next call is the same.
      this.#sequence -= 1;
      await this.create(machine, topic);
      return undefined;
    }
    this.#settlements = [];
    const { delivered, records, allSettled } = answer.received;
    this.#isAllSettled = allSettled;
    if (delivered === undefined) return undefined;
    const found: { readonly offset: number; readonly key: string }[] = [];
    for (const { run, first, end } of records.parts) {
      for (let place = first; place < end; place += 1) {
        const offset = run.offsets[place] ?? -1;
        const { id } = parseRecord(run.bytes.subarray(run.starts[place], run.ends[place]));
        world.seen.note(topic.key, offset, id, `a delivery to ${this.#member}`);
        found.push({ offset, key: keyOf(id) });
      }
    }
    const untilMs = sentMs + (answer.leaseEndsAfterMs ?? 0);
    const isOwn = this.#groups.checkerOf(topic).received(this.#member, found, untilMs);
    if (!isOwn) return undefined;
    this.#groups.delivered += found.length;
    return { deliveryId: delivered.deliveryId, records: found, untilMs };
  }

  async #work(machine: Machine, topic: KnownTopic, work: Work): Promise<void> {
    const { world, random } = this.#calls;
    const checker = this.#groups.checkerOf(topic);
    const { deliveryId, records, untilMs } = work;
    const isSlow = random() < 0.05;
    await world.ways.wait(isSlow ? SLOW_MS : random() * WORK_MS_MAX);
    const offsets = records.map(({ offset }) => offset);
    const settle = (outcome: number, some: readonly number[]): Settlement => {
      return { deliveryId, outcome, offsets: some, delayMs: undefined, reason: "simulated" };
    };
    if (world.ways.nowMs() >= untilMs) {
      // Too late, and it knows: it does not say that it is done.
      this.#settlements = [settle(OUTCOME_RELEASED, offsets)];
      return;
    }
    const dice = random();
    if (dice < 0.04) {
      this.#begin();
    } else if (dice < 0.1) {
      checker.letGo(this.#member, offsets);
      this.#settlements = [settle(random() < 0.5 ? OUTCOME_FAILED : OUTCOME_RELEASED, offsets)];
    } else if (dice < 0.15) {
      await this.#settle(machine, topic, [settle(OUTCOME_RENEWED, [])]);
      checker.done(this.#member, offsets);
      this.#settlements = [settle(OUTCOME_DONE, offsets)];
    } else {
      const count = random() < 0.1 ? integerFrom(random, 0, offsets.length) : offsets.length;
      checker.done(this.#member, offsets.slice(0, count));
      checker.letGo(this.#member, offsets.slice(count));
      this.#settlements = [settle(OUTCOME_DONE, offsets.slice(0, count))];
      if (count === offsets.length) return;
      this.#settlements = [...this.#settlements, settle(OUTCOME_RELEASED, offsets.slice(count))];
    }
  }

  async #settle(
    machine: Machine,
    topic: KnownTopic,
    settlements: readonly Settlement[],
  ): Promise<void> {
    const call = { group: GROUP, member: this.#member, sequence: 0, settlements };
    try {
      await this.#calls.call(machine, topic, (server) =>
        handleOf(server, topic).groups.settle(call),
      );
    } catch (error) {
      checkRefusal(this.#calls.world, topic, error, ["GROUP_NOT_FOUND", "RATE_LIMITED"]);
    }
  }

  /** Makes the group, if it is not there. */
  async create(machine: Machine, topic: KnownTopic): Promise<void> {
    try {
      await this.#calls.call(machine, topic, (server) =>
        handleOf(server, topic).groups.create(GROUP, 0, { leaseMs: LEASE_MS, attemptsMax: 100 }),
      );
    } catch (error) {
      checkRefusal(this.#calls.world, topic, error, ["GROUP_EXISTS", "RATE_LIMITED"]);
    }
  }

  /** Works on what is left. @returns true when nothing is */
  async finish(machine: Machine, topic: KnownTopic): Promise<boolean> {
    this.#topic = topic;
    const work = await this.#receive(machine, topic, 1_000);
    if (work === undefined) return this.#isAllSettled;
    const offsets = work.records.map(({ offset }) => offset);
    this.#groups.checkerOf(topic).done(this.#member, offsets);
    const { deliveryId } = work;
    const settlement = {
      deliveryId,
      outcome: OUTCOME_DONE,
      offsets,
      delayMs: undefined,
      reason: "",
    };
    this.#settlements = [settlement];
    return false;
  }
}
