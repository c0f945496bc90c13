import { shortened } from "../base/errors.ts";
import { isCallerName } from "./caller.ts";
import {
  ACTION_NAMES,
  actionsOf,
  type Grant,
  grantProblem,
  isAction,
  isTopicPattern,
} from "./grants.ts";
import { hasPlaceholder } from "./key-patterns.ts";

/*
 * Reads the claims of a verified JWT. A signature says nothing about the types of the claims, so each one is checked.
 * The functions throw a RangeError whose message continues "The JWT is not accepted: ".
 */

export type JsonObject = Readonly<Record<string, unknown>>;

const SHOWN_CHARACTERS_MAX = 100;
const GROUPS_MAX = 1_000;

export function readName({ sub }: JsonObject): string {
  if (typeof sub === "string" && isCallerName(sub)) return sub;
  throw new RangeError(
    'its claim "sub" must be a name of 1 to 256 characters without control characters',
  );
}

export function readGroups(claims: JsonObject, claim: string): readonly string[] {
  const groups = toList(findClaim(claims, claim));
  if (groups.length <= GROUPS_MAX && groups.every((group) => typeof group === "string")) {
    return groups;
  }
  throw new RangeError(`its claim "${claim}" must be a list of at most ${GROUPS_MAX} names`);
}

/** One invalid grant invalidates the whole JWT. */
export function readGrants(claims: JsonObject, claim: string): readonly Grant[] {
  return toList(findClaim(claims, claim)).map((item) => {
    const invalid = (why: string) =>
      new RangeError(
        `${shown(item)} in its claim "${claim}" is not a valid grant: ${why}; a grant looks like {"may": ["read"], "topic": "orders-*"}`,
      );
    if (!isObject(item)) throw invalid("it is not an object");
    const { may, topic, key, group, ...others } = item;
    // The issuer may have meant the field as a restriction, so ignoring it could grant too much.
    const [unknown] = Object.keys(others);
    if (unknown !== undefined) throw invalid(`the field ${shown(unknown)} is unknown`);
    const actions = toList(may);
    if (actions.length === 0 || !actions.every(isAction)) {
      throw invalid(`"may" must list one or more of ${ACTION_NAMES.join(", ")}`);
    }
    if (typeof topic !== "string" || !isTopicPattern(topic)) {
      throw invalid('"topic" must be the name of a topic, a prefix followed by "*", or "*"');
    }
    // A template of the issuer that finds no value gives null, which must not mean the whole topic.
    if (key !== undefined && typeof key !== "string") throw invalid('"key" must be a string');
    if (group !== undefined && typeof group !== "string") throw invalid('"group" must be a string');
    const part = { ...(key !== undefined && { key }), ...(group !== undefined && { group }) };
    const grant = { actions: actionsOf(actions), topic, ...part };
    const problem = grantProblem(grant);
    if (problem !== undefined) throw invalid(`"${problem.field}" is invalid: ${problem.why}`);
    // The issuer may have built the key from a name that the user chose.
    if (hasPlaceholder(key)) throw invalid('only stored grants can have placeholders in "key"');
    return grant;
  });
}

/**
 * The value of a claim; undefined when it is absent or null. A dot either belongs to a name
 * (`https://example.com/groups`) or leads into an object (`realm_access.roles`). The longest name that matches wins.
 */
export function findClaim(claims: JsonObject, path: string): unknown {
  if (Object.hasOwn(claims, path)) return claims[path] ?? undefined;
  for (let dot = path.lastIndexOf("."); dot > 0; dot = path.lastIndexOf(".", dot - 1)) {
    const name = path.slice(0, dot);
    const inner = Object.hasOwn(claims, name) ? claims[name] : undefined;
    if (isObject(inner)) return findClaim(inner, path.slice(dot + 1));
  }
  return undefined;
}

/** Issuers write a list of one item as the item itself, and leave out an empty list. */
function toList(value: unknown): readonly unknown[] {
  if (value === undefined) return [];
  return Array.isArray(value) ? value : [value];
}

function isObject(value: unknown): value is JsonObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function shown(value: unknown): string {
  return shortened(JSON.stringify(value), SHOWN_CHARACTERS_MAX);
}
