import { type Caller, patternsOf, quoted, refusal } from "../../access/caller.ts";
import { matches, type NarrowAction, type WideAction } from "../../access/grants.ts";
import { PATTERN_BYTES_MAX } from "../../access/key-patterns.ts";
import type { ProglogError } from "../../base/errors.ts";
import type { RecordOptions } from "../../topics/records/appends.ts";

/**
 * What a request uses of a topic. It is determined only for a caller that has just the narrow action of the method, and
 * it holds no view of the request. Keys are byte strings (`access/key-patterns.ts`).
 */
export interface TopicUse {
  /** The keys or consumer groups. The empty name stands for all of them, and for a record without a key. */
  readonly names: readonly string[];
  /** The request reads or deletes every key that begins with this. */
  readonly prefix?: string | undefined;
  /** The keys of a condition. The caller must be allowed to read or to append each of them. */
  readonly watched?: readonly string[] | undefined;
  /** The keys that the request deletes, now or later. The empty name stands for all of them. They need `delete` instead of `append`. */
  readonly deleted?: readonly string[] | undefined;
  /** Set if the request does something that no narrow action allows, such as `use a fencing token`. */
  readonly wideDeed?: string;
  /** The request asks for a delay, or for a time of delivery. */
  readonly isDelayed?: boolean;
}

export const WHOLE_TOPIC: TopicUse = { names: [""] };

/** The use of a request that needs the action on any part of the topic, such as one that only reveals offsets. */
export const ANY_PART: TopicUse = { names: [] };

export function wideUse(wideDeed: string): TopicUse {
  return { names: [], wideDeed };
}

export function useOfKeys(keys: readonly Uint8Array[]): TopicUse {
  return { names: keys.map(nameOfKey) };
}

export function useOfPrefix(prefix: Uint8Array): TopicUse {
  return prefix.length === 0 ? WHOLE_TOPIC : { names: [], prefix: nameOfKey(prefix) };
}

/** Whether a pattern covers every key with `prefix`. */
function coversPrefix(patterns: readonly string[], prefix: string): boolean {
  return patterns.some((pattern) => pattern.endsWith("*") && matches(pattern, prefix));
}

export function asksForDelay({ delayMs, notBeforeUs }: Omit<RecordOptions, "index">): boolean {
  return Boolean(delayMs || notBeforeUs);
}

/** The key as a byte string. A key that is longer than every pattern is cut, which changes no match. */
export function nameOfKey({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, Math.min(length, PATTERN_BYTES_MAX + 1)).toString(
    "latin1",
  );
}

/** The end of `Cannot ...` for each action: with a name, and with the empty one. */
const DEEDS = {
  read: ["read key", "read all records"],
  append: ["append to key", "append a record without a key"],
  work: ["use consumer group", "list the consumer groups"],
  delete: ["delete key", "delete all keys"],
} as const satisfies Record<NarrowAction, readonly [string, string]>;

const WIDER = {
  read: "consume",
  append: "produce",
  work: "consume",
  delete: "manage",
} as const satisfies Record<NarrowAction, WideAction>;

/**
 * Why the caller's grants of `action` in the topic do not cover `use`; undefined when they
 * do. The error depends only on the request and the grants, so it reveals nothing about the topic.
 */
export function refusalOfUse(
  caller: Caller,
  action: NarrowAction,
  topic: string,
  { names, prefix, watched = [], deleted, wideDeed, isDelayed }: TopicUse,
): ProglogError | undefined {
  const refuse = (deed: string, why: string, needed: string) =>
    refusal(caller, `${deed} in topic ${quoted(topic)}`, why, { action: needed, topic });
  const lacks = (needed: string) => `does not have the "${needed}" permission on it`;
  if (wideDeed !== undefined) return refuse(wideDeed, lacks(WIDER[action]), WIDER[action]);
  const ofDeletion = deleted && refusalOfUse(caller, "delete", topic, { names: deleted });
  if (ofDeletion !== undefined) return ofDeletion;
  const patterns = patternsOf(caller, action, topic);
  const [ofOne, ofAll] = DEEDS[action];
  const foreign = firstUnmatched(names, patterns);
  if (foreign === "") {
    if (patterns.length === 0) return refuse(ofAll, lacks(action), action);
    const parts = action === "work" ? "consumer groups" : "keys";
    return refuse(ofAll, `has the "${action}" permission only on some ${parts}`, action);
  }
  if (foreign !== undefined) return refuse(`${ofOne} ${shown(foreign)}`, lacks(action), action);
  if (prefix !== undefined && !coversPrefix(patterns, prefix)) {
    const why = `does not have the "${action}" permission on every key that begins with it`;
    return refuse(`${action} prefix ${shown(prefix)}`, why, action);
  }
  // A topic has limited room for waiting records, and one of them holds back the retention of all later records.
  const isTrusted = patterns.includes("*") && !caller.isPublic;
  if (isDelayed && !isTrusted) return refuse("delay records", lacks("produce"), "produce");
  if (watched.length === 0) return undefined;
  const hidden = firstUnmatched(watched, [...patterns, ...patternsOf(caller, "read", topic)]);
  if (hidden === undefined) return undefined;
  return refuse(`make an append conditional on key ${shown(hidden)}`, lacks("read"), "read");
}

function firstUnmatched(names: readonly string[], patterns: readonly string[]): string | undefined {
  return names.find((name) => !patterns.some((pattern) => matches(pattern, name)));
}

function shown(name: string): string {
  return quoted(Buffer.from(name, "latin1").toString());
}
