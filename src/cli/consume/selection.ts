import { isUtf8 } from "node:buffer";
import { UsageError } from "../../base/command-errors.ts";
import { isBase64 } from "../../base/text.ts";
import type { Selection } from "../../client-core/reader.ts";
import { ReadConsistency, ReadDirection } from "../../gen/proglog/v1/record_pb.ts";
import { type CommandInput, type FlagSpec, flag, readValue } from "../command.ts";
import type { ServerConnection } from "../server-connection.ts";
import { time } from "../time-flag.ts";

/** A place in a topic, as `consume --offset` and `topic trim --before` take it. */
export type StartPlace =
  | { readonly at: "offset"; readonly offset: number }
  /** So many records before the end; 0 is the end. */
  | { readonly at: "last"; readonly count: number }
  | { readonly at: "time"; readonly timeUs: number }
  | { readonly at: "start" };

export const START_PLACES = "start|end|N|-N|@TIME";

/** Times that are taken without `@`: `-1h`, `2026-11-25T12:00Z`. */
const PLAIN_TIME = /^(?:-\d+\s*[a-z]|\d{4}-\d\d-\d\d)/i;

/** Reads `start`, `end`, `N`, `-N`, `@TIME`, or a time that is no number. @throws {UsageError} */
export function parseStartPlace(text: string, flag: string, nowMs = Date.now()): StartPlace {
  const trimmed = text.trim();
  const word = trimmed.toLowerCase();
  if (word === "start") return { at: "start" };
  if (word === "end") return { at: "last", count: 0 };
  const number = /^(-?)(\d{1,16})$/.exec(trimmed);
  if (number !== null && Number.isSafeInteger(Number(number[2]))) {
    const value = Number(number[2]);
    return number[1] === "-" ? { at: "last", count: value } : { at: "offset", offset: value };
  }
  if (trimmed.startsWith("@") || PLAIN_TIME.test(trimmed)) {
    return { at: "time", timeUs: readValue(trimmed.replace(/^@/, ""), flag, time(nowMs)) };
  }
  const quoted = /^["'](.*)["']$/.exec(trimmed)?.[1];
  const hint =
    quoted === undefined
      ? "expected start, end, an offset, -N for the last N records, or a time such as @2026-11-25T12:00:00Z or -1h"
      : `write ${quoted} without quotes (jq -r omits them)`;
  throw new UsageError(`Cannot read ${flag}: "${text}" is not a position, ${hint}`);
}

/** As {@link findPlace}, for a trim or a consumer group. It fails if the place lies behind an open transaction. */
export function findExactPlace(server: ServerConnection, topic: string, place: StartPlace) {
  const isRelative = place.at === "last" || place.at === "time";
  return findPlace(server, topic, place, isRelative ? ReadConsistency.LINEARIZABLE : undefined);
}

/** Asks the server for the offset of a place, and for the topic's id and extent. */
async function findPlace(
  { topics }: ServerConnection,
  topic: string,
  place: StartPlace,
  consistency: ReadConsistency = ReadConsistency.UNSPECIFIED,
) {
  const start =
    place.at === "time"
      ? { case: "appendTimeUnixUs" as const, value: BigInt(place.timeUs) }
      : { case: "lastRecords" as const, value: BigInt(place.at === "last" ? place.count : 0) };
  const found = await topics.findOffset({ topic, start, consistency });
  const firstOffset = Number(found.firstOffset);
  const answered = place.at === "start" ? firstOffset : Number(found.offset);
  return {
    offset: place.at === "offset" ? place.offset : answered,
    firstOffset,
    nextOffset: Number(found.nextOffset),
    isHeldBack: found.heldBack,
    topicId: found.topicId,
    /** For `read`, if the reader has none of the records before the place. */
    cleanOffset: Number(found.cleanOffset),
  };
}

export const BINARY_PREFIX_FLAG = flag(
  "--key-prefix-base64 BASE64",
  "Like --key-prefix, for a binary prefix encoded in base64.",
);

export const SELECTION_FLAGS: readonly FlagSpec[] = [
  flag("-k, --key TEXT", "Print only records with exactly this key."),
  flag("--key-base64 BASE64", "Like --key, for a binary key encoded in base64."),
  flag("--key-prefix TEXT", "Print only records whose key begins with this text."),
  BINARY_PREFIX_FLAG,
  flag(
    "--newest-first",
    "Read backwards, starting with the newest record or with the record before --offset.",
  ),
];

export function readSelection(input: CommandInput): Selection {
  const [key = new Uint8Array(0), another] = readKeys(input);
  if (another !== undefined) {
    throw new UsageError(
      "Cannot read several keys at once. To get the latest record of each key, use proglog latest",
    );
  }
  const isNewestFirst = input.has("newest-first");
  if (isNewestFirst && input.has("follow")) {
    throw new UsageError(
      "Cannot use --newest-first with --follow: new records can only be followed when reading forwards",
    );
  }
  const prefix = readPrefix(input);
  if (prefix === undefined) return { key, isNewestFirst };
  return { key: prefix, isPrefix: true, isNewestFirst };
}

/** The flags that select keys. */
export const KEY_FLAG_NAMES = ["key", "key-base64", "key-prefix", "key-prefix-base64"];

const ALL_KEYS_ADVICE =
  "To select all keys, omit the flag, and give proglog latest the flag --all-keys";

/** The value of --key-prefix or --key-prefix-base64. An empty one is refused, so that an unset variable does not select all keys. @throws {UsageError} */
export function readPrefix(input: CommandInput, advice = ALL_KEYS_ADVICE): Uint8Array | undefined {
  const [prefix, another] = [
    ...readTexts(input, "key-prefix"),
    ...readBase64(input, "key-prefix-base64"),
  ];
  if (prefix === undefined) return undefined;
  const given = KEY_FLAG_NAMES.filter((name) => input.has(name));
  if (given.length > 1)
    throw new UsageError(
      `Cannot use --${given.at(-1)} with --${given[0]}: specify only one of them`,
    );
  if (another !== undefined)
    throw new UsageError("Cannot read several prefixes at once: run the command once for each");
  if (prefix.length === 0) {
    throw new UsageError(`Cannot read --${given[0]}: the prefix is empty. ${advice}`);
  }
  return prefix;
}

/** All values of --key and --key-base64. @throws {UsageError} */
export function readKeys(input: CommandInput): readonly Uint8Array[] {
  return [
    ...readTexts(input, "key").map((key) => checkKey(key, "--key")),
    ...readBase64(input, "key-base64").map((key) => checkKey(key, "--key-base64")),
  ];
}

export function readTexts(input: CommandInput, name: string): Uint8Array[] {
  return input.values(name).map((text) => {
    if (!text.includes("\uFFFD")) return Buffer.from(text);
    throw new UsageError(`Cannot read --${name}: the key is not valid UTF-8. Use --${name}-base64`);
  });
}

function readBase64(input: CommandInput, name: string): Uint8Array[] {
  return input.values(name).map((text) => {
    if (isBase64(text)) return Buffer.from(text, "base64");
    throw new UsageError(`Cannot read --${name}: "${text}" is not base64`);
  });
}

/** A key in a message: text in quotes, other bytes in base64. */
export function printKey(key: Uint8Array): string {
  const bytes = Buffer.from(key);
  return isUtf8(bytes) ? JSON.stringify(bytes.toString()) : `${bytes.toString("base64")} (base64)`;
}

function checkKey(key: Uint8Array, flag: string): Uint8Array {
  if (key.length > 0) return key;
  throw new UsageError(
    `Cannot read ${flag}: the key is empty. Records without a key cannot be selected by key`,
  );
}

/** As {@link findPlace}; of the last N records only those that are selected count. */
export async function findSelectedPlace(
  server: ServerConnection,
  topic: string,
  place: StartPlace,
  { key, isPrefix = false }: Selection,
) {
  const found = await findPlace(server, topic, place);
  if (place.at !== "last" || key.length === 0) return found;
  let offset = found.nextOffset;
  let left = place.count;
  for (let before = offset; left > 0 && before > 0;) {
    const answer = await server.log.consume({
      topic,
      topicId: found.topicId,
      key,
      keyIsPrefix: isPrefix,
      direction: ReadDirection.NEWEST_FIRST,
      start: { case: "offset", value: BigInt(before) },
      maxRecords: Math.min(left, 1_000),
    });
    offset = Number(answer.records.at(-1)?.offset ?? offset);
    before = Number(answer.resumeOffset);
    left -= answer.records.length;
  }
  return { ...found, offset };
}
