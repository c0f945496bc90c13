/*
 * Names the parts of valid connection settings that do not have their documented effect. A warning quotes no value, and only
 * names that the relay knows, because any other text may be a part of a password.
 */
import type { Parameter } from "./connection-string.ts";
import { ownOptions, settingsOf } from "./settings.ts";

/** What the relay uses, after variables and defaults have been applied. */
type Address = Readonly<
  Record<
    "host" | "options" | "connect_timeout" | "target_session_attrs" | "sslmode" | "sslrootcert",
    string
  >
>;

/** These tune the pool, the caches, the timeouts or the conversions of another driver. */
export const IRRELEVANT =
  /^(connection_limit|(pool|socket|tcp_user)_timeout|max_(idle_)?connection_lifetime|(prepared_)?statement_cache_size|pgbouncer|supa|uselibpqcompat|keepalives(_idle|_interval|_count)?|client_encoding|fallback_application_name|load_balance_hosts|sslcompression|loadBalanceHosts|prepareThreshold|reWriteBatchedInserts|socketTimeout|stringtype|tcpKeepAlive|serverVersion|charset|encoding|pool(_size|_(max|min)_conns)?|default_query_exec_mode|TimeZone|timezone|workaround)$/;

/** The variables of libpq 18 that are neither used nor refused. The driver reads PGPASSFILE. */
const IRRELEVANT_VARIABLES = [
  "PGCLIENTENCODING",
  "PGDATESTYLE",
  "PGGEQO",
  "PGGSSDELEGATION",
  "PGGSSLIB",
  "PGKRBSRVNAME",
  "PGLOADBALANCEHOSTS",
  "PGMAXPROTOCOLVERSION",
  "PGMINPROTOCOLVERSION",
  "PGSSLCOMPRESSION",
  "PGTZ",
];

/** What follows a wrong separator, as in `?pool=5?sslmode=require`. */
const SWALLOWED =
  /[?&;]\s*(host|hostaddr|server|port|dbname|database|user|username|password|options|schema|ssl\w*|channel_binding)\s*=/i;

/** @param parameters all that were given, in order, after unknown ones have been refused */
export function warningsOf(
  parameters: readonly Parameter[],
  address: Address,
  env: Readonly<Record<string, string | undefined>>,
): string[] {
  const ignored = [...new Set(ignoredParts(new Map(parameters), address, env))];
  const warnings = new Set(misreadParts(parameters, address));
  if (ignored.length > 0) warnings.add(`the relay ignores ${ignored.join(", ")}`);
  return [...warnings];
}

function* ignoredParts(
  given: ReadonlyMap<string, string>,
  address: Address,
  env: Readonly<Record<string, string | undefined>>,
): Generator<string> {
  for (const [name, value] of given) {
    if (IRRELEVANT.test(name)) yield name;
    else if (value === "") yield `the empty ${name}`;
  }
  const isVerified = address.sslmode === "verify-full" || address.sslrootcert !== "";
  const mode = given.get("sslmode") || env["PGSSLMODE"];
  if (isVerified && mode === "no-verify") yield "sslmode=no-verify";
  if (isVerified && given.get("sslaccept") === "accept_invalid_certs") yield "sslaccept";
  if (/^(false|0)$/.test(given.get("ssl") ?? "") && address.sslmode !== "disable") {
    yield "ssl (sslmode=disable turns TLS off)";
  }
  if (address.sslmode === "allow") yield "sslmode=allow (it prefers TLS)";
  if (address.target_session_attrs === "prefer-standby") yield "target_session_attrs";
  if (/^0+$/.test(address.connect_timeout)) yield "connect_timeout=0 (--timeout applies)";
  if (given.get("schema") && given.get("search_path")) yield "the search path beside schema";
  const names = settingsOf(address.options).map(({ name }) => name);
  const own = ["application_name", ...settingsOf(ownOptions(0)).map(({ name }) => name)];
  for (const name of own) if (names.includes(name)) yield `${name} in options`;
  // The path from `schema` or `search_path` is the last option.
  if (names.filter((name) => name === "search_path").length > 1) {
    yield "search_path in options";
  }
  yield* IRRELEVANT_VARIABLES.filter((name) => env[name]);
}

function* misreadParts(parameters: readonly Parameter[], address: Address): Generator<string> {
  const last = new Map(parameters);
  for (const [name, value] of parameters) {
    if (value !== last.get(name)) yield `${name} has several values, and only the last one is used`;
    if (SWALLOWED.test(value)) {
      yield `${name} seems to contain another parameter, which has no effect there. Separate parameters with & in a URL, and otherwise with spaces`;
    }
    if (value.includes("\uFFFD")) yield `${name} is not valid UTF-8`;
  }
  if (/(^|,)@/.test(address.host)) yield "a socket whose name begins with @ is not supported";
}
