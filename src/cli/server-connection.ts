import { Code, ConnectError, createClient, type Transport } from "@connectrpc/connect";
import { CommandError, UsageError } from "../base/command-errors.ts";
import { choice } from "../base/setting-types.ts";
import { isWildcard, parseHostPort, splitList } from "../base/text.ts";
import { withoutSecrets } from "../base/url-secrets.ts";
import type { CallFailure } from "../client-core/servers.ts";
import { AccessService } from "../gen/proglog/v1/access_service_pb.ts";
import { ClusterService } from "../gen/proglog/v1/cluster_service_pb.ts";
import { GroupService } from "../gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../gen/proglog/v1/topic_service_pb.ts";
import { TransactionService } from "../gen/proglog/v1/transaction_service_pb.ts";
import { findAdministratorToken, readSecretLines, secretLinesOf } from "../server/access-files.ts";
import { isLoopback, loadSettings, SettingError } from "../server/load-settings.ts";
import { type NamedFile, readCertificates, readKeyPair } from "../server/tls-files.ts";
import type { Connection, TransportTls } from "./client/connection.ts";
import { CONNECTION_LOST, failureOf } from "./client/failure.ts";
import {
  type Command,
  type CommandInput,
  DURATION,
  type FlagSpec,
  flag,
  readValue,
} from "./command.ts";
import type { CommandContext } from "./context.ts";
import { endingOf, exitCodeOf, InterruptedError } from "./errors.ts";
import { findMeantName } from "./misspelled-names.ts";
import type { Flags } from "./shell-command.ts";

const DEFAULT_SERVER = "127.0.0.1:8400";
const TIMEOUT_MS = 30_000;
const DIRECT = choice("on", "off");

/** Flags for the servers to call, and for the credentials. */
export const SERVER_FLAGS: readonly FlagSpec[] = [
  flag(
    "--server HOST:PORT,...",
    "Address of the server. List several to fail over to the next when one is unreachable. Prefix an address with `https://`, or set --tls-ca, to use TLS. With a token, an address of another machine uses TLS unless it begins with `http://`.",
    { env: "PROGLOG_SERVER", fallback: DEFAULT_SERVER },
  ),
  flag("--tls-ca FILE", "CA certificate (PEM) used to verify the server.", {
    env: "PROGLOG_TLS_CA",
  }),
  flag("--client-cert FILE", "Client certificate (PEM) to present to the server.", {
    env: "PROGLOG_CLIENT_CERT",
  }),
  flag("--client-key FILE", "Private key (PEM) for --client-cert.", { env: "PROGLOG_CLIENT_KEY" }),
  flag(
    "--token-file FILE",
    "File that contains an access token or a JWT. Alternatively, put the token itself in PROGLOG_TOKEN.",
    { env: "PROGLOG_TOKEN_FILE" },
  ),
  flag(
    "--direct on|off",
    "Whether to call a topic's leader directly, which saves the forwarding between servers. The leader must be listed in --server, or be verified by --tls-ca; without TLS and without a token, its advertised address is enough.",
    { env: "PROGLOG_DIRECT", fallback: "on", type: DIRECT },
  ),
  flag(
    "--timeout DURATION",
    "How long to wait for each response. Does not limit the duration of a stream.",
    {
      fallback: "30s",
    },
  ),
];

/** Those of {@link SERVER_FLAGS} that the user has given, for a command that a message advises. */
export function serverFlagsOf(input: CommandInput): Flags {
  return Object.fromEntries(SERVER_FLAGS.map(({ name }) => [name, input.value(name)]));
}

