import type { AccessControl } from "../../access/access-control.ts";
import type {
  AccessCommand,
  AccessOutcome,
  CallerLimits,
  Token,
} from "../../access/access-state.ts";
import { AccessState, isPast, newSecret } from "../../access/access-state.ts";
import { ANONYMOUS, quoted } from "../../access/caller.ts";
import type { Grant } from "../../access/grants.ts";
import {
  describeGrant,
  grantProblem,
  hasAction,
  withoutImpliedDelete,
} from "../../access/grants.ts";
import { findSharedKeys, issuerIn } from "../../access/issuer-names.ts";
import { hasPlaceholder } from "../../access/key-patterns.ts";
import type { Abortable } from "../../base/abortable.ts";
import { ByteReader, ByteWriter, MalformedBytesError } from "../../base/bytes.ts";
import type { Clock, Random } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import { LEVELS, needLevel } from "../../base/features.ts";
import { Serial } from "../../base/serial.ts";
import { refusalError } from "../../topics/definitions/errors.ts";
import { CLUSTER_TOPIC_NAME } from "../../topics/definitions/names.ts";
import type { NodeSource } from "../node-source.ts";
import type { PageRequest } from "../operation.ts";
import { ANYWHERE, FROM_CATALOGUE, operation, TO_CATALOGUE } from "../operation.ts";
import { fieldError } from "../request-errors.ts";
import { createTicket } from "./create-ticket.ts";
import type { PeerTrust } from "./guard.ts";

/** How long a replaced secret is accepted, unless the request sets it. */
const OLD_TTL_MS = 3_600_000;

const TTL_MS_MIN = 1_000;

interface NamedRequest {
  readonly name: string;
}

interface GrantRequest extends NamedRequest {
  readonly grants: readonly Grant[];
}

type GrantCommand = Extract<AccessCommand, { readonly kind: "grant" }>;

interface CreateRequest extends GrantRequest {
  readonly limits: CallerLimits;
  /** Undefined: the token never expires. */
  readonly ttlMs: number | undefined;
}

interface ReplaceRequest extends NamedRequest {
  /** Undefined keeps the current expiry. */
  readonly ttlMs: number | undefined;
  readonly oldTtlMs: number | undefined;
}

export type AccessOperations = ReturnType<typeof accessOperations>;

