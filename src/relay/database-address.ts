/*
 * Reads a connection string and the PG* variables as libpq does, and translates the parameters of other drivers. A parameter
 * that selects a server or asks for a check is enforced or refused, and any other is used or named in a warning.
 * No message quotes a value, which may be a password.
 */
import { readFile } from "node:fs/promises";
import { isIP } from "node:net";
import type { ConnectionOptions, SecureVersion } from "node:tls";
import { CommandError } from "../base/command-errors.ts";
import { IRRELEVANT, warningsOf } from "./address-warnings.ts";
import {
  type ConnectionString,
  invalid,
  type Parameter,
  readConnectionString,
} from "./connection-string.ts";

/** The supported parameters, and the variables that provide their defaults. */
const VARIABLES = {
  host: "PGHOST",
  hostaddr: "PGHOSTADDR",
  port: "PGPORT",
  dbname: "PGDATABASE",
  user: "PGUSER",
  password: "PGPASSWORD",
  options: "PGOPTIONS",
  application_name: "PGAPPNAME",
  connect_timeout: "PGCONNECT_TIMEOUT",
  target_session_attrs: "PGTARGETSESSIONATTRS",
  channel_binding: "PGCHANNELBINDING",
  gssencmode: "PGGSSENCMODE",
  sslmode: "PGSSLMODE",
  sslrootcert: "PGSSLROOTCERT",
  sslcert: "PGSSLCERT",
  sslkey: "PGSSLKEY",
  sslpassword: "",
  sslcertmode: "PGSSLCERTMODE",
  sslnegotiation: "PGSSLNEGOTIATION",
  ssl_min_protocol_version: "PGSSLMINPROTOCOLVERSION",
  ssl_max_protocol_version: "PGSSLMAXPROTOCOLVERSION",
  sslsni: "PGSSLSNI",
} as const;

/** A parameter that is not set is empty. `host`, `hostaddr` and `port` can be lists. */
export type DatabaseAddress = Readonly<Record<keyof typeof VARIABLES, string>>;

const TLS_VERSIONS = ["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"];

/** The values that the relay can honor. It always needs a server that accepts writes. */
const CHOICES: Partial<Record<keyof DatabaseAddress, readonly string[]>> = {
  target_session_attrs: ["any", "read-write", "primary", "prefer-standby"],
  channel_binding: ["disable", "prefer", "require"],
  gssencmode: ["disable", "prefer"],
  sslmode: ["disable", "allow", "prefer", "require", "verify-ca", "verify-full"],
  sslcertmode: ["allow", "disable"],
  sslnegotiation: ["postgres", "direct"],
  ssl_min_protocol_version: TLS_VERSIONS,
  ssl_max_protocol_version: TLS_VERSIONS.slice(2),
  sslsni: ["1"],
};

const UNSUPPORTED_VARIABLES = [
  "PGSERVICE",
  "PGSSLCRL",
  "PGSSLCRLDIR",
  "PGREQUIREAUTH",
  "PGREQUIREPEER",
  "PGREQUIRESSL",
];

/** The names of JDBC and of Go's drivers. */
const ALIASES = new Map(
  Object.entries({
    ApplicationName: "application_name",
    channelBinding: "channel_binding",
    connectTimeout: "connect_timeout",
    currentSchema: "search_path",
    gssEncMode: "gssencmode",
    loginTimeout: "connect_timeout",
    sslNegotiation: "sslnegotiation",
  }),
);

/** The names that are quoted even after a password, of which another name could be a part. */
const WELL_KNOWN = /^(ssl|gss|krb|require|service|passfile|socketFactory|cloudSql|oauth_|scram_)/;

/** The modes that can connect without TLS. */
const OPTIONAL_TLS = ["disable", "allow", "prefer"];

