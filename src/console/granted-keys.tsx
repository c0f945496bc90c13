import { Action } from "../gen/proglog/v1/access_service_pb.ts";
import { covers } from "./grants.ts";
import { placeOf } from "./hooks.ts";
import { queryOf } from "./search.ts";
import { visitor } from "./session.ts";
import { visible, withVisibleSpaces } from "./text.ts";

/** The keys and the patterns, such as `ann/*`, to which the visitor's grants limit its reads of a topic. Empty if they do not. */
export function grantedKeys(topic: string): readonly string[] {
  const { unguarded = false, grants = [] } = visitor.value ?? {};
  const keys = grants.flatMap(({ actions, topic: pattern, key }) => {
    if (!covers(pattern, topic)) return [];
    if (actions.includes(Action.CONSUME)) return "*";
    return actions.includes(Action.READ) ? key || "*" : [];
  });
  return unguarded || keys.includes("*") ? [] : [...new Set(keys)];
}

export function keysPlace(topic: string, prefix: string): string {
  return `${placeOf("topics", topic, "keys")}?${new URLSearchParams({ prefix })}`;
}

/** Leads a visitor that may read only some keys to them. @param props.part where a prefix leads */
export function GrantedKeys(props: { readonly topic: string; readonly part: "records" | "keys" }) {
  const { topic, part } = props;
  const patterns = grantedKeys(topic);
  if (patterns.length === 0) return null;
  const placeOfPattern = (pattern: string) => {
    const isPrefix = pattern.endsWith("*");
    const key = isPrefix ? pattern.slice(0, -1) : pattern;
    if (isPrefix && part === "keys") return keysPlace(topic, key);
    const match = isPrefix && { match: "prefix" as const };
    const query = queryOf({ key, ...match, text: "", partition: "", place: "end" });
    return `${placeOf("topics", topic, "records")}?${query}`;
  };
  return (
    <p class="bar word">
      <span class="soft">You may read these keys:</span>
      {patterns.map((pattern) => (
        <a key={pattern} href={placeOfPattern(pattern)}>
          {visible(withVisibleSpaces(pattern))}
        </a>
      ))}
    </p>
  );
}
