import { isSubjectName } from "../platform/certificate-subject.ts";
import { type AccessState, type CallerLimits, NO_LIMITS } from "./access-state.ts";
import { ANONYMOUS, type Caller, GROUP_PREFIX, type Policy } from "./caller.ts";
import {
  ACTIONS,
  type Grant,
  GrantSet,
  isOnlyNarrow,
  matches,
  WIDE_ACTION_NAMES,
} from "./grants.ts";
import { everyoneOf, isPlainSubject, qualified } from "./issuer-names.ts";
import { findClaim, type JsonObject } from "./jwt-claims.ts";
import { fillPlaceholders, hasPlaceholder, placeholdersIn, toByteString } from "./key-patterns.ts";

/** Which JWT callers are end users, and how many streams each of them may open. */
export interface EndUserRules {
  /** `auto`: callers that have been given a wide action, as every backend of a released version has, are not. */
  readonly callers: "auto" | "all" | "none";
  readonly streamsMax: number;
}

/** Whom a certificate or JWT names, or the anonymous caller. */
export interface Identity extends Pick<Caller, "kind" | "issuer"> {
  /** Without the prefix of its issuer. */
  readonly name: string;
  readonly groups?: readonly string[];
  /** The grants in its JWT. */
  readonly grants?: readonly Grant[];
  readonly claims?: JsonObject;
  /** Undefined: it is no end user. */
  readonly endUsers?: EndUserRules | undefined;
}

/** The stored grants that apply to the identity. */
function holdersOf({ groups = [], issuer, kind, name }: Identity, state: AccessState) {
  const isImitation = kind === "jwt" && issuer === undefined && isSubjectName(name);
  const hasOwn = kind === "anonymous" || (isPlainSubject(issuer, name) && !isImitation);
  return {
    hasOwn,
    own: hasOwn ? state.grantsOf(qualified(issuer, name)) : undefined,
    groups: groups.flatMap((group) => {
      const found = state.grantsOf(qualified(issuer, GROUP_PREFIX + group));
      return found === undefined ? [] : { ...found, name: group };
    }),
    everyone: kind === "jwt" ? state.grantsOf(everyoneOf(issuer)) : undefined,
  };
}

/** The caller with this identity, without the grants of anonymous callers. */
export function namedCaller(identity: Identity, state: AccessState, anyPolicy: Policy | undefined) {
  const { claims = {}, endUsers, grants: carried = [], issuer, kind } = identity;
  const { everyone, groups, hasOwn, own } = holdersOf(identity, state);
  const name = qualified(issuer, identity.name);
  // A pattern in a policy could match the same subject of any issuer, or any part of a certificate's subject.
  const isInPolicy = issuer === undefined && (!isSubjectName(name) || anyPolicy?.mentions(name));
  const policy = hasOwn && isInPolicy ? anyPolicy : undefined;
  const personal = [own, ...groups].flatMap((holder) => holder?.grants ?? []);
  const stored = fillPlaceholders([...personal, ...(everyone?.grants ?? [])], (path) =>
    findClaim(claims, path),
  );
  const grants = [...carried, ...stored];
  const mayBeBackend = () => {
    if (![...carried, ...personal].every(isOnlyNarrow)) return true;
    if (WIDE_ACTION_NAMES.some((action) => policy?.allows(name, action, undefined))) return true;
    if (grants.length > 0 || issuer !== undefined) return false;
    // In a released version, such a caller could have all of its permissions from one of these.
    return policy !== undefined || state.grantsOf(ANONYMOUS)?.grants.every(isOnlyNarrow) === false;
  };
  const isEndUser =
    endUsers?.callers === "all" || (endUsers?.callers === "auto" && !mayBeBackend());
  const given = limitsOf((own ?? groups[0])?.limits ?? NO_LIMITS);
  const limits = given === NO_LIMITS ? limitsOf(everyone?.limits ?? NO_LIMITS) : given;
  return {
    kind,
    name,
    issuer,
    grants,
    policy,
    groups: groups.map((group) => group.name),
    limits: isEndUser ? { ...limits, streams: limits.streams || endUsers.streamsMax } : limits,
    isEndUser,
    isOfCluster: stored.length > 0,
  };
}

/** Callers without limits get {@link NO_LIMITS} itself, by which they are recognised: their calls are not measured. */
export function limitsOf(limits: CallerLimits): CallerLimits {
  return Object.values(limits).some((limit) => limit > 0) ? limits : NO_LIMITS;
}

/** The parts of an identity that let it read one key, and that select its limits. A ticket contains no others. */
export function partsForKey(identity: Identity, state: AccessState, topic: string, key: string) {
  const { everyone, groups, own } = holdersOf(identity, state);
  const claimAt = (path: string) => findClaim(identity.claims ?? {}, path);
  const covers = (grant: Grant) =>
    new GrantSet(fillPlaceholders([grant], claimAt))
      .patternsOf("read", topic)
      .some((pattern) => matches(pattern, toByteString(key)));
  const paths = [own, ...groups, everyone]
    .flatMap((holder) => holder?.grants.filter(covers) ?? [])
    .flatMap((grant) => placeholdersIn(grant.key));
  return {
    // Any placeholder adds its delimiter to those that a claim must not contain.
    groups: groups
      .filter(
        ({ grants }, at) =>
          at === 0 || grants.some((one) => hasPlaceholder(one.key) || covers(one)),
      )
      .map(({ name }) => name),
    // A server of the previous release could not decode a grant with `delete`.
    grants: (identity.grants ?? [])
      .filter(covers)
      .slice(0, 1)
      .map((grant) => ({ ...grant, actions: ACTIONS.read })),
    claims: [...new Set(paths)].map((path) => ({ path, value: String(claimAt(path)) })),
  };
}
