import { isIP } from "node:net";
import { parse as parseToml, TomlError } from "smol-toml";
import { platformCode } from "../base/errors.ts";
import type { SettingType } from "../base/setting-types.ts";
import {
  decodeTextFile,
  didYouMean,
  invisibleHint,
  isWildcard,
  printHostPort,
} from "../base/text.ts";
import { printSize } from "../base/units.ts";
import { COMMENT, checkPath, stateOf } from "../platform/platform-errors.ts";
import { DEFAULT_SETTINGS_FILE, readSettingsFile } from "../platform/settings-files.ts";
import { memoryBytesMin } from "./memory-budgets.ts";
import {
  envNameOf,
  SETTING_NAMES,
  type SettingName,
  type Settings,
  settingOf,
} from "./settings.ts";

/** Environment variables that are no settings of the server but known all the same. */
const OTHER_ENV_NAMES = [
  "PROGLOG_CONFIG",
  "PROGLOG_SERVER",
  "PROGLOG_TLS_CA",
  "PROGLOG_CLIENT_CERT",
  "PROGLOG_CLIENT_KEY",
  "PROGLOG_TOKEN",
  "PROGLOG_TOKEN_FILE",
  "PROGLOG_RELAY_PROBE_LISTEN",
];

/** Kubernetes sets these in every pod beside a service named `proglog`. */
const KUBERNETES_ENV =
  /^PROGLOG(_.*)?_(SERVICE_HOST|SERVICE_PORT(_.*)?|PORT(_\d+_.*)?)$|^PROGLOG_PORT$/;

type Origin = "flag" | "environment" | "file" | "default";

/** Where settings may come from. Every value is text until its one parser has seen it. */
interface SettingSources {
  readonly flags: Readonly<Record<string, string>>;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly file?: SettingsFile | undefined;
}

interface SettingsFile {
  readonly path: string;
  readonly values: Readonly<Record<string, string>>;
}

export interface LoadedSettings {
  readonly settings: Settings;
  readonly origins: Readonly<Record<SettingName, Origin>>;
  readonly file: string | undefined;
  /** What the operator should know, such as a misspelt environment variable. */
  readonly warnings: readonly string[];
}

/** A setting that cannot be used. The message says which, from where, and what to write. */
export class SettingError extends Error {
  override readonly name = "SettingError";
}

/**
 * Reads the file and resolves every setting.
 *
 * @throws {SettingError} for the first value that does not fit.
 */
export async function loadSettings(
  flags: Readonly<Record<string, string>>,
  env: Readonly<Record<string, string | undefined>>,
): Promise<LoadedSettings> {
  const flag = flags["config"];
  const variable = env["PROGLOG_CONFIG"]?.trim() === "" ? undefined : env["PROGLOG_CONFIG"];
  const named = flag ?? variable;
  const place = flag === undefined ? "PROGLOG_CONFIG" : "--config";
  const warning = named === undefined ? undefined : usablePath(named, place);
  const loaded = resolveSettings({ flags, env, file: await readConfigFile(named) });
  return warning === undefined ? loaded : { ...loaded, warnings: [warning, ...loaded.warnings] };
}

/** In order of precedence: flag, environment, file, default. A blank variable counts as not set. */
export function resolveSettings(sources: SettingSources): LoadedSettings {
  const values: Record<string, unknown> = {};
  const origins: Record<string, Origin> = {};
  const warnings = warningsAbout(sources.env);
  const { file } = sources;
  if (file !== undefined) checkFileKeys(file);
  // As a disk that was full leaves it: the server would begin an empty log elsewhere.
  if (file !== undefined && Object.keys(file.values).length === 0) {
    warnings.push(`${file.path} contains no settings`);
  }
  for (const name of SETTING_NAMES) {
    const envText = sources.env[envNameOf(name)];
    const candidates = [
      ["flag", sources.flags[name], `--${name}`],
      ["environment", envText?.trim() === "" ? undefined : envText, envNameOf(name)],
      ["file", file?.values[name], `"${name}" in ${file?.path}`],
    ] as const;
    const found = candidates.find(([, raw]) => raw !== undefined);
    values[name] = settingOf(name).fallback;
    origins[name] = found?.[0] ?? "default";
    if (found?.[1] === undefined) continue;
    const [, raw, place] = found;
    values[name] = parseSetting(name, raw, place);
    const warning = settingOf(name).type.holds === "path" ? usablePath(raw, place) : undefined;
    if (warning !== undefined) warnings.push(warning);
  }
  const settings = values as Settings;
  const fault = faultTogether(settings);
  if (fault !== undefined) throw new SettingError(fault);
  warnings.push(...clusterWarnings(settings), ...plainTextWarnings(settings));
  return {
    settings,
    origins: origins as Record<SettingName, Origin>,
    file: file?.path,
    warnings,
  };
}

