/** The times of a cron expression in a time zone, by the rules of Debian's cron. */
import { Cron, CronPattern } from "croner";
import { invalid, toName } from "../input.ts";
import { toCronerFields } from "./cron-syntax.ts";

export class CronTimes {
  /** With single spaces between its fields. */
  readonly expression: string;
  readonly timeZone: string;
  readonly #cron: Cron;

  /** @throws {TypeError} */
  constructor(expression: string, timeZone: string) {
    this.expression = toName(expression, "cron").trim().replace(/\s+/g, " ");
    this.timeZone = timeZone;
    const fields = toCronerFields(this.expression);
    if (fields.length !== 5) throw invalid(expression, "cron", 'five fields, as in "0 3 * * *"');
    try {
      new Intl.DateTimeFormat("en", { timeZone: toName(timeZone, "timeZone") });
    } catch {
      throw invalid(timeZone, "timeZone", 'a name such as "Europe/Berlin" or "UTC"');
    }
    const [isAnyMinute, isAnyHour, isAnyDay, , isAnyWeekday] = fields.map((one) => one[0] === "*");
    try {
      const { minute, hour } = new CronPattern(fields.join(" "));
      // Croner would not treat a range with a step as a fixed time, so it gets the values as lists.
      if (!isAnyMinute && !isAnyHour) fields.splice(0, 2, listOf(minute), listOf(hour));
      this.#cron = new Cron(fields.join(" "), {
        timezone: timeZone,
        fixedTimeRule: "no-wildcard",
        domAndDow: Boolean(isAnyDay || isAnyWeekday),
      });
    } catch (error) {
      throw invalid(expression, "cron", `a valid expression (${(error as Error).message})`);
    }
    if (this.after(0) === Infinity) throw invalid(expression, "cron", "a date that exists");
  }

  /** The first occurrence after a time. */
  after(timeMs: number): number {
    return this.#cron.nextRun(new Date(timeMs))?.getTime() ?? Infinity;
  }

  /** The occurrence to append after `lastMs`: the latest one that was missed, or else the next one. */
  due(lastMs: number, nowMs: number): number {
    let dueMs = this.after(lastMs);
    // This is a binary search, because years of minutes may have been missed. None lies between `highMs` and now.
    for (let highMs = nowMs; dueMs < highMs;) {
      const middleMs = Math.floor((dueMs + highMs) / 2);
      const nextMs = this.after(middleMs);
      if (nextMs > middleMs && nextMs <= nowMs) dueMs = nextMs;
      else highMs = middleMs;
    }
    return dueMs;
  }
}

function listOf(flags: readonly number[]): string {
  return flags.flatMap((isSet, value) => (isSet ? value : [])).join();
}
