import {
  type ByteReader,
  type ByteWriter,
  encodeText,
  type RecordSpans,
} from "../../base/bytes.ts";
import { type Decoded, FLAG, INTEGER, listOf, optional, struct, TEXT } from "../../base/codec.ts";
import { elementAt } from "../../base/errors.ts";
import { type Refusal, refuse } from "../definitions/errors.ts";
import { hashOfKey, toNumber } from "../records/key-hash.ts";
import { byName, SCHEDULE_LIMITS } from "./limits.ts";
import { scheduledTimeOf, scheduleNameOf } from "./occurrences.ts";

/** The memory of a schedule without its texts, including what its leader keeps. */
const SCHEDULE_BYTES = 1_000;

const OCCURRENCE = struct({ timeUs: INTEGER, offset: INTEGER });
export type Occurrence = Decoded<typeof OCCURRENCE>;

const DEFINITION_FIELDS = {
  name: TEXT,
  cron: TEXT,
  timeZone: TEXT,
  startTimeUs: INTEGER,
  /** The next occurrences, as a scheduler has computed them. The server parses no expression. */
  nextTimesUs: listOf(INTEGER),
};

export const SCHEDULE_REGISTRATION = struct({
  ...DEFINITION_FIELDS,
  /** An occurrence that the leader has found in the log. */
  found: optional(OCCURRENCE),
  /** The definition applies even if another one has replaced it. */
  mayRevert: FLAG,
});
export type Registration = Decoded<typeof SCHEDULE_REGISTRATION>;
export type Definition = Omit<Registration, "found" | "mayRevert">;

const SCHEDULE = struct({
  ...DEFINITION_FIELDS,
  /** The latest that were appended, by rising time. */
  occurrences: listOf(OCCURRENCE),
  /** The hashes of the latest earlier definitions. */
  replaced: listOf(INTEGER),
});
export type StoredSchedule = Decoded<typeof SCHEDULE>;
const TABLE = struct({ schedules: listOf(SCHEDULE), deleted: listOf(INTEGER) });

/** Stands in `replaced` for a deleted definition, which may be registered again at once. */
const DELETED_DEFINITION = 0;

/** `schedule` is the result of a registration, or what a deletion has removed. */
export interface ScheduleOutcome {
  readonly kind: "schedule";
  readonly schedule: StoredSchedule | undefined;
}

/** The schedules of one partition (ADR 70): a part of `PartitionState`, and deterministic like it. */
export class ScheduleTable {
  readonly #byName = new Map<string, StoredSchedule>();
  /** The hashes of the latest deleted names. Their records would otherwise pass for those of a schedule that has missed runs. */
  #deleted: readonly number[] = [];
  #memoryBytes = 0;

  get isUsed(): boolean {
    return this.count > 0 || this.#deleted.length > 0;
  }

  get count(): number {
    return this.#byName.size;
  }

  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  get(name: string): StoredSchedule | undefined {
    return this.#byName.get(name);
  }