/** True when only this machine can reach `host`. Names other than `localhost` count as reachable. */
export function isLoopback(host: string): boolean {
  if (/^localhost\.?$/i.test(host)) return true;
  const version = isIP(host);
  if (version === 4) return host.startsWith("127.");
  return version === 6 && /^(?:(?:0{0,4}:){2,7}0{0,3}1|::ffff:127\.[\d.]+)$/i.test(host);
}

function parseSetting(name: SettingName, raw: string, place: string): unknown {
  try {
    return settingOf(name).type.parse(raw);
  } catch (cause) {
    if (!(cause instanceof RangeError)) throw cause;
    throw new SettingError(`Cannot read ${place}: ${cause.message}${hintAbout(raw)}`, { cause });
  }
}

function hintAbout(raw: string): string {
  if (COMMENT.test(raw)) return "; remove the comment";
  return /^\s*["'].*["']\s*$/.test(raw) ? "; remove the quotes" : (invisibleHint(raw) ?? "");
}

/** @returns a warning for a suspicious path that exists. @throws {SettingError} when it does not exist */
function usablePath(path: string, place: string): string | undefined {
  try {
    const warning = checkPath(path);
    return warning === undefined ? undefined : `${place}: ${warning}`;
  } catch (cause) {
    if (!(cause instanceof RangeError)) throw cause;
    throw new SettingError(`Cannot use ${place}: ${cause.message}`, { cause });
  }
}

/** Why valid settings cannot be combined; undefined when they can. */
function faultTogether(settings: Settings): string | undefined {
  const { join, listen, advertise, "bootstrap-expect": expected } = settings;
  const { "tls-cert": cert, "tls-key": key, "tls-client-ca": clientCa } = settings;
  if (cert !== "" && key === "") return "Cannot use --tls-cert alone: set --tls-key too";
  if (cert === "" && key !== "") return "Cannot use --tls-key alone: set --tls-cert too";
  if (clientCa !== "" && cert === "") {
    return "Cannot use --tls-client-ca alone: set --tls-cert and --tls-key too";
  }
  if (settings["schema-registry-auth-file"] !== "" && settings["schema-registry"] === "") {
    return "Cannot use --schema-registry-auth-file alone: set --schema-registry too";
  }
  const { "acl-model": model, "acl-policy": policy } = settings;
  if (model !== "" && policy === "") return "Cannot use --acl-model alone: set --acl-policy too";
  if (model === "" && policy !== "") return "Cannot use --acl-policy alone: set --acl-model too";
  if (join.length > 0 && settings["cluster-secret-file"] + settings["cluster-ca"] === "") {
    const guard = guardOf(settings);
    // Without that, any client could pose as a server, and bypass access control.
    if (guard !== undefined) {
      return `Cannot use ${guard} in a cluster without --cluster-secret-file or --cluster-ca: the servers need one of them to authenticate each other`;
    }
  }
  const [exposed] = publicAddresses(settings);
  if (!settings["allow-insecure-public"] && exposed !== undefined) {
    const open = openness(settings);
    if (open !== undefined) {
      return (
        `Cannot listen on ${exposed}: other machines can reach this address, and ${open}. ` +
        "To accept the risk instead, add --allow-insecure-public"
      );
    }
  }
  const { "memory-limit": memoryBytes, "request-bytes-max": requestBytes } = settings;
  const neededBytes = memoryBytesMin(settings);
  if (memoryBytes > 0 && memoryBytes < neededBytes) {
    return `Cannot use --memory-limit ${printSize(memoryBytes)}: with --request-bytes-max ${printSize(requestBytes)}${settings.archive === "" ? "" : " and --archive"} a server needs at least ${printSize(neededBytes)}`;
  }
  if (expected > 0 && join.some(({ kind }) => kind === "srv")) {
    return `Cannot use --bootstrap-expect ${expected} with SRV records: list every server in --join`;
  }
  if (expected > 0 && join.length !== expected) {
    return (
      `Cannot use --bootstrap-expect ${expected} with ${join.length} ${join.length === 1 ? "server" : "servers"} in --join: ` +
      `list all ${expected} servers, including this one`
    );
  }
  if (join.length > 0 && advertise === undefined && isWildcard(listen.host)) {
    return (
      `Cannot use --join while listening on ${printHostPort(listen)}: other servers cannot connect to a wildcard address; ` +
      "set --advertise HOST:PORT"
    );
  }
  return externalFault(settings);
}

/** Cluster settings that are accepted, but are usually a mistake. */
function clusterWarnings({ join, listen }: Settings): string[] {
  const isRemote = join.some((seed) => seed.kind === "srv" || !isLoopback(seed.host));
  if (!isRemote || !isLoopback(listen.host)) return [];
  return [
    `--join names other machines, but they cannot connect to ${printHostPort(listen)}: set --listen 0.0.0.0:${listen.port}`,
  ];
}

/** `--allow-insecure-public` may come from a template, such as a Compose file, whose user has never seen it. */
function plainTextWarnings(settings: Settings): string[] {
  const [exposed] = publicAddresses(settings);
  if (exposed === undefined || settings["tls-cert"] !== "") return [];
  return [
    `Other machines can reach ${exposed}, and its records and tokens are not encrypted: set --tls-cert and --tls-key`,
  ];
}

function externalFault(settings: Settings): string | undefined {
  const { "external-listen": listen, "external-advertise": advertise } = settings;
  if (listen === undefined)
    return advertise && "Cannot use --external-advertise alone: set --external-listen too";
  const address = printHostPort(listen);
  if (listen.port !== 0 && address === printHostPort(settings.listen))
    return `Cannot use ${address} for both --listen and --external-listen: choose another port`;
  if (advertise === undefined && isWildcard(listen.host))
    return `Cannot use --external-listen ${address} alone: clients cannot connect to a wildcard address; set --external-advertise HOST:PORT`;
  return undefined;
}

/** The addresses of the listeners that other machines can reach. */
export function publicAddresses(settings: Settings): string[] {
  return [settings.listen, settings["external-listen"]].flatMap((address) =>
    address === undefined || isLoopback(address.host) ? [] : printHostPort(address),
  );
}

/** True when callers need credentials from the start. */
export function isGuarded(settings: Settings): boolean {
  return settings["tls-client-ca"] !== "" || guardOf(settings) !== undefined;
}

/** The setting that enforces grants from the start, if there is one. */
export function guardOf(settings: Settings): string | undefined {
  if (settings.access === "closed") return "--access closed";
  // The handshake admits clients without a certificate, so only grants keep them out.
  if (settings["tls-client-ca"] !== "" && settings["tls-client-auth"] === "request") {
    return "--tls-client-auth request";
  }
  if (settings["jwt-keys"] !== "") return "--jwt-keys";
  if (settings["jwt-issuers"] !== "") return "--jwt-issuers";
  return settings["acl-policy"] === "" ? undefined : "--acl-policy";
}

/** Why a public address would not be safe, and what to set; undefined when it is. */
function openness(settings: Settings): string | undefined {
  if (!isGuarded(settings)) {
    return "any client could read and write every topic. Enable TLS (--tls-cert and --tls-key) and authentication (--tls-client-ca or --access closed)";
  }
  if (settings["tls-cert"] !== "") return undefined;
  return "traffic would not be encrypted. Enable TLS (--tls-cert and --tls-key)";
}

function checkFileKeys({ path, values }: SettingsFile): void {
  const names: readonly string[] = SETTING_NAMES;
  const unknown = Object.keys(values).find((key) => !names.includes(key));
  if (unknown === undefined) return;
  throw new SettingError(
    `Cannot read ${path}: "${unknown}" is not a setting${didYouMean(unknown, names)}`,
  );
}

/** Warns of misspelled variables. They are no errors, since other programs may use the same prefix. */
function warningsAbout(env: Readonly<Record<string, string | undefined>>): string[] {
  const known = [...SETTING_NAMES.map(envNameOf), ...OTHER_ENV_NAMES];
  return Object.keys(env)
    .filter((name) => name.startsWith("PROGLOG_") && !known.includes(name))
    .filter((name) => !KUBERNETES_ENV.test(name))
    .map((name) => `${name} is not a setting and is ignored${didYouMean(name, known)}`);
}

/** @param named undefined: the usual file, if there is one */
async function readConfigFile(named: string | undefined): Promise<SettingsFile | undefined> {
  const path = named ?? DEFAULT_SETTINGS_FILE;
  if (path === undefined) return undefined;
  let bytes: Uint8Array;
  try {
    bytes = await readSettingsFile(path);
  } catch (cause) {
    if (named === undefined && platformCode(cause) === "ENOENT") return undefined;
    throw new SettingError(`Cannot read ${path}: ${stateOf(cause)}`, { cause });
  }
  let content: string;
  try {
    content = decodeTextFile(bytes);
  } catch (cause) {
    if (!(cause instanceof RangeError)) throw cause;
    throw new SettingError(`Cannot read ${path}: ${cause.message}`, { cause });
  }
  return { path, values: parseConfig(path, content) };
}

const STRING_OR_COMMENT = /"(?:[^"\\]|\\.)*"|'[^']*'|#.*/g;

