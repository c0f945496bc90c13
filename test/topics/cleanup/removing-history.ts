import { create, toBinary } from "@bufbuild/protobuf";
import { encodeText, spansOf } from "../../../src/base/bytes.ts";
import { ERASE_ON } from "../../../src/base/setting-definitions.ts";
import { RecordSchema } from "../../../src/gen/proglog/v1/record_pb.ts";
import { Pass } from "../../../src/topics/cleanup/pass.ts";
import { cancellationOf, copyOf } from "../../../src/topics/delays/copies.ts";
import { NOT_BEFORE_HEADER } from "../../../src/topics/records/server-headers.ts";
import { History, type Mirror, plainHost, toBody, type Written } from "./mirror.ts";

const PLAIN = { expectedNextOffset: undefined, producer: undefined, fencingToken: undefined };
const DUE_US = 4e15;

/** Random entries of feature level 25 that give every rule of the cleaner something to remove. */
export class RemovingHistory extends History {
  readonly #random: () => number;
  /** The delayed records that are not due yet, by offset. */
  readonly #waiting = new Map<number, Uint8Array>();
  /** Some topics are never compacted, trimmed or delayed, because each of those changes how keys are erased. */
  readonly #uses: Readonly<Record<"compaction" | "trims" | "delays" | "large", boolean>>;

  constructor(random: () => number) {
    super();
    this.#random = random;
    const some = () => random() < 0.5;
    this.#uses = { compaction: some(), trims: some(), delays: some(), large: some() };
    const compaction = Number(this.#uses.compaction);
    const changes = { eraseDeletedKeys: ERASE_ON, compaction, conflictWindowRecords: 1 };
    this.add({ kind: "settings", changes, cleared: [] });
  }

  /** Appends records, and then plans some removals. */
  addRound(): void {
    for (let left = 4 + this.#below(10); left > 0; left -= 1) {
      const kind = this.#below(8);
      if (kind === 0) this.#transact();
      else if (kind === 1 && this.#uses.delays) this.#delay();
      else if (kind === 2) this.#release();
      else this.append(this.#records(), this.#below(6) === 0);
    }
    const { state } = this;
    const between = (first: number, end: number) =>
      this.#below(2) === 0 ? Math.max(first, end) : first + this.#below(end - first + 1);
    if (this.#below(3) > 0)
      this.add({ kind: "erase-keys", endOffset: between(state.startOffset, state.nextOffset) });
    if (this.#uses.compaction && this.#below(3) > 0) {
      const { endOffset: last } = state.compaction;
      const end = Math.min(state.nextOffset - 1, state.delays.waiting.oldestOffset);
      const endOffset = between(last, Math.max(last, end));
      this.add({
        kind: "compact",
        endOffset,
        cleanOffset: last,
        removedTombstonesEnd: between(0, state.compaction.cleanOffset),
      });
      if (this.#below(2) === 0) this.add({ kind: "erase-copies", endOffset, kept: [] });
    }
    if (this.#below(3) === 0) {
      const endOffset = state.transactions.aborted.end;
      this.add({ kind: "transaction", command: { kind: "erase-aborted", endOffset } });
    }
    if (this.#uses.trims && this.#below(3) === 0)
      this.add({ kind: "trim", beforeOffset: between(state.startOffset, state.nextOffset >> 1) });
  }

  #below(end: number): number {
    return Math.floor(this.#random() * Math.max(0, end));
  }

  /** Only large records make the key index worth its searches. */
  #records(): Written[] {
    const padding = this.#uses.large ? "-".repeat(6_000) : "";
    return Array.from({ length: 1 + this.#below(8) }, () => ({
      key: this.#below(12) === 0 ? "" : `key ${this.#below(40)}`,
      value: `${this.#below(1_000)}${padding}`,
    })).map((one) => (one.key && this.#below(9) === 0 ? { ...one, value: undefined } : one));
  }

  #transact(): void {
    const key = { coordinatorId: 1, number: this.lastIndex };
    const seenEndedCount = this.state.transactions.endedCount;
    const opening = { owner: "", producer: undefined, seenEndedCount };
    const records = spansOf(this.#records().map(toBody));
    this.add({ kind: "append", records, transaction: { key, opening }, ...PLAIN });
    const isCommitted = this.#below(3) === 0;
    this.add({ kind: "transaction", command: { kind: "end", key, isCommitted } });
  }

  #delay(): void {
    const headers = [{ name: NOT_BEFORE_HEADER, value: encodeText(`${DUE_US}`) }];
    const key = encodeText(`key ${this.#below(40)}`);
    const body = toBinary(RecordSchema, create(RecordSchema, { key, headers }));
    this.#waiting.set(this.state.nextOffset, body);
    const dueTimes = [{ index: 0, dueUs: DUE_US }];
    const annotations = { isStamped: true, owner: 7, ids: [], dueTimes };
    this.add({ kind: "append", records: spansOf([body]), annotations, ...PLAIN });
  }

  #release(): void {
    const { state } = this;
    const copies = [...this.#waiting]
      .filter(([offset]) => state.delays.waiting.has(offset))
      .map(([offset, body]) => (this.#below(4) ? copyOf(body, offset) : cancellationOf(offset)));
    this.#waiting.clear();
    if (copies.length > 0)
      this.add({ kind: "release", seenOffset: state.nextOffset, lost: [], copies });
  }
}

/** The offsets and bytes of all records that the files have from an offset on, whether readers get them or not. */
export async function recordsInFiles({ fs, log, replica }: Mirror, from = 0): Promise<string[]> {
  const found: string[] = [];
  const host = plainHost(fs, async () => {});
  const pass = new Pass(
    { log, state: replica.state } as ConstructorParameters<typeof Pass>[0],
    host,
  );
  await pass.select([[from, log.nextOffset]], (bytes, start, end, offset) => {
    found.push(`${offset} ${Buffer.from(bytes.subarray(start, end)).toString("latin1")}`);
    return false;
  });
  return found;
}