/** @throws {UsageError} */
export function readDatabaseAddress(
  text: string,
  env: Readonly<Record<string, string | undefined>>,
  warn?: (message: string) => void,
): DatabaseAddress {
  const { dialect, parameters: written } = readConnectionString(text);
  // A socket takes the place of the host and the port, wherever it stands.
  const isSocket = ([name]: Parameter) => Number(name === "unix_sock");
  const parameters = written.toSorted((a, b) => isSocket(a) - isSocket(b)).flatMap(translate);
  const given = nameParameters({ dialect, parameters });
  const entries = Object.entries(VARIABLES).map(([name, variable]) => [
    name,
    given.get(name) || env[variable] || "",
  ]);
  const address = Object.fromEntries(entries) as Record<keyof DatabaseAddress, string>;
  address.host ||= address.hostaddr || "localhost";
  address.port ||= "5432";
  address.sslmode = address.sslmode.replace("no-verify", "require");
  address.sslmode ||= address.sslrootcert === "system" ? "verify-full" : "prefer";
  if (address.sslcertmode === "disable") address.sslcert = address.sslkey = "";
  for (const name of ["ssl_min_protocol_version", "ssl_max_protocol_version"] as const) {
    address[name] = address[name].replace(/^tlsv/i, "TLSv");
  }
  // Prisma names one schema, and other drivers a search path.
  const schema = given.get("schema");
  const path = schema ? `"${schema.replaceAll('"', '""')}"` : given.get("search_path");
  if (path) address.options += ` -c search_path=${path.replace(/[\\\s]/g, "\\$&")}`;
  const unsupported = UNSUPPORTED_VARIABLES.find((name) => env[name]);
  const problem = unsupported
    ? `${unsupported} is not supported`
    : (problemOf(address) ?? tlsProblemOf(address));
  if (problem !== undefined) throw invalid(problem);
  for (const warning of warningsOf(parameters, address, env)) warn?.(warning);
  return address;
}

/** One address for each host, in the order in which to try them. */
export function hostsOf(address: DatabaseAddress): DatabaseAddress[] {
  const [ports, numeric] = [address.port.split(","), address.hostaddr.split(",")];
  return address.host.split(",").map((host, at) => ({
    ...address,
    host: host || "localhost",
    hostaddr: numeric[at] ?? "",
    port: ports[ports.length === 1 ? 0 : at] || "5432",
  }));
}

/** @returns the parameters that another driver's name stands for */
function translate([name, value]: Parameter): Parameter[] {
  if (name !== "unix_sock") return [[ALIASES.get(name) ?? name, value]];
  // pg8000 names the socket instead of its directory.
  const [, host = value, port = ""] = /^(.*)\/\.s\.PGSQL\.(\d+)$/.exec(value) ?? [];
  return Object.entries({ host, port });
}

/** @returns the last value of each of libpq's parameters, and the schema */
function nameParameters({ dialect, parameters }: ConnectionString): Map<string, string> {
  const given = new Map(parameters);
  const take = (name: string, ...choices: string[]) => {
    const value = given.get(name);
    given.delete(name);
    if (value === undefined || choices.length === 0 || choices.includes(value)) return value;
    throw invalid(`${name} must be one of ${choices.join(", ")}`);
  };
  take("targetServerType", "any", "primary", "master", "preferPrimary");
  // For JDBC, ssl=true includes the verification of the server. asyncpg has the mode in this parameter.
  const modes = CHOICES.sslmode ?? [];
  const ssl = take("ssl", "true", "false", "1", "0", ...modes);
  const isStrict = take("sslaccept", "strict", "accept_invalid_certs") === "strict";
  let mode = given.get("sslmode")?.replace("no-verify", "require");
  if (ssl === "true" || ssl === "1") {
    if (mode && OPTIONAL_TLS.includes(mode)) throw invalid(`ssl contradicts sslmode=${mode}`);
    mode ||= dialect === "jdbc" ? "verify-full" : "require";
  } else if (ssl !== undefined && modes.includes(ssl)) {
    if (mode && mode !== ssl) throw invalid("ssl contradicts sslmode");
    mode = ssl;
  }
  if (isStrict && mode === "disable") throw invalid("sslaccept contradicts sslmode=disable");
  given.set("sslmode", isStrict ? "verify-full" : (mode ?? ""));
  for (const name of given.keys()) {
    if (Object.hasOwn(VARIABLES, name) || IRRELEVANT.test(name)) continue;
    if (name === "schema" || name === "search_path") continue;
    throw invalid(`${describeParameter(name, parameters)} is not supported`);
  }
  return given;
}

