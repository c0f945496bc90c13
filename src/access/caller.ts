import { type ErrorMetadata, ProglogError, shortened } from "../base/errors.ts";
import type { CallerLimits } from "./access-state.ts";
import { type GrantSet, type NarrowAction, WIDE_ACTION_NAMES, type WideAction } from "./grants.ts";

const SHOWN_CHARACTERS_MAX = 140;

export type CallerKind = "anonymous" | "token" | "jwt" | "certificate" | "administrator";

export const ANONYMOUS = "anonymous";
/** Prefix of the names by which groups have grants. */
export const GROUP_PREFIX = "group:";
/** The name whose grants every caller with a JWT has. */
export const EVERY_JWT = "jwt:*";

/**
 * A policy that allows everything except `consume` would allow `read`, so it is not asked about such parts of an action.
 * For the same reason, its `delete` counts only together with `produce`.
 */
export type PolicyAction = WideAction | "delete";

/** Rules beside the grants of the cluster, such as a policy file. They can allow more, never less. */
export interface Policy {
  allows(name: string, action: PolicyAction, topic: string | undefined): boolean;
  /** Whether a rule has exactly this name as one of its values. */
  mentions(name: string): boolean;
}

export interface Caller {
  readonly kind: CallerKind;
  /** With the prefix of its issuer, if that is a named one (`issuer-names.ts`). */
  readonly name: string;
  /** The named issuer of its JWT. */
  readonly issuer?: string | undefined;
  /** It has a bounded share of the server's calls and memory (`service/admission/end-users.ts`). */
  readonly isEndUser?: boolean;
  /** It is an end user, or anonymous although access is closed. `consume` then permits only reading: see `forPublic`. */
  readonly isPublic?: boolean;
  /** The cluster's feature level lacks the action `delete`, so `produce` includes it. */
  readonly deletesAsProducer?: boolean;
  /** Set if it has presented a ticket. It may then read only this stream, whatever its grants are. */
  readonly ticketFor?: { readonly topic: string; readonly key: string };
  readonly grants: GrantSet;
  readonly policy?: Policy | undefined;
  /** Its groups, as far as they have grants. */
  readonly groups: readonly string[];
  readonly limits: CallerLimits;
  /** When its credentials expire, in microseconds since 1970; 0: never. */
  readonly expireTimeUs: number;
  /** It has grants of the cluster: they count only while this server knows the current state of `_cluster`. */
  readonly isOfCluster: boolean;
}

/**
 * Whether the caller may perform the action on the topic; without a topic: on all of them. Everything is authorized
 * here.
 */
export function mayDo(caller: Caller, action: WideAction, topic?: string): boolean {
  if (caller.grants.allows(action, topic)) return true;
  return !(caller.isPublic && action === "consume") && isInPolicy(caller, action, topic);
}

function isInPolicy({ name, policy }: Caller, action: PolicyAction, topic?: string): boolean {
  return policy?.allows(name, action, topic) ?? false;
}

/** Whether the caller may perform a narrow action on all keys or groups of the topic. */
export function mayDoOnAll(caller: Caller, action: NarrowAction, topic: string): boolean {
  if (caller.grants.allows(action, topic)) return true;
  if (action === "read") return isInPolicy(caller, "consume", topic);
  if (action !== "delete") return false;
  if (caller.deletesAsProducer) return mayDo(caller, "produce", topic);
  return isInPolicy(caller, "produce", topic) && isInPolicy(caller, "delete", topic);
}

/** The patterns of the keys or groups on which the caller may perform a narrow action, as byte strings. */
export function patternsOf(caller: Caller, action: NarrowAction, topic: string): string[] {
  return mayDoOnAll(caller, action, topic) ? ["*"] : caller.grants.patternsOf(action, topic);
}

/** Whether the caller may know that the topic exists: it may perform some action on it. */
export function mayKnow(caller: Caller, topic: string): boolean {
  return (
    caller.grants.allowsAny(topic) ||
    WIDE_ACTION_NAMES.some((action) => isInPolicy(caller, action, topic))
  );
}

/** Whether the caller may perform an action on the topic that cannot be limited to a part of it. */
export function hasWideAction(caller: Caller, topic: string): boolean {
  return WIDE_ACTION_NAMES.some((action) => mayDo(caller, action, topic));
}

/** The error for an action that the caller may not perform; undefined when it may. */
export function refusalOf(
  caller: Caller,
  action: WideAction,
  topic?: string,
): ProglogError | undefined {
  return mayDo(caller, action, topic) ? undefined : denied(caller, action, topic);
}

/** The end of `Cannot ...` for each action: with a topic, and without one. */
const DEEDS = {
  produce: ["produce to", "produce records"],
  consume: ["consume", "consume records"],
  manage: ["manage", "manage topics"],
  monitor: ["view", "view the cluster state"],
  admin: ["administer", "administer the cluster"],
} as const satisfies Record<WideAction, readonly [string, string]>;

/** @param least the action to ask for, if a part of `action` would be enough */
export function denied(
  caller: Caller,
  action: WideAction,
  topic?: string,
  least: WideAction | NarrowAction = action,
): ProglogError {
  const [ofTopic, ofAll] = DEEDS[action];
  const deed = topic === undefined ? ofAll : `${ofTopic} topic ${quoted(topic)}`;
  const lack = `does not have the "${least}" permission${topic === undefined ? "" : " on it"}`;
  const why =
    least === "consume" && caller.isEndUser
      ? `${lack}: it is an end user, whom a grant of "consume" permits only to read`
      : lack;
  return refusal(caller, deed, why, { action: least, ...(topic !== undefined && { topic }) });
}

/** The error for a caller that may not know the topic, or any topic. */
export function deniedSight(caller: Caller, topic?: string): ProglogError {
  if (topic === undefined)
    return refusal(caller, "view topics", "has no permissions on any topic", {});
  return refusal(caller, `view topic ${quoted(topic)}`, "has no permissions on it", { topic });
}

/** @param deed continues "Cannot" @param why continues the name of the caller */
export function refusal(
  { kind, name }: Caller,
  deed: string,
  why: string,
  metadata: ErrorMetadata,
): ProglogError {
  const known = { metadata: { caller: name, ...metadata } };
  if (kind === "anonymous") {
    return new ProglogError(
      "CREDENTIALS_MISSING",
      `Cannot ${deed}: authentication is required; send an access token or a JWT ("authorization: Bearer TOKEN"), or a client certificate`,
      known,
    );
  }
  const who = kind === "token" ? "token" : "caller";
  // The name is not shortened, because an administrator copies it into a grant.
  const message = `Cannot ${deed}: ${who} ${JSON.stringify(name)} ${why}`;
  return new ProglogError("ACCESS_DENIED", message, known);
}

/**
 * Identifies a caller in the header `proglog-writer`, and as the owner of limits and producers. Callers of different
 * kinds or issuers never have the same value.
 */
export function writerOf({ issuer, kind, name }: Caller): string {
  if (issuer !== undefined) return name;
  return kind === "anonymous" || kind === "administrator" ? kind : `${kind}:${name}`;
}

/** Escaped and shortened, since names come from outside. */
export function quoted(name: string): string {
  return JSON.stringify(shortened(name, SHOWN_CHARACTERS_MAX));
}

export function isCallerName(name: string): boolean {
  return name.length > 0 && name.length <= 256 && !/\p{Cc}/u.test(name) && name.isWellFormed();
}
