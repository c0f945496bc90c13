/* Splits a PostgreSQL connection string into its parameters. No message quotes the string, which may contain a password. */
import { UsageError } from "../errors.ts";

export interface ConnectionString {
  /** SQLAlchemy's scheme names a driver, as in `postgresql+psycopg`. */
  readonly dialect: "libpq" | "sqlalchemy" | "jdbc";
  /** The parts of a URL come first, under libpq's names. Several hosts and ports are separated by commas. */
  readonly parameters: readonly (readonly [name: string, value: string])[];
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
    ...given.map(([name = "", value = ""]) => [decodeLoosely(name), decodeLoosely(value)] as const),
  ];
  return { dialect, parameters };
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
