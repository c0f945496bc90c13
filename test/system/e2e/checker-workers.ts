import { setTimeout as pause } from "node:timers/promises";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import { failureOf } from "../../../src/cli/client/failure.ts";
import {
  Outcome,
  type ReceivedRecord,
  type ReceiveResponse,
  type SettlementSchema,
} from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { eventually } from "../../support/eventually.ts";
import { integerFrom } from "../../support/prng.ts";
import { CALL_MS_MAX } from "./checker-producers.ts";
import type { Targets } from "./checker-targets.ts";

const TOPIC = "work";
const GROUP = "workers";
const WORKERS = 10;
const KEYS = 1_000;
const BATCH_RECORDS_MAX = 100;
const RECEIVED_MAX = 50;
/** Short, so that leases of workers that are gone end within the run. */
const LEASE_MS = 3_000;
const WAIT_MS = 1_000;
const CREATE_MS_MAX = 30_000;
const END_MS_MAX = 60_000;
/** Of a thousand deliveries, so many end in each of these ways. */
const CRASHES = 20;
const DELAYS = 5;
/** Of a thousand records, so many are settled so. */
const FAILURES = 5;
const RELEASES = 5;

/** A worker has a record until it has settled it, or its lease has ended. */
interface Holder {
  readonly worker: number;
  readonly untilMs: number;
}

export interface WorkLoadOptions {
  readonly targetsOf: (place: number) => Targets;
  readonly randomOf: (place: number) => () => number;
  readonly violate: (what: string) => void;
  /** Between two batches, in ms. A worker takes up to a quarter of it for what it got. */
  readonly paceMs: number;
  /** The producer ends after the batch that is under way. */
  readonly isStopped: () => boolean;
  /** Everything ends as it is. */
  readonly isOver: () => boolean;
}

/**
 * Workers that share a topic by a group, and what they find wrong: a record that two have at a time, one that comes before
 * an earlier one of its key is done, one that is never done. Some workers fail, give records back, take too long, or
 * are gone without a word.
 */
export class WorkLoad {
  readonly #options: WorkLoadOptions;
  /** By key: how many records were appended. */
  readonly #appended = new Array<number>(KEYS).fill(0);
  /** By key: how many records are done, from the first one on. */
  readonly #done = new Array<number>(KEYS).fill(0);
  /** By key, then by number of the record. */
  readonly #holders = Array.from({ length: KEYS }, () => new Map<number, Holder>());
  #isFinished = false;
  #workers = 0;
  /** Records that were done, again ones included. */
  handled = 0;

  constructor(options: WorkLoadOptions) {
    this.#options = options;
  }

  /** Makes the topic and its group. */
  async create(): Promise<void> {
    const targets = this.#options.targetsOf(0);
    const settings = {
      lease: durationFromMs(LEASE_MS),
      maxAttempts: 100,
      retryDelay: durationFromMs(50),
    };
    const attempt = async (create: () => Promise<unknown>, exists: string) => {
      try {
        await create();
        return true;
      } catch (error) {
        if (failureOf(error).reason === exists) return true;
        await targets.next();
        return undefined;
      }
    };
    const call = { timeoutMs: 10_000 };
    await eventually(
      `topic ${TOPIC}`,
      () =>
        attempt(() => targets.clients.topics.createTopic({ topic: TOPIC }, call), "TOPIC_EXISTS"),
      { deadlineMs: CREATE_MS_MAX },
    );
    const request = { topic: TOPIC, group: GROUP, settings };
    await eventually(
      `group ${GROUP}`,
      () => attempt(() => targets.clients.groups.createGroup(request, call), "GROUP_EXISTS"),
      { deadlineMs: CREATE_MS_MAX },
    );
  }