/** The operations on tokens and grants. @param trust knows whether servers authenticate each other */
export function accessOperations(
  control: AccessControl,
  trust: Pick<PeerTrust, "isConfigured">,
  clock: Clock,
  random: Random,
) {
  /** @param kind that the outcome of this command has */
  const change = async <K extends AccessOutcome["kind"]>(
    command: AccessCommand,
    kind: K,
    node: NodeSource,
    caller: Abortable,
  ) => {
    const { view } = node;
    if (!trust.isConfigured && view.members().length > 1) {
      throw new ProglogError(
        "CLUSTER_UNPROVEN",
        "Cannot change permissions: the servers of this cluster do not authenticate each other, so any client could pose as a server and gain full access; set --cluster-secret-file on all servers first",
      );
    }
    const outcome = await view.changeAccess(await forLevel(command, node, caller), { caller });
    if (outcome.kind === kind) return outcome as Extract<AccessOutcome, { readonly kind: K }>;
    throw new ProglogError(
      "INTERNAL",
      `An access control command had the unexpected outcome ${outcome.kind}`,
    );
  };
  const stateOf = async (node: NodeSource, caller: Abortable): Promise<AccessState> => {
    await node.get(caller);
    return node.view.access.state;
  };
  const endAfter = (ttlMs: number) =>
    Math.min(clock.wallUs() + ttlMs * 1_000, Number.MAX_SAFE_INTEGER);
  const endOf = (ttlMs: number | undefined): number => {
    if (ttlMs === undefined) return 0;
    if (ttlMs < TTL_MS_MIN) throw fieldError("ttl", `expected at least 1 second, got ${ttlMs} ms`);
    return endAfter(ttlMs);
  };
  /** When the present secret of a token expires; 0: never. @throws TOKEN_NOT_FOUND, FIELD_INVALID when it has expired */
  const presentEndOf = async (
    name: string,
    node: NodeSource,
    caller: Abortable,
  ): Promise<number> => {
    const state = await stateOf(node, caller);
    // A new leader may not have applied the last change of the token yet.
    await node.view.confirmCatalogue({ caller });
    const secret = state.token(name)?.secrets.at(-1);
    if (secret === undefined) {
      const metadata = { token: name };
      throw refusalError(
        { kind: "refused", reason: "TOKEN_NOT_FOUND", metadata },
        CLUSTER_TOPIC_NAME,
      );
    }
    if (!isPast(secret.expireTimeUs, clock.wallUs())) return secret.expireTimeUs;
    const time = new Date(secret.expireTimeUs / 1_000).toISOString();
    throw fieldError("ttl", `a value is required because token "${name}" expired at ${time}`);
  };
  /** A replacement that keeps the expiry must not undo a concurrent one that changes it. */
  const replacements = new Serial();
  /** Two concurrent grants must not both pass the check of their placeholders. */
  const keyGrants = new Serial();
  const grant = async (command: GrantCommand, node: NodeSource, caller: Abortable) => {
    const { view } = node;
    const store = async () => (await change(command, "named", node, caller)).named;
    if (!command.grants.some(({ key }) => hasPlaceholder(key))) return await store();
    return await keyGrants.run(async () => {
      await view.confirmCatalogue({ caller });
      checkKeysAreApart(command, view.access.state);
      return await store();
    });
  };

  return {
    whoAmI: operation(ANYWHERE, async (_node, _request: unknown, { access }) => ({
      caller: access.caller,
      isGuarded: control.isGuarded,
    })),

    createTicket: createTicket(control, clock),

    createToken: operation(
      TO_CATALOGUE,
      async (node, { name, grants, limits, ttlMs }: CreateRequest, caller) => {
        checkGrants(grants, 1, "a token");
        const { secret, hash } = newSecret(random);
        const command = { name, grants, limits, hash, expireTimeUs: endOf(ttlMs) };
        const { token } = await change({ kind: "createToken", ...command }, "token", node, caller);
        return { token, secret };
      },
    ),

    replaceToken: operation(TO_CATALOGUE, async (node, request: ReplaceRequest, caller) => {
      const { name, ttlMs, oldTtlMs = OLD_TTL_MS } = request;
      const { secret, hash } = newSecret(random);
      const { token } = await replacements.run(async () => {
        const expireTimeUs =
          ttlMs === undefined ? await presentEndOf(name, node, caller) : endOf(ttlMs);
        const command = { name, hash, expireTimeUs, oldExpireTimeUs: endAfter(oldTtlMs) };
        return await change({ kind: "replaceToken", ...command }, "token", node, caller);
      });
      return { token, secret };
    }),

    listTokens: operation(ANYWHERE, async (node, page: PageRequest, caller) =>
      pageByName((await stateOf(node, caller)).tokens(), page),
    ),

    revokeToken: operation(TO_CATALOGUE, (node, { name }: NamedRequest, caller) =>
      change({ kind: "revokeToken", name }, "accessChanged", node, caller),
    ),

    grant: operation(
      TO_CATALOGUE,
      async (
        node,
        request: GrantRequest & { readonly limits: CallerLimits | undefined },
        caller,
      ) => {
        const { name, grants, limits } = request;
        checkGrants(grants, 1, claimlessHolder(name));
        return await grant({ kind: "grant", name, grants, limits }, node, caller);
      },
    ),

    /** Without grants, it revokes all of them. */
    revoke: operation(TO_CATALOGUE, async (node, { name, grants }: GrantRequest, caller) => {
      checkGrants(grants, 0, undefined);
      return (await change({ kind: "revoke", name, grants }, "named", node, caller)).named;
    }),

    listGrants: operation(ANYWHERE, async (node, page: PageRequest, caller) =>
      pageByName((await stateOf(node, caller)).named(), page),
    ),

    /** Returns no bytes while access control is off. */
    capture: operation(FROM_CATALOGUE, async (node, _request: unknown, caller) => {
      const state = await stateOf(node, caller);
      // A former leader would return tokens that have been revoked, and a backup would save them.
      await node.view.confirmCatalogue({ caller });
      const writer = new ByteWriter();
      if (state.isGuarded) state.write(writer);
      return writer.finish();
    }),

    restore: operation(
      TO_CATALOGUE,
      async (node, { state }: { readonly state: Uint8Array }, caller) => {
        const archived = readArchived(state);
        const present = await stateOf(node, caller);
        if (!present.hasDelete) await node.view.confirmCatalogue({ caller });
        // The upgrade would add `delete` to grants that were made without it.
        if (archived.hasDelete && !present.hasDelete)
          needLevel(node.view.access.featureLevel, LEVELS.deleteAction, "restore these grants");
        if (present.hasDelete) archived.separateDelete();
        const tokens = archived.tokens().filter(({ name }) => present.token(name) === undefined);
        const names = archived.named().filter(({ name }) => present.grantsOf(name) === undefined);
        for (const token of tokens) {
          const commands = commandsFor(token, clock.wallUs());
          for (const command of commands) await change(command, "token", node, caller);
        }
        for (const { name, grants, limits } of names) {
          await grant({ kind: "grant", name, grants, limits }, node, caller);
        }
        if (archived.isGuarded && !present.isGuarded) {
          // All tokens and grants had been revoked. Access stays restricted then, and any grant records that.
          const nothing = { name: ANONYMOUS, grants: [] };
          await change({ kind: "grant", ...nothing }, "named", node, caller);
          await change({ kind: "revoke", ...nothing }, "named", node, caller);
        }
        return { tokens: tokens.length, names: names.length };
      },
    ),
  };
}