/** Reads {@link SERVER_FLAGS} and their variables. The first call opens the connection. */
async function connectByFlags(
  input: CommandInput,
  context: CommandContext,
  isForUpgrade: boolean,
): Promise<ServerConnection> {
  const tls = await readTls(input, context);
  const { names, urls, isTls } = readServers(input, context, tls);
  const token = tokenOf(input, context);
  let hasOwnToken = false;
  const onFound = () => {
    hasOwnToken = true;
  };
  const ownTokens = new Map(urls.map((url) => [url, ownToken(url, tls, context, onFound)]));
  const timeoutMs = input.read("timeout", DURATION) ?? TIMEOUT_MS;
  const doubt = tls.certificate === undefined ? "" : "; the server may have rejected --client-cert";
  const lostHint = isTls ? doubt : "; if the server uses TLS, add https:// or --tls-ca";
  const direct = readValue(flagOrEnv("direct", input, context) ?? "on", "--direct", DIRECT);
  const connection = context.connect({
    urls,
    tls,
    isForUpgrade,
    tokenFor: (url) => (token ?? ownTokens.get(url))?.(),
    // An administrator token goes only to its own server, so at any other the command would be anonymous.
    seeksLeaders: () => direct === "on" && !hasOwnToken,
    // The system's roots vouch for any host on the internet. The user's own CA vouches for the cluster.
    trustsLeaders: isTls ? tls.ca !== undefined : token === undefined,
    warn: (message) => context.say(`Warning: ${message}`),
  });
  return serverConnection(connection, names, { timeoutMs, signal: context.interrupted }, lostHint);
}

/** The servers as the user wrote them, and their URLs. @throws {UsageError} */
export function readServers(input: CommandInput, context: CommandContext, tls: TransportTls) {
  // An empty flag is an error, so that an unset variable does not select the local server.
  const text = input.value("server") ?? flagOrEnv("server", input, context) ?? DEFAULT_SERVER;
  const names = splitList(text);
  if (names.length === 0)
    throw new UsageError(`Cannot read --server: "${text}" contains no address`);
  const isTlsMeant =
    tls.ca !== undefined || tls.certificate !== undefined || /https:\/\//i.test(text);
  const hasToken = tokenOf(input, context) !== undefined;
  const urls = names.map((name) => {
    const url = toUrl(name, isTlsMeant);
    const isHere = isOnThisMachine(url) || isWildcard(hostOf(url));
    // A token leaves this machine in plain text only for an address that begins with http://.
    return hasToken && !isHere ? toUrl(name, true) : url;
  });
  return { names, urls, isTls: urls.some((url) => url.startsWith("https:")) };
}

export function tokenOf(input: CommandInput, context: CommandContext): TokenSource | undefined {
  const file = flagOrEnv("token-file", input, context);
  if (file !== undefined) return tokenInFile(file);
  const text = context.env["PROGLOG_TOKEN"]?.trim() ?? "";
  // The variable may hold a whole token file. One with only a comment must not count as unset.
  const [token = text] = secretLinesOf(text);
  return token === "" ? undefined : async () => token;
}

/**
 * Without other credentials, a user who may read the data directory of a server on this machine calls as its
 * administrator.
 *
 * @param onFound called before a token is returned
 */
function ownToken(
  url: string,
  { certificate }: TransportTls,
  { env }: CommandContext,
  onFound: () => void,
): TokenSource | undefined {
  if (certificate !== undefined) return undefined;
  let found: Promise<string | undefined> | undefined;
  return async () => {
    found ??= administratorTokenFor(url, env);
    const token = await found;
    if (token !== undefined) onFound();
    return token;
  };
}

/** `HOST:PORT`, or an origin, whose port may be the usual one of its scheme. */
function toUrl(name: string, isTls: boolean): string {
  const [, scheme, place = ""] = /^(?:(https?):\/\/)?(.*?)\/?$/i.exec(name) ?? [];
  const hasPort = scheme === undefined || /:\d+$/.test(place);
  const url = `${scheme ?? (isTls ? "https" : "http")}://${place}`;
  if (!parseHostPort(hasPort ? place : `${place}:1`)?.port || !URL.canParse(url)) {
    throw new UsageError(
      `Cannot read --server: "${withoutSecrets(name)}" is not an address, expected HOST:PORT`,
    );
  }
  return new URL(url).origin;
}

function flagOrEnv(name: string, input: CommandInput, context: CommandContext): string | undefined {
  const env = SERVER_FLAGS.find((flag) => flag.name === name)?.env;
  const value = input.value(name) ?? (env === undefined ? undefined : context.env[env]);
  return value?.trim() === "" ? undefined : value;
}

