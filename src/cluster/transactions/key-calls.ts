import type { Abortable } from "../../base/abortable.ts";
import { encodeText } from "../../base/bytes.ts";
import type { Clock } from "../../base/environment.ts";
import { elementAt, hasReason, ProglogError } from "../../base/errors.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { indexOfClaimed } from "../../topics/key-claims.ts";
import { findLastRecords, findVersions } from "../../topics/key-versions.ts";
import type { BatchAnnotations, FoundId } from "../../topics/records/annotations.ts";
import { NEVER_UNCHANGED } from "../../topics/records/appends.ts";
import { hashOfId } from "../../topics/records/id-hashes.ts";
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

  async findClaimed(
    replica: LocalReplica,
    { keys, partitionCount }: RequestOf<"findClaimed">,
    caller: Abortable,
  ): Promise<ResponseOf<"findClaimed">> {
    // Until it knows of the growth, it claims no keys.
    if (replica.handle.splitGate.partitionCount < partitionCount) throw notReady(replica);
    // A claim ends only when its record can be found, so this comes first.
    const isClaimed = indexOfClaimed(replica.handle, keys) >= 0;
    return {
      ...(await this.findVersions(replica, { keys, countsOpen: false }, caller)),
      isClaimed,
    };
  }

  /** Only an entry can tell whether an ID still counts, so this proposes the records whose IDs the partition has. */
  async findIds(
    replica: LocalReplica,
    { options = [], records, writer }: RequestOf<"findIds">,
    caller: Abortable,
  ): Promise<ResponseOf<"findIds">> {
    await replica.handle.confirm({ caller });
    const ids = new Map(options.map(({ id = "", index }) => [index, id]));
    const verify = async (known: readonly FoundId[]): Promise<FoundId[]> => {
      if (known.length === 0) return [];
      const batch = {
        records: known.map(({ index }) => elementAt(records, index)),
        options: known.map((one, index) => ({ index, id: ids.get(one.index) })),
        writer,
      };
      const repeats = await this.findRepeats(replica, batch, caller);
      if (repeats)
        return repeats.map(({ index, offset }) => ({ ...elementAt(known, index), offset }));
      const half = known.length >> 1;
      if (half === 0) return [];
      return (await Promise.all([known.slice(0, half), known.slice(half)].map(verify))).flat();
    };
    const hashes = Array.from(ids, ([index, id]) => ({
      index,
      hash: hashOfId(elementAt(records, index), encodeText(id)),
    }));
    return await verify(await findKnownIds(replica, hashes));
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

/** Searches the table, and the index of evicted IDs. Those that it finds may have expired or ended. */
async function findKnownIds(replica: LocalReplica, ids: BatchAnnotations["ids"]) {
  const { idIndex, state } = replica.machine;
  const found: FoundId[] = [];
  const missing = ids.filter(({ hash, index }) => {
    const known = state.ids.find(hash);
    if (known !== undefined) found.push({ index, offset: known.offset, timeUs: known.timeUs });
    return known === undefined;
  });
  const { firstOffset: from = 0, endOffset: before = 0 } = state.ids.evicted ?? {};
  if (missing.length === 0 || before === 0) return found;
  if (idIndex === undefined) throw notReady(replica);
  return found.concat(await idIndex.find(missing, { from, before }, replica.raft.isSole));
}

function notReady({ entry }: LocalReplica): ProglogError {
  const metadata = { topic: entry.name, outcome: "none" };
  return new ProglogError("NOT_LEADER", "Its leader is not ready yet", { metadata });
}