/** Keys and values of a settings file, the values as text. */
export function parseConfig(path: string, content: string): Record<string, string> {
  let table: Record<string, unknown>;
  try {
    table = parseToml(content, { integersAsBigInt: true });
  } catch (cause) {
    if (!(cause instanceof TomlError)) throw cause;
    const [what = ""] = cause.message.split("\n");
    const line = content.split("\n")[cause.line - 1] ?? "";
    const isUnquoted = what.endsWith("invalid value") || /^[^=#]*=\s*[^\s"'[{=]/.test(line);
    const hint =
      invisibleHint(line.replaceAll(STRING_OR_COMMENT, "")) ??
      (isUnquoted ? '; put strings in straight quotes, "like this"' : "");
    throw new SettingError(`Cannot read ${path}: ${what} at ${cause.line}:${cause.column}${hint}`, {
      cause,
    });
  }
  const values: Record<string, string> = {};
  for (const [key, value] of Object.entries(table)) {
    values[key] = toText(path, key, value, sourceOf(key, content));
  }
  return values;
}

/** The one word after `key =`, as it is written; undefined when it is not found so. */
function sourceOf(key: string, content: string): string | undefined {
  const lines = content.matchAll(/^\s*["']?([\w-]+)["']?\s*=\s*([^\s#]+)/gm);
  return Array.from(lines).find(([, name]) => name === key)?.[2];
}

/** @param source the value as it is written, if it was found */
function toText(path: string, key: string, value: unknown, source: string | undefined): string {
  const name = SETTING_NAMES.find((known) => known === key);
  const type = name === undefined ? undefined : settingOf(name).type;
  const isSwitch = type?.choices?.includes("on") === true;
  const isList = type?.holds === "list";
  if (typeof value === "string") return value;
  if (typeof value === "bigint" || typeof value === "number" || value instanceof Date) {
    const fault =
      type === undefined ? undefined : literalFault(value, source ?? String(value), type);
    if (fault === undefined) return String(value);
    throw new SettingError(`Cannot read "${key}" in ${path}: ${fault}`);
  }
  if (typeof value === "boolean" && isSwitch) return String(value);
  if (isList && Array.isArray(value) && value.every((item) => typeof item === "string")) {
    return value.join(",");
  }
  if (typeof value === "object" && !Array.isArray(value)) {
    throw new SettingError(
      `Cannot read "${key}" in ${path}: it is a TOML table, but settings must be top-level keys`,
    );
  }
  const wanted = isSwitch ? "true or false" : isList ? "a list of strings" : "a string or a number";
  throw new SettingError(`Cannot read "${key}" in ${path}: expected ${wanted}`);
}

/** Why a number or date without quotes cannot be used: TOML would change it, such as `1.10` to 1.1. */
function literalFault(
  value: unknown,
  source: string,
  { range }: SettingType<unknown>,
): string | undefined {
  if (range === undefined || value instanceof Date) {
    return source === String(value)
      ? undefined
      : `${source} is not a string; put it in quotes: "${source}"`;
  }
  const isThousands = /^\d{1,3}(?:\.\d{3})+$/.test(source);
  // Programs that write such files may write `50.0` and `1e+06` for whole numbers.
  if (typeof value === "bigint" || (Number.isSafeInteger(value) && !isThousands)) return undefined;
  return `${source} is not a whole number${isThousands ? `; use ${source.replaceAll(".", "")}` : ""}`;
}