/** Reads the CA and the client certificate. @throws {CommandError} */
export async function readTls(input: CommandInput, context: CommandContext): Promise<TransportTls> {
  const fileOf = (name: string): NamedFile | undefined => {
    const path = flagOrEnv(name, input, context);
    return path === undefined ? undefined : { path, flag: `--${name}` };
  };
  const [ca, cert, key] = [fileOf("tls-ca"), fileOf("client-cert"), fileOf("client-key")];
  if ((cert === undefined) !== (key === undefined)) {
    throw new UsageError("Cannot use --client-cert or --client-key alone: set both");
  }
  try {
    return {
      ...(ca && { ca: (await readCertificates(ca)).join("") }),
      ...(cert && key && { certificate: await readKeyPair(cert, key) }),
    };
  } catch (error) {
    throw withoutUsage(error);
  }
}

/** An unusable file is a failure of a command (exit code 1), not wrong usage as with a server's settings. */
function withoutUsage(cause: unknown): unknown {
  return cause instanceof SettingError ? new CommandError(cause.message, { cause }) : cause;
}

/** The file is read again after this time, since tokens are replaced while programs run. */
const FRESH_MS = 1_000;

/** Gives the token for each call; undefined: none. */
type TokenSource = () => Promise<string | undefined>;

/** The token in a file, also after it was replaced. @throws {CommandError} when it cannot be read */
function tokenInFile(path: string): TokenSource {
  let token = "";
  let readMs = Number.NEGATIVE_INFINITY;
  return async () => {
    const nowMs = performance.now();
    if (nowMs - readMs > FRESH_MS) {
      token = await readToken(path);
      readMs = nowMs;
    }
    return token;
  };
}

/** A token, a JWT, a signing key or a header, which an error must not repeat if it was given instead of its file. */
const SECRET = /^(?:proglog_[\w-]{48}$|eyJ[\w-]+\.[\w-]+\.|whsec_|[\w-]{2,}:)/;

/** The lines of a file, without blank lines and comments. @throws {CommandError} */
export function readSecrets(path: string, flag: string): Promise<readonly string[]> {
  return readSecretLines(path, flag).catch((error: unknown) => {
    if (!SECRET.test(path)) throw withoutUsage(error);
    throw new CommandError(
      `Cannot read ${flag}: expected the name of a file that contains the secret`,
    );
  });
}

async function readToken(path: string): Promise<string> {
  const [token] = await readSecrets(path, "--token-file");
  if (token !== undefined && !/\s/.test(token)) return token;
  throw new CommandError(`Cannot use ${path} for --token-file: the file does not contain a token`);
}

/** True when the connection does not leave this machine. */
export function isOnThisMachine(url: string): boolean {
  return isLoopback(hostOf(url));
}

function hostOf(url: string): string {
  return new URL(url).hostname.replace(/^\[|\]$/g, "");
}

/**
 * The administrator's token of a server on this machine, when its data directory is the one that a server
 * would use here, and may be read.
 *
 * @param url where the server is
 */
async function administratorTokenFor(
  url: string,
  env: Readonly<Record<string, string | undefined>>,
): Promise<string | undefined> {
  if (!isOnThisMachine(url)) return undefined;
  const { port, protocol } = new URL(url);
  const wanted = port === "" ? (protocol === "https:" ? 443 : 80) : Number(port);
  let dataDir: string;
  try {
    const { settings } = await loadSettings({}, env);
    dataDir = settings["data-dir"];
  } catch (error) {
    // Invalid settings of a server are no error of this command.
    if (error instanceof SettingError) return undefined;
    throw error;
  }
  return await findAdministratorToken(dataDir, (address) => {
    const listened = parseHostPort(address);
    const isHere =
      listened !== undefined && (isLoopback(listened.host) || isWildcard(listened.host));
    return isHere && listened.port === wanted;
  });
}

const PAGE_SIZE = 1_000;