function describeParameter(name: string, parameters: ConnectionString["parameters"]): string {
  const names = parameters.map(([one]) => one);
  const before = names[names.indexOf(name) - 1] ?? "";
  const isSafe = WELL_KNOWN.test(name) || !before.endsWith("password");
  if (isSafe && /^\w{1,40}$/.test(name)) return `the parameter ${name}`;
  return before.endsWith("password") ? "the parameter after the password" : "a parameter's name";
}

function problemOf(address: DatabaseAddress): string | undefined {
  // Errors quote these values. Npgsql also calls the password PWD and PSW.
  for (const [name, value] of Object.entries(address)) {
    if (name.endsWith("password") || !/(password|;\s*(pwd|psw))\s*=|\w\w:\/\//i.test(value))
      continue;
    return `${name} contains a password or a URL. In a URL, put ? before the first parameter, and & before the others`;
  }
  for (const [name, choices] of Object.entries(CHOICES)) {
    const value = address[name as keyof DatabaseAddress];
    if (value && !choices.includes(value)) return `${name} must be one of ${choices.join(", ")}`;
  }
  const hosts = hostsOf(address);
  const countOf = (list: string) => list.split(",").length;
  if (![1, hosts.length].includes(countOf(address.port))) return "specify one port for each host";
  if (address.hostaddr && countOf(address.hostaddr) !== hosts.length) {
    return "specify one hostaddr for each host";
  }
  for (const { host, hostaddr, port } of hosts) {
    if (/^[^/].*@/s.test(host)) return "the @ before the host must not be percent-encoded";
    if (/^[^/].*;.*=/s.test(host))
      return "host contains a semicolon. Separate keywords with spaces";
    if (hostaddr && !isIP(hostaddr)) return "hostaddr must be an IP address";
    if (!/^[1-9]\d*$/.test(port) || Number(port) > 65_535) return "the port is invalid";
  }
  if (!/^\d{0,6}$/.test(address.connect_timeout)) return "connect_timeout must be in seconds";
  return undefined;
}

function tlsProblemOf(address: DatabaseAddress): string | undefined {
  const { sslmode, sslrootcert, sslcert, sslkey } = address;
  if (sslmode === "verify-ca" && sslrootcert === "") return "sslmode=verify-ca needs sslrootcert";
  if (sslrootcert === "system" && sslmode !== "verify-full") {
    return "sslrootcert=system needs sslmode=verify-full";
  }
  if (address.sslnegotiation === "direct" && OPTIONAL_TLS.includes(sslmode)) {
    return "sslnegotiation=direct needs sslmode=require or stronger";
  }
  if (sslmode === "disable") {
    return address.channel_binding === "require" ? "channel_binding=require needs TLS" : undefined;
  }
  // Prisma has the certificate of the CA in sslcert.
  if (sslcert && !sslkey)
    return "sslcert needs sslkey. The certificate of a CA belongs in sslrootcert";
  return sslkey && !sslcert ? "sslkey needs sslcert" : undefined;
}

/**
 * Reads the files for one connection, so that a renewed certificate needs no restart.
 * @param address with one host
 * @throws {CommandError}
 */
export async function readTlsOptions(address: DatabaseAddress): Promise<ConnectionOptions | false> {
  const { host, hostaddr, sslmode, sslrootcert, sslcert, sslkey, sslpassword } = address;
  if (sslmode === "disable" || (hostaddr || host).startsWith("/")) return false;
  const read = (name: keyof DatabaseAddress) =>
    readFile(address[name], "utf8").catch((error: Error) => {
      throw new CommandError(`${name} cannot be read: ${error.message}`);
    });
  const maxVersion = address.ssl_max_protocol_version as SecureVersion | "";
  return {
    host,
    ...(!isIP(host) && { servername: host }),
    rejectUnauthorized: sslmode === "verify-full" || sslrootcert !== "",
    ...(sslmode !== "verify-full" && { checkServerIdentity: () => undefined }),
    ...(sslrootcert && sslrootcert !== "system" && { ca: await read("sslrootcert") }),
    ...(sslcert && { cert: await read("sslcert"), key: await read("sslkey") }),
    ...(sslkey && sslpassword && { passphrase: sslpassword }),
    // The runtimes never use a version before 1.2.
    ...(address.ssl_min_protocol_version === "TLSv1.3" && { minVersion: "TLSv1.3" }),
    ...(maxVersion && { maxVersion }),
  };
}