  /** @returns what runs until all is stopped */
  start(): readonly Promise<void>[] {
    const workers = Array.from({ length: WORKERS }, (_, at) => this.#work(at + 1));
    return [this.#produce(), ...workers];
  }

  /** Waits until all that was appended is done, once the producer has ended. Then the workers end. */
  async finish(): Promise<void> {
    const open = () => this.#appended.filter((count, key) => count > (this.#done[key] ?? 0)).length;
    try {
      await eventually("the end of the work", () => open() === 0, { deadlineMs: END_MS_MAX });
    } catch {
      const key = this.#appended.findIndex((count, at) => count > (this.#done[at] ?? 0));
      const first = `${this.#done[key]} of ${this.#appended[key]} records of key ${key}`;
      this.#options.violate(`${GROUP}: ${open()} keys are not done: ${first}`);
    }
    this.#isFinished = true;
  }

  get #areWorkersStopped(): boolean {
    return this.#isFinished || this.#options.isOver();
  }

  /** Records with numbers of their own for each key, each appended once. */
  async #produce(): Promise<void> {
    const { targetsOf, randomOf, paceMs, isStopped, violate } = this.#options;
    const [targets, random] = [targetsOf(0), randomOf(0)];
    const id = "work-producer";
    let epoch: bigint | undefined;
    for (let sequence = 0n; !isStopped();) {
      const keys = Array.from({ length: integerFrom(random, 1, BATCH_RECORDS_MAX) }, () =>
        integerFrom(random, 0, KEYS - 1),
      );
      const records = keys.map((key) => {
        const number = this.#appended[key] ?? 0;
        this.#appended[key] = number + 1;
        return { key: Buffer.from(`${key}`), value: Buffer.from(`${number}`) };
      });
      for (let isDone = false; !isDone;) {
        if (this.#options.isOver()) return;
        try {
          const { log } = targets.clients;
          const call = { timeoutMs: CALL_MS_MAX };
          epoch ??= (await log.openProducer({ topic: TOPIC, producerId: id }, call)).epoch;
          await log.produce({ topic: TOPIC, records, producer: { id, epoch, sequence } }, call);
          isDone = true;
        } catch (error) {
          const { isRetryable, reason } = failureOf(error);
          if (!isRetryable) violate(`${TOPIC}: a retry got ${reason}: ${error}`);
          if (!isRetryable) return;
          await targets.next();
        }
      }
      sequence += 1n;
      await pause(paceMs);
    }
  }

  /** One worker after the other, each with an id of its own. */
  async #work(place: number): Promise<void> {
    while (!this.#areWorkersStopped) await this.#workAs(place);
  }

  /** Ends when the worker is gone without a word. */
  async #workAs(place: number): Promise<void> {
    const { targetsOf, randomOf, paceMs } = this.#options;
    this.#workers += 1;
    const worker = this.#workers;
    const [targets, random] = [targetsOf(place), randomOf(worker)];
    let settlements: MessageInitShape<typeof SettlementSchema>[] = [];
    for (let sequence = 1n; !this.#areWorkersStopped; sequence += 1n) {
      const request = {
        topic: TOPIC,
        group: GROUP,
        member: `worker-${worker}`,
        sequence,
        settlements,
        maxRecords: integerFrom(random, 1, RECEIVED_MAX),
        wait: durationFromMs(WAIT_MS),
      };
      let answer: ReceiveResponse | undefined;
      let sentMs = 0;
      while (answer === undefined && !this.#areWorkersStopped) {
        sentMs = performance.now();
        try {
          answer = await targets.clients.groups.receive(request, { timeoutMs: CALL_MS_MAX });
        } catch (error) {
          const { isRetryable, reason } = failureOf(error);
          if (!isRetryable) this.#options.violate(`${GROUP}: a member got ${reason}: ${error}`);
          if (!isRetryable) return;
          await targets.next();
        }
      }
      if (answer === undefined) return;
      const leaseMs = answer.leaseEndsAfter === undefined ? 0 : durationMs(answer.leaseEndsAfter);
      const holder = { worker, untilMs: sentMs + leaseMs };
      const records = answer.records.map(parse);
      for (const record of records) this.#take(record, holder);
      if (random() * 1_000 < CRASHES) return;
      if (random() * 1_000 < DELAYS) await pause(LEASE_MS * 1.5);
      else await pause((random() * paceMs) / 4);
      settlements = this.#handle(records, answer.deliveryId, holder, random);
    }
  }

  /** A worker got a record. */
  #take({ key, number }: WorkRecord, holder: Holder): void {
    const nowMs = performance.now();
    const holders = this.#holders[key];
    for (const [other, { worker, untilMs }] of holders ?? []) {
      if (worker === holder.worker || untilMs <= nowMs) continue;
      const leftMs = Math.round(untilMs - nowMs);
      this.#options.violate(
        `${GROUP}: worker ${holder.worker} got record ${number} of key ${key}, while ${worker} has ${other} for ${leftMs} ms more`,
      );
    }
    holders?.set(number, holder);
  }

  /** @returns what the worker says of its records with its next call */
  #handle(
    records: readonly WorkRecord[],
    deliveryId: bigint,
    holder: Holder,
    random: () => number,
  ): MessageInitShape<typeof SettlementSchema>[] {
    const settlements: MessageInitShape<typeof SettlementSchema>[] = [];
    const dropped = new Set<number>();
    for (const { key, number, offset } of records) {
      // Its lease has ended: somebody else may have it, and what comes after it.
      const isOurs = performance.now() < holder.untilMs;
      const holders = this.#holders[key];
      if (holders?.get(number) === holder) holders.delete(number);
      if (!isOurs || dropped.has(key)) continue;
      const done = this.#done[key] ?? 0;
      if (number > done) {
        this.#options.violate(`${GROUP}: record ${number} of key ${key} came before ${done}`);
      }
      const chance = random() * 1_000;
      const outcome =
        chance < FAILURES
          ? Outcome.FAILED
          : chance < FAILURES + RELEASES
            ? Outcome.RELEASED
            : Outcome.DONE;
      settlements.push({ deliveryId, offsets: [offset], outcome });
      if (outcome === Outcome.DONE) {
        this.#done[key] = Math.max(done, number + 1);
        this.handled += 1;
      } else dropped.add(key);
    }
    return settlements;
  }
}

interface WorkRecord {
  readonly key: number;
  readonly number: number;
  readonly offset: bigint;
}

function parse({ record }: ReceivedRecord): WorkRecord {
  const textOf = (bytes: Uint8Array | undefined) => Buffer.from(bytes ?? []).toString();
  return {
    key: Number(textOf(record?.record?.key)),
    number: Number(textOf(record?.record?.value)),
    offset: record?.offset ?? 0n,
  };
}