/** Runs `work` with the server that the flags name. When it cannot be reached, the error names it. */
export async function withServer<T>(
  input: CommandInput,
  context: CommandContext,
  work: (server: ServerConnection) => Promise<T>,
  { isForUpgrade = false }: Pick<ServerCommand, "isForUpgrade"> = {},
): Promise<T> {
  const server = await connectByFlags(input, context, isForUpgrade);
  try {
    return await work(server);
  } catch (thrown) {
    if (context.interrupted.aborted) throw new InterruptedError();
    const error = thrown instanceof ConnectError ? server.naming(thrown) : thrown;
    throw error instanceof CommandError && isTimeout(error)
      ? await withRateLimit(server, error)
      : error;
  } finally {
    server.close();
  }
}

function isTimeout(error: unknown): boolean {
  if (error instanceof ConnectError) return error.code === Code.DeadlineExceeded;
  return error instanceof Error && isTimeout(error.cause);
}

/** The longest wait for the call that looks for a rate limit. */
const RATE_LIMIT_CHECK_MS = 1_000;

/** A server pauses the streams of a caller that is over its rate limit, which looks like a timeout. A new call is told why. */
async function withRateLimit(server: ServerConnection, error: CommandError): Promise<CommandError> {
  const timeoutMs = Math.min(
    RATE_LIMIT_CHECK_MS,
    server.callOptions.timeoutMs || RATE_LIMIT_CHECK_MS,
  );
  const refusal = await server.access.whoAmI({}, { timeoutMs }).then(() => undefined, failureOf);
  if (refusal?.reason !== "RATE_LIMITED") return error;
  const lines = [error.message, `The server is enforcing a limit: ${refusal.message}`];
  return new CommandError(lines.join("\n"), { exitCode: error.exitCode, cause: error });
}

interface ServerCommand extends Omit<Command, "arguments" | "flags" | "run"> {
  readonly arguments?: Command["arguments"];
  /** Without {@link SERVER_FLAGS}. */
  readonly flags?: Command["flags"];
  /** A rolling upgrade needs the command, so it must also work with servers of the previous release. */
  readonly isForUpgrade?: boolean;
  call(server: ServerConnection, input: CommandInput, context: CommandContext): Promise<void>;
}

/** A command that calls the server which its flags name. */
export function serverCommand({
  call,
  flags = [],
  isForUpgrade = false,
  ...command
}: ServerCommand): Command {
  return {
    arguments: [],
    ...command,
    flags: [...flags, ...SERVER_FLAGS],
    run: (input, context) =>
      withServer(
        input,
        context,
        async (server) => {
          try {
            await call(server, input, context);
          } catch (cause) {
            const meant = await findMeantName(server, cause);
            if (meant === undefined) throw cause;
            const { exitCode, lines } = endingOf(cause, command.words, input);
            const [problem, ...advice] = lines.join("\n").split("\n");
            const message = [problem, `Did you mean "${meant}"?`, ...advice].join("\n");
            throw new CommandError(message, { exitCode, cause });
          }
        },
        { isForUpgrade },
      ),
  };
}

export type ServerConnection = ReturnType<typeof serverConnection>;

/**
 * The server that a command calls, or several: then the next one is called when one fails.
 *
 * @param names the addresses as the user wrote them, in the order of the connection's URLs
 * @param callOptions the time limit and the user's interrupt, which calls of the clients have unless they set a time limit
 * @param lostHint possible causes of a lost connection, for its message
 */
