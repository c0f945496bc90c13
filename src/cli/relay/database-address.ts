/* Reads a PostgreSQL URL and the PG* variables as libpq does. No message quotes the URL, which may contain a password. */
import { readFile } from "node:fs/promises";
import type { ConnectionOptions } from "node:tls";
import { CommandError, UsageError } from "../errors.ts";

/** The supported parameters of a URL, and the variables that provide their defaults. */
const VARIABLES = {
  host: "PGHOST",
  port: "PGPORT",
  dbname: "PGDATABASE",
  user: "PGUSER",
  password: "PGPASSWORD",
  options: "PGOPTIONS",
  application_name: "PGAPPNAME",
  connect_timeout: "PGCONNECT_TIMEOUT",
  channel_binding: "PGCHANNELBINDING",
  sslmode: "PGSSLMODE",
  sslrootcert: "PGSSLROOTCERT",
  sslcert: "PGSSLCERT",
  sslkey: "PGSSLKEY",
} as const;

/** Ignoring one of these would select another server, or omit a check that the user has asked for. */
const UNSUPPORTED_VARIABLES = [
  "PGSERVICE",
  "PGHOSTADDR",
  "PGSSLCRL",
  "PGSSLCRLDIR",
  "PGREQUIREAUTH",
  "PGREQUIREPEER",
  "PGREQUIRESSL",
];

const SSL_MODES = ["disable", "prefer", "require", "verify-ca", "verify-full"];

/** A parameter that is not set is empty. */
export type DatabaseAddress = Readonly<Record<keyof typeof VARIABLES, string>>;

/** @throws {UsageError} */
export function readDatabaseAddress(
  url: string,
  env: Readonly<Record<string, string | undefined>>,
): DatabaseAddress {
  const given = parametersOf(url);
  const entries = Object.entries(VARIABLES).map(([name, variable]) => [
    name,
    given[name] || env[variable] || "",
  ]);
  const address = Object.fromEntries(entries) as Record<keyof DatabaseAddress, string>;
  address.host ||= "localhost";
  address.port ||= "5432";
  address.sslmode ||= address.sslrootcert === "system" ? "verify-full" : "prefer";
  const unsupported = UNSUPPORTED_VARIABLES.find((name) => env[name]);
  const problem = unsupported ? `${unsupported} is not supported` : problemOf(address);
  if (problem !== undefined) throw invalid(problem);
  return address;
}

function problemOf(address: DatabaseAddress): string | undefined {
  const { host, port, sslmode, sslrootcert } = address;
  // Errors quote these values.
  for (const [name, value] of Object.entries(address)) {
    if (name === "password" || !/password\s*=|\w\w:\/\//i.test(value)) continue;
    return `${name} contains a password or a URL. In a URL, put ? before the first parameter, and & before the others`;
  }
  if (/^[^/].*@/s.test(host)) return "the @ before the host must not be percent-encoded";
  if (host.includes(",")) return "specify only one host";
  if (!/^[1-9]\d*$/.test(port) || Number(port) > 65_535) return "the port is invalid";
  if (!/^\d{0,6}$/.test(address.connect_timeout)) return "connect_timeout must be in seconds";
  if (!SSL_MODES.includes(sslmode)) return `sslmode must be one of ${SSL_MODES.join(", ")}`;
  if (sslmode === "verify-ca" && sslrootcert === "") return "sslmode=verify-ca needs sslrootcert";
  if (sslrootcert === "system" && sslmode !== "verify-full") {
    return "sslrootcert=system needs sslmode=verify-full";
  }
  if (["", "disable", "prefer"].includes(address.channel_binding)) return undefined;
  return "channel_binding must be disable or prefer. To verify the server, use sslmode=verify-full";
}

function parametersOf(url: string): Record<string, string | undefined> {
  const malformed = invalid(
    "expected postgres://USER:PASSWORD@HOST:PORT/DATABASE, with special characters percent-encoded",
  );
  // A later @ means that a password has a delimiter in it. Its parts must not become a host or a database, which are logged.
  const match = /^postgres(?:ql)?:\/\/(?:([^:/?]*)(?::([^/?]*))?@)?([^@#]*)$/.exec(url);
  if (match === null) throw malformed;
  const [, user, password, rest = ""] = match;
  // Unlike libpq, URL does not accept a user without a host.
  if (!URL.canParse(`postgres://${rest}`)) throw malformed;
  const { hostname, port, pathname, search } = new URL(`postgres://${rest}`);
  const query = [...new URLSearchParams(search.replaceAll("+", "%2B"))];
  if (query.some(([name]) => !Object.hasOwn(VARIABLES, name))) {
    throw invalid(`the URL may only have the parameters ${Object.keys(VARIABLES).join(", ")}`);
  }
  const host = hostname.replace(/^\[|\]$/g, "");
  const parts = Object.entries({ user, password, host, port, dbname: pathname.slice(1) });
  try {
    const decoded = parts.map(([name, text = ""]) => [name, decodeURIComponent(text)]);
    return Object.fromEntries([...decoded, ...query]);
  } catch {
    throw malformed;
  }
}

function invalid(problem: string): UsageError {
  return new UsageError(`Cannot use the PostgreSQL connection settings: ${problem}`);
}

/** Reads the files for one connection, so that a renewed certificate needs no restart. @throws {CommandError} */
export async function readTlsOptions(address: DatabaseAddress): Promise<ConnectionOptions | false> {
  const { host, sslmode, sslrootcert, sslcert, sslkey } = address;
  if (sslmode === "disable" || host.startsWith("/")) return false;
  const read = (name: keyof DatabaseAddress) =>
    readFile(address[name], "utf8").catch((error: Error) => {
      throw new CommandError(`${name} cannot be read: ${error.message}`);
    });
  return {
    rejectUnauthorized: sslmode === "verify-full" || sslrootcert !== "",
    ...(sslmode !== "verify-full" && { checkServerIdentity: () => undefined }),
    ...(sslrootcert && sslrootcert !== "system" && { ca: await read("sslrootcert") }),
    ...(sslcert && { cert: await read("sslcert") }),
    ...(sslkey && { key: await read("sslkey") }),
  };
}