  /** In the order of their names. */
  all(): StoredSchedule[] {
    return [...this.#byName.values()].sort(byName);
  }

  register(registration: Registration): ScheduleOutcome | Refusal {
    const known = this.get(registration.name);
    if (known === undefined && this.count >= SCHEDULE_LIMITS.count) return TOO_MANY_SCHEDULES;
    let schedule = afterRegistration(known, registration);
    if (known === undefined && this.#deleted.includes(hashOfText(registration.name)))
      schedule = { ...schedule, replaced: [DELETED_DEFINITION] };
    this.#set(schedule);
    return { kind: "schedule", schedule };
  }

  delete(name: string): ScheduleOutcome {
    const schedule = this.get(name);
    this.#memoryBytes -= memoryBytesOf(schedule);
    if (this.#byName.delete(name))
      this.#deleted = [...this.#deleted, hashOfText(name)].slice(-SCHEDULE_LIMITS.deleted);
    return { kind: "schedule", schedule };
  }

  /** Removes the schedules that another partition has. They do not count as deleted. */
  drop(isForeign: (name: string) => boolean): void {
    for (const [name, schedule] of this.#byName) {
      if (!isForeign(name)) continue;
      this.#memoryBytes -= memoryBytesOf(schedule);
      this.#byName.delete(name);
    }
  }

  /** Notes the occurrences among appended records, whichever version of a library has appended them. */
  noteAppended(records: RecordSpans & { readonly firstOffset: number }, fromOffset: number): void {
    const { bytes, starts, ends, count, firstOffset } = records;
    for (let at = fromOffset - firstOffset; at < count; at += 1) {
      const record = bytes.subarray(elementAt(starts, at), elementAt(ends, at));
      const timeUs = scheduledTimeOf(record);
      if (timeUs === undefined) continue;
      const known = this.get(scheduleNameOf(record));
      if (known) this.#set(withOccurrence(known, { timeUs, offset: firstOffset + at }));
    }
  }

  /** Forgets the occurrences that a restore to an earlier time has left out. */
  restored(nextOffset: number): this {
    for (const schedule of this.all()) {
      const occurrences = schedule.occurrences.filter(({ offset }) => offset < nextOffset);
      this.#set({ ...schedule, occurrences });
    }
    return this;
  }

  #set(schedule: StoredSchedule): void {
    this.#memoryBytes += memoryBytesOf(schedule) - memoryBytesOf(this.get(schedule.name));
    this.#byName.set(schedule.name, schedule);
  }

  encode(writer: ByteWriter): void {
    TABLE.write(writer, { schedules: this.all(), deleted: this.#deleted });
  }

  static decode(reader: ByteReader): ScheduleTable {
    const table = new ScheduleTable();
    const { schedules, deleted } = TABLE.read(reader);
    for (const schedule of schedules) table.#set(schedule);
    table.#deleted = deleted.slice(-SCHEDULE_LIMITS.deleted);
    return table;
  }
}

const TOO_MANY_SCHEDULES = refuse("SCHEDULE_LIMIT", {
  why: `its partition has ${SCHEDULE_LIMITS.count} schedules`,
});

export function memoryBytesOf(schedule: Definition | undefined): number {
  if (schedule === undefined) return 0;
  const { name, cron, timeZone } = schedule;
  return SCHEDULE_BYTES + 2 * (name.length + cron.length + timeZone.length);
}

export function isSameDefinition(one: Definition, other: Definition): boolean {
  return one.cron === other.cron && one.timeZone === other.timeZone;
}

/** The reported times that follow the latest occurrence. */
export function unappendedTimesOf({ occurrences, nextTimesUs }: StoredSchedule): number[] {
  return nextTimesUs.filter((timeUs) => timeUs > (occurrences.at(-1)?.timeUs ?? 0));
}

/** Returns `known` itself if the registration changes nothing. */
export function afterRegistration(
  known: StoredSchedule | undefined,
  { name, cron, timeZone, startTimeUs, nextTimesUs, found, mayRevert }: Registration,
): StoredSchedule {
  const given = { name, cron, timeZone, startTimeUs, nextTimesUs };
  const schedule = withOccurrence(known ?? { ...given, occurrences: [], replaced: [] }, found);
  if (isSameDefinition(schedule, given)) {
    const [stored, updated] = [unappendedTimesOf(schedule), { ...schedule, nextTimesUs }];
    const isKnown = unappendedTimesOf(updated).every((timeUs, at) => timeUs === stored[at]);
    return isKnown ? schedule : updated;
  }
  const hash = hashOf(given);
  if (schedule.replaced.includes(hash) && !mayRevert) return schedule;
  const replaced = [...schedule.replaced.filter((other) => other !== hash), hashOf(schedule)];
  return { ...schedule, ...given, replaced: replaced.slice(-SCHEDULE_LIMITS.replaced) };
}

function withOccurrence(schedule: StoredSchedule, added: Occurrence | undefined): StoredSchedule {
  const { occurrences } = schedule;
  if (added === undefined || added.timeUs <= (occurrences.at(-1)?.timeUs ?? 0)) return schedule;
  return { ...schedule, occurrences: [...occurrences, added].slice(-SCHEDULE_LIMITS.occurrences) };
}

function hashOf({ cron, timeZone }: Definition): number {
  return hashOfText(`${timeZone} ${cron}`);
}

function hashOfText(text: string): number {
  return toNumber(hashOfKey(encodeText(text)));
}