export function serverConnection(
  { calls, transport, close }: Connection,
  names: readonly string[],
  callOptions: { readonly timeoutMs: number; readonly signal: AbortSignal },
  lostHint: string,
) {
  const limited = withLimits(transport, callOptions);
  const log = createClient(LogService, limited);
  const topics = createClient(TopicService, limited);
  const cluster = createClient(ClusterService, limited);
  const access = createClient(AccessService, limited);
  const groups = createClient(GroupService, limited);
  return {
    log,
    topics,
    cluster,
    access,
    groups,
    transactions: createClient(TransactionService, limited),
    transport,
    callOptions,
    /** The addresses as the user wrote them. */
    names,
    /** That of the server which is called now. */
    get name(): string {
      return names[calls.urls.indexOf(calls.servers.current)] ?? "";
    },
    /** The address of the leader at which the last call has failed; undefined if it did not fail at a leader. */
    get lostAt(): string | undefined {
      return calls.lostAt;
    },
    /** The route of a stream of appends. */
    toWrite: (topic: string) => calls.toWrite(topic),
    listTopics: (namePrefix = "") =>
      itemsOf("topics", (page) => topics.listTopics({ namePrefix, ...page })),
    listGroups: (topic: string) =>
      itemsOf("groups", (page) => groups.listGroups({ topic, ...page })),
    /** Keeps only where the dead letters are, because there can be millions. */
    listDeadLetters: (topic: string, group: string) =>
      itemsOf("records", async (page) => {
        const listed = await groups.listAside({ topic, group, ...page });
        return {
          ...listed,
          records: listed.records.map(({ offset, partition }) => ({ offset, partition })),
        };
      }),
    listTokens: () => itemsOf("tokens", access.listTokens),
    listAccess: () => itemsOf("names", access.listAccess),
    /** @param isDetailed each server is asked how it is */
    listServers: (isDetailed = false) =>
      itemsOf("servers", (page) => cluster.listServers({ isDetailed, ...page })),
    listReplicas: (of: { readonly topic?: string; readonly serverId?: string }) =>
      itemsOf("replicas", (page) => cluster.listReplicas({ ...of, ...page })),
    /** An error of proglog as it is; for any other one, an error that names the server. */
    naming(error: ConnectError): Error {
      const failure = failureOf(error);
      if (failure.reason !== undefined) return error;
      const what =
        failure.code === Code.DeadlineExceeded ? "the request timed out" : failure.message;
      const hint = failure.message === CONNECTION_LOST ? lostHint : "";
      return new CommandError(`Cannot call ${calls.lostAt ?? names.join(", ")}: ${what}${hint}`, {
        exitCode: exitCodeOf(failure),
        cause: error,
      });
    },
    close,
  };
}

/** All items of a list that the server gives page by page. @param field of a page that has them */
export async function itemsOf<
  K extends string,
  P extends { readonly nextPageToken: string } & Readonly<Record<K, readonly unknown[]>>,
>(
  field: K,
  ask: (page: { readonly pageToken: string; readonly pageSize: number }) => Promise<P>,
): Promise<P[K][number][]> {
  const items: P[K][number][] = [];
  let pageToken = "";
  do {
    const page = await ask({ pageToken, pageSize: PAGE_SIZE });
    items.push(...page[field]);
    pageToken = page.nextPageToken;
  } while (pageToken !== "");
  return items;
}

/** Gives these limits to calls that set no time limit. The protocols have only whole milliseconds. */
export function withLimits(
  transport: Transport,
  { timeoutMs, signal }: ServerConnection["callOptions"],
): Transport {
  return {
    unary: (method, ownSignal, ownMs, ...call) =>
      ownMs === undefined
        ? transport.unary(method, signal, timeoutMs, ...call)
        : transport.unary(method, ownSignal, Math.ceil(ownMs), ...call),
    stream: (method, ...call) => transport.stream(method, ...call),
  };
}

/** Reports a lost connection, and the server that is called instead: options of the clients that read and write. */
export function lossReport(server: ServerConnection, context: CommandContext) {
  let { name } = server;
  return {
    onLost: ({ message, reason }: CallFailure) =>
      context.say(
        reason === "RATE_LIMITED"
          ? `Waiting for a limit: ${message}`
          : `Lost the connection to ${server.lostAt ?? name}: ${message}; retrying`,
      ),
    /** @param offset of the next record, for a reader */
    onResumed: (offset?: number) => {
      const again = server.name === name ? " again" : "";
      name = server.name;
      const place = offset === undefined ? "" : `, at offset ${offset}`;
      context.say(`Connected to ${name}${again}${place}`);
    },
  };
}
