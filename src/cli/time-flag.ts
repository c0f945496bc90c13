import type { SettingType } from "../base/setting-types.ts";
import { parseTime } from "../base/times.ts";
import { printTime } from "../base/units.ts";

/** The value of a flag, as {@link parseTime} reads it. It is not in `time.ts`, so that other commands do not load Temporal. */
export function time(nowMs = Date.now()): SettingType<number> {
  return { parse: (text) => parseTime(text, nowMs), print: printTime };
}
