import { type Client, Code, ConnectError } from "@connectrpc/connect";
import { type GroupService, type Job, JobState } from "../gen/proglog/v1/group_service_pb.ts";
import type { LogService } from "../gen/proglog/v1/log_service_pb.ts";
import type { ConsumedRecord } from "../gen/proglog/v1/record_pb.ts";
import { NOT_BEFORE } from "./headers.ts";

const READ_BYTES = 256 * 2 ** 10;
/** If a read returns fewer records, they are so large that asking for their states costs less. */
const READ_RECORDS_MIN = 30;

export interface ProbeClients {
  readonly groups: Pick<Client<typeof GroupService>, "getJob">;
  readonly log: Pick<Client<typeof LogService>, "consume">;
}

/** Tells which offsets of one partition are queued jobs of a group, during one search. */
export class QueuedProbe {
  /** The offset after the last record that was read. */
  readEnd = 0n;
  #readStart = 0n;
  readonly #clients: ProbeClients;
  readonly #queue: { readonly topic: string; readonly group: string };
  readonly #signal: AbortSignal;
  #records = new Map<bigint, ConsumedRecord>();
  /** For each key, the offset of a blocked job. */
  readonly #blocked = new Map<string, bigint>();
  #mayRead = true;
  #isReadUseful = false;

  constructor(clients: ProbeClients, topic: string, group: string, signal: AbortSignal) {
    this.#clients = clients;
    this.#queue = { topic, group };
    this.#signal = signal;
  }

  /** Reads the records from an offset on, if the search has met delayed or blocked jobs. */
  async readAhead(offset: bigint): Promise<void> {
    const isRead = this.#readStart <= offset && offset < this.readEnd;
    if (isRead || !this.#mayRead || !this.#isReadUseful) return;
    const start = { case: "offset", value: offset } as const;
    // The records only save calls. The visitor may not be allowed to read them, or retention may have removed them.
    const page = await this.#clients.log
      .consume({ topic: this.#queue.topic, start, maxBytes: READ_BYTES }, { signal: this.#signal })
      .catch(() => undefined);
    this.#mayRead = page !== undefined;
    if (page === undefined) return;
    const { records, resumeOffset, highWatermark } = page;
    this.#records = new Map(records.map((one) => [one.offset, one]));
    [this.#readStart, this.readEnd] = [offset, resumeOffset];
    this.#mayRead = records.length >= READ_RECORDS_MIN || resumeOffset >= highWatermark;
  }

  /** Whether the record shows that no job is queued at its offset. */
  isRuledOut(offset: bigint): boolean {
    const found = this.#records.get(offset);
    if (found === undefined) return false;
    return isDelayed(found) || (this.#blocked.get(keyOf(found)) ?? offset) < offset;
  }

  /** Returns the job at an offset if it is queued. */
  async ask(offset: bigint): Promise<Job | undefined> {
    // An offset that stores a change of a delayed job is not a job.
    const job = await this.#getJob(offset, false, Code.InvalidArgument);
    const found = this.#records.get(offset);
    if (job?.state === JobState.BLOCKED && found?.record?.key.length)
      this.#blocked.set(keyOf(found), offset);
    if (job?.state === JobState.BLOCKED || job?.originalOffset === offset)
      this.#isReadUseful = true;
    if (!isQueuedAt(offset, job)) return undefined;
    // The action `work` allows a job's state, but not its record.
    const whole = (await this.#getJob(offset, true, Code.PermissionDenied)) ?? job;
    return isQueuedAt(offset, whole) ? whole : undefined;
  }

  async #getJob(offset: bigint, includeRecord: boolean, expected: Code): Promise<Job | undefined> {
    const request = { ...this.#queue, offset, includeRecord };
    try {
      return (await this.#clients.groups.getJob(request, { signal: this.#signal })).job;
    } catch (thrown) {
      if (ConnectError.from(thrown).code !== expected) throw thrown;
      return undefined;
    }
  }
}

/** A delayed job that is due has two offsets. It is listed at that of its copy, which is its place in the queue. */
function isQueuedAt(offset: bigint, job: Job | undefined): boolean {
  return job?.state === JobState.QUEUED && job.offset === offset;
}

/** However such a job is rescheduled, only its copy is ever queued, and a read does not return copies. */
function isDelayed({ record }: ConsumedRecord): boolean {
  return record?.headers.some(({ name }) => name === NOT_BEFORE) ?? false;
}

function keyOf({ record }: ConsumedRecord): string {
  return record?.key.join() ?? "";
}