/** Returns a command that all servers can apply. @throws FEATURE_LEVEL_LOW */
async function forLevel(
  command: AccessCommand,
  { view }: NodeSource,
  caller: Abortable,
): Promise<AccessCommand> {
  const namesDelete = (grants: readonly Grant[]) => grants.some((one) => hasAction(one, "delete"));
  if (!("grants" in command) || !namesDelete(command.grants)) return command;
  // A new leader may not have applied the command that raised the level yet.
  if (!view.access.state.hasDelete) await view.confirmCatalogue({ caller });
  if (view.access.state.hasDelete) return command;
  const grants = command.grants.map(withoutImpliedDelete);
  if (namesDelete(grants))
    needLevel(view.access.featureLevel, LEVELS.deleteAction, 'use "delete" without "produce"');
  return { ...command, grants };
}

function pageByName<Item extends NamedRequest>(
  all: readonly Item[],
  { after = "", limit }: PageRequest,
): Item[] {
  return all.filter(({ name }) => name > after).slice(0, limit);
}

/** @throws FIELD_INVALID */
function checkKeysAreApart(request: GrantRequest, state: AccessState): void {
  const shared = findSharedKeys(request, state.named());
  if (shared === undefined) return;
  const issuer = issuerIn(request.name) ?? "default";
  throw fieldError(
    `grants[${shared.at}].key`,
    `it could give ${quoted(request.name)} the same keys as the users of another issuer, because ${quoted(shared.holder)} may ${describeGrant(shared.other)}; begin the key with a prefix for the issuer, as in "/${issuer}/{sub}/*"`,
  );
}

/** The grants of anonymous callers apply to everyone, so a placeholder there would mix the users of all issuers. */
function claimlessHolder(name: string): string | undefined {
  return name === ANONYMOUS ? "an anonymous caller" : undefined;
}

/** @param claimless describes the holder of the grants, if it has no claims */
function firstProblem(grants: readonly Grant[], claimless: string | undefined) {
  for (const [at, grant] of grants.entries()) {
    const problem = grantProblem(grant);
    if (problem !== undefined) return { field: `grants[${at}].${problem.field}`, why: problem.why };
    if (claimless === undefined || !hasPlaceholder(grant.key)) continue;
    const why = `a placeholder stands for a claim of a JWT, and ${claimless} has no claims`;
    return { field: `grants[${at}].key`, why };
  }
  return undefined;
}

/** @throws FIELD_INVALID */
function checkGrants(
  grants: readonly Grant[],
  countMin: 0 | 1,
  claimless: string | undefined,
): void {
  if (grants.length < countMin) throw fieldError("grants", "at least one grant is required");
  const problem = firstProblem(grants, claimless);
  if (problem !== undefined) throw fieldError(problem.field, problem.why);
}

/** @throws FIELD_INVALID */
function readArchived(bytes: Uint8Array): AccessState {
  const invalid = (why: string) =>
    fieldError("state", `it is not a valid state from CaptureAccess: ${why}`);
  const reader = new ByteReader(bytes);
  let state: AccessState;
  try {
    state = AccessState.read(reader);
  } catch (cause) {
    throw cause instanceof MalformedBytesError ? invalid(cause.message) : cause;
  }
  // A newer version may have appended restrictions.
  if (reader.remaining > 0) throw invalid(`it has ${reader.remaining} unexpected trailing bytes`);
  const check = ({ name, grants }: GrantRequest, claimless: string | undefined) => {
    const problem = firstProblem(grants, claimless);
    if (problem !== undefined)
      throw invalid(`${problem.field} of ${quoted(name)} is invalid: ${problem.why}`);
  };
  for (const token of state.tokens()) check(token, "a token");
  for (const named of state.named()) check(named, claimlessHolder(named.name));
  return state;
}

/** Creates a token with several secrets: with the oldest one, which the others then replace. */
function commandsFor(
  { name, grants, limits, secrets: all }: Token,
  nowUs: number,
): AccessCommand[] {
  // A token that is created with a long-expired secret is deleted before that can be replaced.
  const secrets = all.filter(
    ({ expireTimeUs }, at) => at === all.length - 1 || !isPast(expireTimeUs, nowUs),
  );
  return secrets.map(({ hash, expireTimeUs }, at) => {
    const before = secrets[at - 1];
    if (before === undefined) {
      return { kind: "createToken", name, grants, limits, hash, expireTimeUs };
    }
    const oldExpireTimeUs = before.expireTimeUs;
    return { kind: "replaceToken", name, hash, expireTimeUs, oldExpireTimeUs };
  });
}
