import type { Abortable } from "../../base/abortable.ts";
import type { Clock } from "../../base/environment.ts";
import { hasReason } from "../../base/errors.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { findLastRecords, findVersions } from "../../topics/key-versions.ts";
import { NEVER_UNCHANGED } from "../../topics/records/appends.ts";
import { checkKeyBelongs } from "../../topics/records/partitioning.ts";
import type { ReadReserver } from "../../topics/records/read-waiter.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { RequestOf, ResponseOf } from "./messages.ts";

/** No budget counts the calls of peers, so this bounds the memory of the records that they read. */
const READS_AT_ONCE = 8;

/** Serves the calls by which a request checks or deletes its keys in partitions that another server may lead. */
export class KeyCalls {
  readonly #clock: Clock;
  readonly #reads = new Semaphore(READS_AT_ONCE);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  async findVersions(
    { handle }: LocalReplica,
    { countsOpen, keys }: RequestOf<"findVersions">,
    caller: Abortable,
  ): Promise<ResponseOf<"findVersions">> {
    const reader = { caller, clock: this.#clock, reserver: this.#reserver() };
    const { partitionCount } = handle.splitGate;
    const found = await (countsOpen ? findLastRecords : findVersions)(handle, keys, reader);
    handle.splitGate.check(partitionCount);
    for (const key of keys) checkKeyBelongs(handle.partition, key);
    return found;
  }

  async findRepeats(
    { handle }: LocalReplica,
    { options, records, writer }: RequestOf<"findRepeats">,
    caller: Abortable,
  ): Promise<ResponseOf<"findRepeats">> {
    try {
      const batch = { records, options, unchanged: NEVER_UNCHANGED };
      return (await handle.produce(batch, { caller, sender: { writer } })).duplicates;
    } catch (thrown) {
      if (hasReason(thrown, "CONDITION_EXPIRED")) return undefined;
      throw thrown;
    }
  }

  async appendCopies(
    { handle }: LocalReplica,
    { options, records, writer }: RequestOf<"appendCopies">,
    caller: Abortable,
  ): Promise<ResponseOf<"appendCopies">> {
    await handle.produce({ records, options }, { caller, sender: { writer } });
    return {};
  }

  async describeRecord(
    { handle }: LocalReplica,
    { offset }: RequestOf<"describeRecord">,
  ): Promise<ResponseOf<"describeRecord">> {
    const limits = { recordsMax: 1, bytesMax: 1, endOffset: offset + 1 };
    const read = () => handle.uncommitted.readRun(offset, limits);
    const run = await this.#reserver()
      .reserving(read)
      .catch((thrown: unknown) => {
        if (!hasReason(thrown, "OFFSET_OUT_OF_RANGE")) throw thrown;
      });
    const appendTimeUs = run?.count ? run.appendTimesUs[0] : undefined;
    return { appendTimeUs, durability: handle.durability };
  }

  /** For one read at a time. */
  #reserver(): ReadReserver {
    let giveBack = () => {};
    const take = async () => {
      giveBack = await this.#reads.take(1);
    };
    return {
      async reserving(read) {
        await take();
        try {
          return await read();
        } finally {
          giveBack();
        }
      },
      async unreserved(wait) {
        giveBack();
        return await wait.finally(take);
      },
    };
  }
}
