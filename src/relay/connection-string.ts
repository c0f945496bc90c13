/* Splits a PostgreSQL connection string into its parameters. No message quotes the string, which may contain a password. */
import { UsageError } from "../base/command-errors.ts";

export type Parameter = readonly [name: string, value: string];

export interface ConnectionString {
  /** SQLAlchemy's scheme names a driver, as in `postgresql+psycopg`. */
  readonly dialect: "libpq" | "sqlalchemy" | "jdbc";
  /** The parts of a URL come first, under libpq's names. Several hosts and ports are separated by commas. */
  readonly parameters: readonly Parameter[];
}

/** A later @ means that a password has a delimiter in it. Its parts must not become a host or a database, which are logged. */
const URL_PARTS =
  /^(jdbc:)?postgres(?:ql)?(\+\w+)?:\/\/(?:([^:/?]*)(?::([^/?]*))?@)?([^@#/?]*)(?:\/([^@#?]*))?(?:\?([^#]*))?$/;
const HOST_PORT = /^(?:\[([^\]]*)\]|([^:[\]\s]*))(?::(\d*))?$/;
const KEYWORD = /\s*(\w+)\s*=\s*(?:'((?:\\.|[^\\'])*)'|((?:\\.|[^\\'\s])(?:\\.|[^\\\s])*))\s*/gsy;

/** @throws {UsageError} */
export function readConnectionString(text: string): ConnectionString {
  const keywords = [...text.matchAll(KEYWORD)];
  // A URL from a file or a Secret often ends with a line break.
  if (keywords.length === 0) return readUrl(text.trim());
  if (keywords.map(([all]) => all).join("") !== text) throw malformed();
  const parameters = keywords.map(
    ([, name = "", quoted, bare = ""]) =>
      [name, (quoted ?? bare).replace(/\\(.)/gs, "$1")] as const,
  );
  return { dialect: "libpq", parameters };
}

function readUrl(url: string): ConnectionString {
  const match = URL_PARTS.exec(url);
  if (match === null) throw malformed();
  const [, jdbc, driver, user = "", password = "", authority = "", dbname, query = ""] = match;
  const dialect = jdbc ? "jdbc" : driver ? "sqlalchemy" : "libpq";
  const hosts = authority.split(",").map((one) => {
    const [all, bracketed, name = "", port = ""] = HOST_PORT.exec(one) ?? [];
    if (all === undefined) throw malformed();
    return { host: bracketed ?? name, port };
  });
  const given = query.split("&").flatMap((pair) => {
    const [name = "", ...rest] = pair.split("=");
    const value = rest.join("=");
    // Azure and Cloud SQL have user names with an @.
    const mayHaveAt = dbname !== undefined && (name === "user" || name === "password");
    if (pair.includes("@") && !mayHaveAt) throw malformed();
    return pair === "" ? [] : [[name, dialect === "libpq" ? value : value.replaceAll("+", " ")]];
  });
  const parts = Object.entries({
    user,
    password,
    host: hosts.map(({ host }) => host).join(),
    port: hosts.some(({ port }) => port) ? hosts.map(({ port }) => port).join() : "",
    dbname: dbname ?? "",
  });
  const parameters = [
    ...parts.filter(([, value]) => value).map(([name, value]) => [name, decode(value)] as const),
    ...joinHosts(
      given.map(([name = "", value = ""]) => [decodeLoosely(name), decodeLoosely(value)]),
      dialect,
    ),
  ];
  // It would end a value early in PostgreSQL's protocol.
  if (parameters.some(([, value]) => value.includes("\0"))) throw invalid("%00 is not allowed");
  return { dialect, parameters };
}

/**
 * SQLAlchemy repeats `host=HOST[:PORT]`, whereas libpq uses only the last `host`. A scheme without a driver can belong to
 * either, but libpq allows no port there.
 */
function joinHosts(query: Parameter[], dialect: ConnectionString["dialect"]): Parameter[] {
  const hosts = query
    .flatMap(([name, value]) => (name === "host" && value ? value.split(",") : []))
    .map((value) => {
      const [, host = value, port = ""] = /^([^/:]+):(\d*)$/.exec(value) ?? [];
      return { host, port };
    });
  const isList = dialect === "sqlalchemy" ? hosts.length > 0 : Boolean(hosts.at(-1)?.port);
  if (!isList) return query;
  const joined = query.filter(([name]) => name !== "host");
  joined.push(["host", hosts.map(({ host }) => host).join()]);
  if (hosts.some(({ port }) => port)) joined.push(["port", hosts.map(({ port }) => port).join()]);
  return joined;
}

function decode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw malformed();
  }
}

/** Keeps a % that begins no escape sequence. */
function decodeLoosely(text: string): string {
  return new URLSearchParams(`=${text.replaceAll("+", "%2B")}`).get("") ?? "";
}

function malformed(): UsageError {
  return invalid(
    "expected postgres://USER:PASSWORD@HOST:PORT/DATABASE, with special characters percent-encoded",
  );
}

export function invalid(problem: string): UsageError {
  return new UsageError(`Cannot use the PostgreSQL connection settings: ${problem}`);
}
