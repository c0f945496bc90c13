/** Writes the values of limits as the manual does, and reads them from the tables of the server. */
import { DAY_MS, GIB, HOUR_MS, KIB, MIB } from "../../src/base/units.ts";
import { FIELD_LIMITS, TYPE_LIMITS } from "../../src/rpc/check-request.ts";
import { type SettingName, settingOf } from "../../src/server/settings.ts";

/** `10000` becomes `10,000`. */
export function count(value: number): string {
  return value.toLocaleString("en-US");
}

/** `1024` becomes `1,024 bytes`. */
export function bytes(value: number): string {
  return `${count(value)} bytes`;
}

const SIZE_UNITS = [
  [GIB, "GiB"],
  [MIB, "MiB"],
  [KIB, "KiB"],
] as const;

/** `8388608` becomes `8 MiB`. A size that is not a whole number of a unit stays in bytes. */
export function size(value: number): string {
  const unit = SIZE_UNITS.find(([unitBytes]) => value % unitBytes === 0);
  return unit === undefined ? bytes(value) : `${count(value / unit[0])} ${unit[1]}`;
}

const TIME_UNITS = [
  [DAY_MS, "day"],
  [HOUR_MS, "hour"],
  [60_000, "minute"],
] as const;

/** `600000` becomes `10 minutes`. One minute stays `60 seconds`. */
export function time(ms: number): string {
  const unit = TIME_UNITS.find(([unitMs]) => ms % unitMs === 0 && ms > 60_000);
  const [unitMs, name] = unit ?? [1_000, "second"];
  return `${count(ms / unitMs)} ${name}${ms === unitMs ? "" : "s"}`;
}

interface Range {
  readonly min: number;
  readonly max: number;
}

export function range({ min, max }: Range, print = count): string {
  return `${print(min)} to ${print(max)}`;
}

/** The default and the range of a numeric setting of the server. */
export function serverSetting(name: SettingName): Range & { readonly fallback: number } {
  const { type, fallback } = settingOf(name);
  if (type.limits === undefined || typeof fallback !== "number")
    throw new Error(`The setting ${name} is not a number`);
  return { ...type.limits, fallback };
}

/** The range of a field of a request, such as `Grant` and `key`. Without a range of its own, its `type` decides. */
export function field(message: string, name: string, type?: keyof typeof TYPE_LIMITS): Range {
  const limit = FIELD_LIMITS[`proglog.v1.${message}`]?.[name] ?? (type && TYPE_LIMITS[type]);
  if (limit === undefined) throw new Error(`The field ${name} of ${message} has no limit`);
  return limit;
}

/** Digits in names, such as those of protocols. */
const NAMES_WITH_DIGITS = /HTTP\/[\d.]+|KIP-\d+|U\+\w+|\[ADR \d+\]\([^)]*\)/g;

/**
 * A template whose numbers must all be interpolated. Numbers are written by {@link count}.
 * @throws if its fixed text has a number, which could come to differ from the code
 */
export function text(fixed: TemplateStringsArray, ...values: readonly (string | number)[]): string {
  const literal = fixed.find((part) => /\d/.test(part.replaceAll(NAMES_WITH_DIGITS, "")));
  if (literal !== undefined)
    throw new Error(`Take the number in "${literal.trim()}" from the constant that enforces it`);
  const printed = values.map((value) => (typeof value === "number" ? count(value) : value));
  return String.raw({ raw: fixed }, ...printed);
}
