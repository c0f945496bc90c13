import {
  type CallerLimits,
  type NamedGrants,
  NO_LIMITS,
  type Token,
} from "../../access/access-state.ts";
import type { CallerKind as Kind } from "../../access/caller.ts";
import {
  ACTION_NAMES,
  type Action,
  actionsOf,
  type Grant,
  namesOf,
  withDelete,
} from "../../access/grants.ts";
import {
  AccessService,
  Action as ActionEnum,
  CallerKind,
  type CallerLimits as CallerLimitsMessage,
  type Grant as GrantMessage,
} from "../../gen/proglog/v1/access_service_pb.ts";
import type { AccessOperations } from "../../service/access/administration.ts";
import { fieldError } from "../../service/request-errors.ts";
import { pageOf, readPage, toMilliseconds, toTimestamp } from "../fields.ts";
import { messages } from "../message-method.ts";
import type { Method } from "../method.ts";

/** `proglog.v1.AccessService`, by the local names of its methods. */
export function accessService(operations: AccessOperations): Readonly<Record<string, Method>> {
  const { method } = AccessService;
  const withSecret = ({ token, secret }: { readonly token: Token; readonly secret: string }) => ({
    token: toTokenMessage(token),
    secret,
  });
  const toResponse = (named: NamedGrants) => ({ access: toNamedMessage(named) });
  return {
    whoAmI: messages(
      method.whoAmI,
      operations.whoAmI,
      () => ({}),
      ({ caller, isGuarded }) => {
        // Servers of the cluster do not call it.
        if (caller === undefined) return {};
        const { kind, name, grants, groups, limits, expireTimeUs, deletesAsProducer } = caller;
        return {
          name,
          kind: CallerKind[kind.toUpperCase() as Uppercase<Kind>],
          groups: [...groups],
          unguarded: !isGuarded,
          grants: grants.grants.map((one) =>
            toGrantMessage(deletesAsProducer ? withDelete(one) : one),
          ),
          limits: toLimitsMessage(limits),
          ...(expireTimeUs > 0 && { expireTime: toTimestamp(expireTimeUs) }),
        };
      },
    ),

    createTicket: messages(
      method.createTicket,
      operations.createTicket,
      ({ topic, key, ttl }) => ({ topic, key, ttlMs: ttl && toMilliseconds(ttl, "ttl") }),
      ({ ticket, expireTimeUs }) => ({ ticket, expireTime: toTimestamp(expireTimeUs) }),
    ),

    createToken: messages(
      method.createToken,
      operations.createToken,
      ({ name, grants, limits, ttl }) => ({
        name,
        grants: toGrants(grants),
        limits: toLimits(limits),
        ttlMs: ttl && toMilliseconds(ttl, "ttl"),
      }),
      withSecret,
    ),

    replaceToken: messages(
      method.replaceToken,
      operations.replaceToken,
      ({ name, ttl, oldTtl }) => ({
        name,
        ttlMs: ttl && toMilliseconds(ttl, "ttl"),
        oldTtlMs: oldTtl && toMilliseconds(oldTtl, "old_ttl"),
      }),
      withSecret,
    ),

    listTokens: messages(
      method.listTokens,
      operations.listTokens,
      (message) => readPage(message, "tokens"),
      (found, page) => {
        const { items, nextPageToken } = pageOf(found, page, ({ name }) => name);
        return { tokens: items.map(toTokenMessage), nextPageToken };
      },
    ),

    revokeToken: messages(
      method.revokeToken,
      operations.revokeToken,
      ({ name }) => ({ name }),
      () => ({}),
    ),

    grantAccess: messages(
      method.grantAccess,
      operations.grant,
      ({ name, grants, limits }) => ({
        name,
        grants: toGrants(grants),
        limits: limits && toLimits(limits),
      }),
      toResponse,
    ),

    revokeAccess: messages(
      method.revokeAccess,
      operations.revoke,
      ({ name, grants }) => ({ name, grants: toGrants(grants) }),
      toResponse,
    ),

    listAccess: messages(
      method.listAccess,
      operations.listGrants,
      (message) => readPage(message, "access"),
      (found, page) => {
        const { items, nextPageToken } = pageOf(found, page, ({ name }) => name);
        return { names: items.map(toNamedMessage), nextPageToken };
      },
    ),

    captureAccess: messages(
      method.captureAccess,
      operations.capture,
      () => ({}),
      (state) => ({ state }),
    ),

    restoreAccess: messages(
      method.restoreAccess,
      operations.restore,
      ({ state }) => ({ state }),
      (counts) => counts,
    ),
  };
}

/** @throws FIELD_INVALID */
function toGrants(grants: readonly GrantMessage[]): Grant[] {
  return grants.map(({ actions, topic, key, group }, at) => ({
    actions: actionsOf(actions.map((action) => toAction(action, at))),
    topic,
    ...(key !== "" && { key }),
    ...(group !== "" && { group }),
  }));
}

function toAction(value: ActionEnum, at: number): Action {
  const found = ACTION_NAMES.find((name) => toActionEnum(name) === value);
  if (found !== undefined) return found;
  throw fieldError(`grants[${at}].actions`, `${value} is not a valid action`);
}

function toActionEnum(name: Action): ActionEnum {
  return ActionEnum[name.toUpperCase() as Uppercase<Action>];
}

function toGrantMessage({ actions, topic, key = "", group = "" }: Grant) {
  return { actions: namesOf(actions).map(toActionEnum), topic, key, group };
}

function toLimits(limits: CallerLimitsMessage | undefined): CallerLimits {
  if (limits === undefined) return NO_LIMITS;
  return {
    callsPerSecond: Number(limits.callsPerSecond),
    recordsPerSecond: Number(limits.recordsPerSecond),
    bytesPerSecond: Number(limits.bytesPerSecond),
    streams: Number(limits.streams),
  };
}

function toLimitsMessage(limits: CallerLimits) {
  return {
    callsPerSecond: BigInt(limits.callsPerSecond),
    recordsPerSecond: BigInt(limits.recordsPerSecond),
    bytesPerSecond: BigInt(limits.bytesPerSecond),
    streams: BigInt(limits.streams),
  };
}

function toTokenMessage(token: Token) {
  const { createTimeUs = 0, expireTimeUs = 0 } = token.secrets.at(-1) ?? {};
  const replacedUs = Math.max(0, ...token.secrets.slice(0, -1).map((old) => old.expireTimeUs));
  return {
    ...toNamedMessage(token),
    createTime: toTimestamp(createTimeUs),
    ...(expireTimeUs > 0 && { expireTime: toTimestamp(expireTimeUs) }),
    ...(replacedUs > 0 && { replacedExpireTime: toTimestamp(replacedUs) }),
  };
}

/** What tokens and names with grants have in common. */
function toNamedMessage({ name, grants, limits }: NamedGrants) {
  return { name, grants: grants.map(toGrantMessage), limits: toLimitsMessage(limits) };
}
