import { durationFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { UsageError } from "../../base/command-errors.ts";
import { duration, integer, size } from "../../base/setting-types.ts";
import { splitList } from "../../base/text.ts";
import { DAY_MS, printSize } from "../../base/units.ts";
import {
  Action,
  CallerKind,
  type CallerLimits,
  CreateTokenResponseSchema,
  type Grant,
  type NamedAccess,
  NamedAccessSchema,
  ReplaceTokenResponseSchema,
  type Token,
  TokenSchema,
  WhoAmIResponseSchema,
} from "../../gen/proglog/v1/access_service_pb.ts";
import { type Command, type CommandInput, flag, OUTPUT_FLAG } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { withLockoutWarning } from "../first-grant.ts";
import { columns, plural, protoJson, protoLines, table } from "../results.ts";
import { serverCommand } from "../server-connection.ts";
import { printTime } from "../time.ts";

const LIFETIME = duration({ min: 1_000, max: 36_500 * DAY_MS });
const NUMBER = integer({ min: 1, max: Number.MAX_SAFE_INTEGER });
const BYTES = size({ min: 1, max: Number.MAX_SAFE_INTEGER });

const ACTIONS = {
  produce: Action.PRODUCE,
  consume: Action.CONSUME,
  manage: Action.MANAGE,
  monitor: Action.MONITOR,
  admin: Action.ADMIN,
  read: Action.READ,
  append: Action.APPEND,
  work: Action.WORK,
  delete: Action.DELETE,
} as const;

const SERVER_ACTIONS: readonly Action[] = [Action.MONITOR, Action.ADMIN];
const KEY_ACTIONS: readonly Action[] = [Action.READ, Action.APPEND, Action.DELETE];
/** These can be combined with `--group`, because they give no access to other groups. */
const WORKER_ACTIONS: readonly Action[] = [...KEY_ACTIONS, Action.WORK, Action.PRODUCE];

type GrantFields = Pick<Grant, "actions" | "topic"> & Partial<Pick<Grant, "key" | "group">>;

const GRANT_FLAGS = [
  flag(
    "--may ACTION,...",
    "Permissions: `read`, `append`, `work` (in the groups of `--group`) and `delete` (keys and their records). Wider ones: `produce` (`append`, transactions and fencing), `consume` (`read`, and creating, joining and moving any consumer group), `manage` (topics), `monitor` (cluster status and metrics), and `admin` (everything). `ACTION:TOPIC` applies to that topic instead of those of `--topic`.",
    { isRepeatable: true },
  ),
  flag(
    "--topic NAME,...",
    "Topics that the permissions apply to. Each is a name, or a prefix followed by `*`, and `*` alone means all topics. Required to grant any action except `monitor` and `admin`.",
    { isRepeatable: true },
  ),
  flag(
    "--key KEY",
    "Limit `read`, `append` and `delete` to a key, or to a prefix followed by `*`. In a grant to JWT callers, `{sub}` stands for that claim, as in `{sub}/*`.",
    { fallback: "all", isRepeatable: true },
  ),
  flag(
    "--group NAME,...",
    "Consumer groups that `work` applies to. Each is a name, or a prefix followed by `*`.",
    { isRepeatable: true },
  ),
];

const LIMIT_FLAGS = [
  flag("--calls-max N", "Maximum requests per second, across all of the client's connections."),
  flag("--records-max N", "Maximum records per second, counting both appends and reads."),
  flag("--bytes-max SIZE", "Maximum bytes per second, counting both directions."),
  flag("--streams-max N", "Maximum number of concurrent streams."),
];

const TOKEN_ARGUMENT = { name: "NAME", help: "Name of the token." };

const CALLER_ARGUMENT = {
  name: "NAME",
  help: "The name in a client certificate or JWT, `group:NAME` for a group listed in JWTs, `jwt:*` for every caller with a JWT, or `anonymous`. For an issuer in `--jwt-issuers`: `jwt@ISSUER:NAME`, `jwt@ISSUER:group:NAME` or `jwt@ISSUER:*`.",
};

function expiresFlag(fallback: string) {
  return flag("--expires DURATION", "How long the token is valid.", { fallback });
}

export const ACCESS_COMMANDS: readonly Command[] = [
  serverCommand({
    words: ["token", "create"],
    summary: "Create an access token and print it.",
    examples: {
      "proglog token create billing --may read --topic 'orders*' --expires 30d":
        "Create a 30-day token that can read the topics whose names start with orders.",
      "proglog token create ci --may read,append --topic events > token":
        "Save the token to a file, for use with --token-file or PROGLOG_TOKEN.",
      "proglog token create u17 --may read,append --topic chats --key 'user-17/*'":
        "Create a token that can read and append only the keys that start with user-17/.",
      "proglog token create mailer --may work --topic jobs --group mailers":
        "Create a token for the members of one consumer group.",
      "proglog token create bank --may work:transfers,read:accounts,produce:accounts --group bank":
        "Create a token for a worker that updates accounts in transactions.",
    },
    arguments: [
      { name: "NAME", help: "Name of the new token, such as the service that will use it." },
    ],
    flags: [...GRANT_FLAGS, expiresFlag("until it is revoked"), ...LIMIT_FLAGS, OUTPUT_FLAG],
    details: [
      "Only the token is written to standard output. It cannot be shown again, because the server stores only a hash of it.",
      "Creating the first token or grant turns on access control permanently, so on a terminal the command first gives you five seconds to cancel. Anyone who can read the server's data directory keeps full access through the administrator token stored there. The CLI finds that token in the default data directory or in PROGLOG_DATA_DIR; otherwise pass --token-file DIR/admin-token.",
    ],
    async call(server, input, context) {
      const name = input.argument("NAME");
      const grants = readNewGrants(input, "token");
      const ttlMs = input.read("expires", LIFETIME);
      const request = {
        name,
        grants,
        limits: readLimits(input),
        ...(ttlMs !== undefined && { ttl: durationFromMs(ttlMs) }),
      };
      await withLockoutWarning(server, input, context, async () => {
        const answer = await server.access.createToken(request);
        context.say(`Created token ${name}: ${describeGrants(grants)}${until(answer.token)}`);
        context.print(protoJson(CreateTokenResponseSchema, answer), `${answer.secret}\n`);
      });
    },
  }),
  serverCommand({
    words: ["token", "list"],
    aliases: ["ls"],
    summary: "List access tokens with their permissions and expiry times.",
    examples: {
      "proglog token list": "List all tokens, sorted by name.",
      "proglog token list -o json": "Print one JSON object per token.",
    },
    flags: [OUTPUT_FLAG],
    async call(server, _input, context) {
      const tokens = await server.listTokens();
      const rows = tokens.map((token) => [
        token.name,
        printEnd(token),
        describeGrants(token.grants),
      ]);
      context.print(protoLines(TokenSchema, tokens), table(["NAME", "EXPIRES", "MAY"], rows));
    },
  }),
  serverCommand({
    words: ["token", "replace"],
    summary: "Rotate an access token and print its new secret.",
    examples: {
      "proglog token replace billing > token":
        "Rotate the token. The old secret expires in an hour.",
      "proglog token replace billing --keep-old 0s":
        "Rotate a leaked token. The old secret expires immediately.",
    },
    arguments: [TOKEN_ARGUMENT],
    flags: [
      flag("--keep-old DURATION", "How long the old secret remains valid.", { fallback: "1h" }),
      expiresFlag("until the old one would have expired"),
      OUTPUT_FLAG,
    ],
    details: [
      "The token keeps its grants, its limits and its expiry. `--expires` sets a new expiry, and is required for a token that has expired.",
    ],
    async call({ access }, input, context) {
      const name = input.argument("NAME");
      const ttlMs = input.read("expires", LIFETIME);
      const oldMs = input.read("keep-old", duration({ min: 0, max: 365 * DAY_MS }));
      const request = {
        name,
        ...(ttlMs !== undefined && { ttl: durationFromMs(ttlMs) }),
        ...(oldMs !== undefined && { oldTtl: durationFromMs(oldMs) }),
      };
      const answer = await access.replaceToken(request);
      context.say(`Replaced token ${name}${until(answer.token)}`);
      context.print(protoJson(ReplaceTokenResponseSchema, answer), `${answer.secret}\n`);
    },
  }),
  serverCommand({
    words: ["token", "revoke"],
    summary: "Revoke an access token and close the streams that use it.",
    examples: {
      "proglog token revoke billing": "Revoke the token, on all servers within ten seconds.",
      "proglog token revoke billing --server 10.0.0.7:8400 --token-file admin":
        "Revoke it from another machine, using an administrator's token.",
    },
    arguments: [TOKEN_ARGUMENT],
    async call({ access }, input, context) {
      const name = input.argument("NAME");
      await access.revokeToken({ name });
      context.say(`Revoked token ${name}`);
    },
  }),
  serverCommand({
    words: ["access", "grant"],
    summary: "Grant permissions to a certificate name, a JWT identity or anonymous clients.",
    examples: {
      "proglog access grant billing --may read --topic 'orders*'":
        "Let clients that authenticate as billing read the topics whose names start with orders.",
      "proglog access grant anonymous --may read --topic news":
        "Let anyone read the topic news without authenticating.",
      "proglog access grant 'jwt:*' --may read,append --topic chats --key '{sub}/*'":
        "Let every user with a JWT read and append the keys that start with their own subject.",
      "proglog access grant jwt@keycloak:group:staff --may read --topic orders":
        "Let the group staff of the issuer named keycloak read the topic orders.",
    },
    arguments: [CALLER_ARGUMENT],
    flags: [...GRANT_FLAGS, ...LIMIT_FLAGS, OUTPUT_FLAG],
    details: [
      "The permissions are added to those that the name already has. If you specify any limit, the new limits replace all of the previous ones.",
    ],
    async call(server, input, context) {
      const name = input.argument("NAME");
      const grants = readNewGrants(input, "grant");
      const limits = readLimits(input);
      const request = { name, grants, ...(limits !== undefined && { limits }) };
      const grant = async () =>
        sayAccess((await server.access.grantAccess(request)).access, context);
      await withLockoutWarning(server, input, context, grant, name);
    },
  }),
  serverCommand({
    words: ["access", "list"],
    aliases: ["ls"],
    summary: "List the permissions granted to each name.",
    examples: {
      "proglog access list": "List all names that have grants.",
      "proglog access list -o json": "Print one JSON object per name.",
    },
    flags: [OUTPUT_FLAG],
    async call(server, _input, context) {
      const names = await server.listAccess();
      const rows = names.map(({ name, grants }) => [printName(name), describeGrants(grants)]);
      context.print(protoLines(NamedAccessSchema, names), table(["NAME", "MAY"], rows));
    },
  }),
  serverCommand({
    words: ["access", "revoke"],
    summary: "Revoke permissions that were granted to a name.",
    examples: {
      "proglog access revoke billing": "Revoke all permissions of billing.",
      "proglog access revoke billing --may append --topic orders":
        "Revoke only the permission to append to orders.",
    },
    arguments: [CALLER_ARGUMENT],
    flags: [...GRANT_FLAGS, OUTPUT_FLAG],
    details: ["An action without a topic revokes the grant for `*`, and no other."],
    async call({ access: service }, input, context) {
      const name = input.argument("NAME");
      const grants = readGrants(input);
      const alone = ["topic", "key", "group"].find((one) => grants.length === 0 && input.has(one));
      if (alone !== undefined) throw new UsageError(`Cannot use --${alone} alone: add --may`);
      const { access } = await service.revokeAccess({ name, grants });
      sayAccess(access, context);
    },
  }),
  serverCommand({
    words: ["whoami"],
    summary: "Show your identity and permissions as the server sees them.",
    examples: {
      "proglog whoami": "Use the credentials that the CLI finds automatically.",
      "proglog whoami --token-file token": "Use the token in a file.",
    },
    flags: [OUTPUT_FLAG],
    async call({ access }, _input, context) {
      const self = await access.whoAmI({});
      const { expireTime, grants, groups, limits } = self;
      const open = self.unguarded
        ? "everything: access control is off because no token or grant was ever created"
        : undefined;
      const rows: [string, string][] = [
        ["name", printName(self.name)],
        ["known", KINDS[self.kind] ?? KINDS[CallerKind.UNSPECIFIED]],
        ["may", open ?? describeGrants(grants)],
      ];
      if (groups.length > 0) rows.push(["groups", groups.map(printName).join(", ")]);
      if (expireTime !== undefined)
        rows.push(["until", printTime(timestampMs(expireTime) * 1_000)]);
      const used = describeLimits(limits);
      if (used !== "") rows.push(["at most", used]);
      context.print(protoJson(WhoAmIResponseSchema, self), columns(rows));
    },
  }),
];

const KINDS: Readonly<Record<CallerKind, string>> = {
  [CallerKind.UNSPECIFIED]: "by a method that this version does not recognize",
  [CallerKind.ANONYMOUS]: "not authenticated",
  [CallerKind.TOKEN]: "by an access token",
  [CallerKind.JWT]: "by a JWT",
  [CallerKind.CERTIFICATE]: "by a client certificate",
  [CallerKind.ADMINISTRATOR]: "by the administrator token in a server's data directory",
};

/** Reads what a new token or grant permits, which is never a topic that was not named. @throws {UsageError} */
function readNewGrants(input: CommandInput, what: "token" | "grant"): GrantFields[] {
  const grants = readGrants(input);
  if (grants.length === 0)
    throw new UsageError(`Cannot create a ${what} without permissions: add --may`);
  const permissions = readList(input, "may").map(toPermission);
  const isAdmin = permissions.some(({ action }) => action === Action.ADMIN);
  const unlimited = permissions
    .filter(({ action, topic }) => topic === undefined && !SERVER_ACTIONS.includes(action))
    .map(({ action }) => nameOf(action));
  if (unlimited.length === 0 || isAdmin || input.has("topic")) return grants;
  throw new UsageError(
    `Cannot grant ${unlimited.join(", ")} without a topic: add --topic NAME, or --topic '*' for all topics, including future ones`,
  );
}

/** Grants each action on the topics; actions on the whole server have none. @throws {UsageError} */
function readGrants(input: CommandInput): GrantFields[] {
  const permissions = readList(input, "may").map(toPermission);
  const named = readList(input, "topic");
  if (permissions.length === 0) return [];
  const actions = permissions.map(({ action }) => action);
  const byTopic = Map.groupBy(permissions, ({ topic }) => topic);
  if (named.length > 0 && !byTopic.has(undefined))
    throw new UsageError("Cannot use --topic: each action of --may already names its topic");
  const topics = named.length === 0 ? ["*"] : named;
  const parts = { keys: readKeys(input, actions), groups: readGroups(input, actions) };
  return [...byTopic].flatMap(([topic, some]) =>
    grantsOf(
      some.map(({ action }) => action),
      topic === undefined ? topics : [topic],
      parts,
    ),
  );
}

/** Reads `ACTION` or `ACTION:TOPIC`. @throws {UsageError} */
function toPermission(text: string): { readonly action: Action; readonly topic?: string } {
  const colon = text.indexOf(":");
  if (colon < 0) return { action: toAction(text) };
  const topic = text.slice(colon + 1);
  if (topic === "") throw new UsageError(`Cannot read --may: "${text}" has an empty topic`);
  const action = toAction(text.slice(0, colon));
  if (!SERVER_ACTIONS.includes(action)) return { action, topic };
  throw new UsageError(
    `Cannot limit ${nameOf(action)} to a topic: it applies to the whole cluster`,
  );
}

/** @throws {UsageError} */
function grantsOf(
  actions: readonly Action[],
  topics: readonly string[],
  { keys, groups }: { readonly keys: readonly string[]; readonly groups: readonly string[] },
): GrantFields[] {
  const ofTopics = actions.filter((action) => !SERVER_ACTIONS.includes(action));
  const ofServer = actions.filter((action) => SERVER_ACTIONS.includes(action));
  // Beside actions on topics, monitor adds none. But admin allows every action on every topic.
  const isTopicIgnored =
    ofServer.includes(Action.ADMIN) || (ofServer.length > 0 && ofTopics.length === 0);
  if (isTopicIgnored && !topics.includes("*")) {
    const action = ofServer.includes(Action.ADMIN) ? "admin" : "monitor";
    throw new UsageError(
      `Cannot limit ${action} to --topic ${topics.join(",")}: it applies to the whole cluster`,
    );
  }
  const ofRecords = ofTopics.filter((action) => action !== Action.WORK);
  const parts = [
    ...(ofRecords.length === 0 ? [] : keys.map((key) => ({ actions: ofRecords, key }))),
    ...(actions.includes(Action.WORK) ? groups : []).map((group) => ({
      actions: [Action.WORK],
      group,
    })),
  ];
  return [
    ...topics.flatMap((topic) => parts.map((part) => ({ ...part, topic }))),
    ...(ofServer.length === 0 ? [] : [{ actions: ofServer, topic: "*" }]),
  ];
}

/** Keys may contain commas, so each needs its own flag. An empty key in the result is the whole topic. @throws {UsageError} */
function readKeys(input: CommandInput, actions: readonly Action[]): readonly string[] {
  const keys = input.values("key");
  if (keys.length === 0) return [""];
  if (keys.includes("")) throw new UsageError("Cannot read --key: the key is empty");
  const other = actions.find((action) => !KEY_ACTIONS.includes(action));
  if (other === undefined) return keys;
  throw new UsageError(
    `Cannot limit ${nameOf(other)} to --key: only read, append and delete can be limited to keys`,
  );
}

/** @throws {UsageError} */
function readGroups(input: CommandInput, actions: readonly Action[]): readonly string[] {
  const groups = readList(input, "group");
  if (groups.length === 0) {
    if (!actions.includes(Action.WORK)) return groups;
    throw new UsageError(
      "Cannot use work without a consumer group: add --group NAME, or --group '*'",
    );
  }
  const other = actions.find((action) => !WORKER_ACTIONS.includes(action));
  const limitsNothing = other === undefined || groups.includes("*");
  if (limitsNothing && actions.includes(Action.WORK)) return groups;
  throw new UsageError(
    `Cannot limit ${nameOf(other ?? actions[0])} to --group: only work can be limited to consumer groups`,
  );
}

function nameOf(action: Action | undefined): string {
  return Object.entries(ACTIONS).find(([, known]) => known === action)?.[0] ?? `action ${action}`;
}

/** An empty value, as an unset shell variable gives, must not count as an omitted flag. @throws {UsageError} */
function readList(input: CommandInput, name: string): string[] {
  return input.values(name).flatMap((value) => {
    const items = splitList(value);
    if (items.length === 0)
      throw new UsageError(`Cannot read --${name}: "${value}" is an empty list`);
    return items;
  });
}

function toAction(text: string): Action {
  const found = Object.entries(ACTIONS).find(([name]) => name === text.toLowerCase());
  if (found !== undefined) return found[1];
  const names = Object.keys(ACTIONS).join(", ");
  throw new UsageError(`Cannot read --may: unknown action "${text}", expected one of ${names}`);
}

function readLimits(input: CommandInput) {
  const limits = {
    callsPerSecond: input.read("calls-max", NUMBER),
    recordsPerSecond: input.read("records-max", NUMBER),
    bytesPerSecond: input.read("bytes-max", BYTES),
    streams: input.read("streams-max", NUMBER),
  };
  if (Object.values(limits).every((limit) => limit === undefined)) return undefined;
  return Object.fromEntries(
    Object.entries(limits).map(([name, limit]) => [name, BigInt(limit ?? 0)]),
  );
}

function describeGrants(grants: readonly GrantFields[]): string {
  const told = grants.map(({ actions, topic, key, group }) => {
    const what = actions.map(nameOf).join(", ");
    if (actions.every((action) => SERVER_ACTIONS.includes(action))) return what;
    const part = key ? `, key ${printName(key)}` : group ? `, group ${group}` : "";
    return `${what} on ${topic === "*" ? "all topics" : topic}${part}`;
  });
  return told.length === 0 ? "nothing" : told.join("; ");
}

function describeLimits(limits: CallerLimits | undefined): string {
  if (limits === undefined) return "";
  const { callsPerSecond, recordsPerSecond, bytesPerSecond, streams } = limits;
  return [
    callsPerSecond > 0n ? `${plural(callsPerSecond, "call")} per second` : "",
    recordsPerSecond > 0n ? `${plural(recordsPerSecond, "record")} per second` : "",
    bytesPerSecond > 0n ? `${printSize(Number(bytesPerSecond))} per second` : "",
    streams > 0n ? plural(streams, "stream") : "",
  ]
    .filter((text) => text !== "")
    .join(", ");
}

/** A name of a certificate or JWT, escaped when it has characters that a terminal would obey. */
function printName(name: string): string {
  return /^[\p{L}\p{N}\p{P}\p{S} ]+$/u.test(name) ? name : JSON.stringify(name);
}

function printEnd({ expireTime }: Pick<Token, "expireTime">): string {
  return expireTime === undefined ? "never" : printTime(timestampMs(expireTime) * 1_000);
}

function until(token: Token | undefined): string {
  return token?.expireTime === undefined ? "" : `, until ${printEnd(token)}`;
}

function sayAccess(access: NamedAccess | undefined, context: CommandContext): void {
  if (access === undefined) return;
  context.say(`${printName(access.name)} may: ${describeGrants(access.grants)}`);
  context.print(protoJson(NamedAccessSchema, access));
}
