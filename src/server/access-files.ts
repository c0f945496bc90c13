import { readFile } from "node:fs/promises";
import { join } from "node:path";
import type { AccessRules } from "../access/access-control.ts";
import { newSecret, readSecret } from "../access/access-state.ts";
import type { ClusterProofs } from "../access/cluster-proofs.ts";
import type { JwtKeys } from "../access/jwt.ts";
import type { Clock, Logger, Random } from "../base/environment.ts";
import { platformCode } from "../base/errors.ts";
import { decodeTextFile } from "../base/text.ts";
import { diskFileSystem } from "../platform/disk-file-system.ts";
import { describeUnreadable } from "../platform/platform-errors.ts";
import { readSettingsFile, statSettingsFile } from "../platform/settings-files.ts";
import { writeAtomically } from "../storage/atomic-file.ts";
import { type IssuerSettings, parseIssuers } from "./jwt-issuers.ts";
import { READ_ONCE, type ReadSetting } from "./last-usable.ts";
import { SettingError } from "./load-settings.ts";
import type { SettingName, Settings } from "./settings.ts";
import { readAuthorities } from "./tls-files.ts";

const FILE_NAME = "admin-token";
const FOR = "# For the server at ";
/** A line for the server itself: see {@link Administrator.isGuarded}. */
const GUARDED = "# Access is by grants.";

/** The administrator's token, for everybody who may read the server's data directory. It allows everything. */
export interface Administrator {
  readonly secret: string;
  readonly hash: Uint8Array;
  /**
   * Whether access control was enforced before the last start. Then it is enforced again at once, before this server
   * has the state of the cluster.
   */
  readonly isGuarded: boolean;
}

/**
 * Reads the administrator's token in a data directory, or makes one.
 * @param address where the server listens; the file says it, so that readers know for which server the token is
 * @returns also whether it has to be stored
 */
export async function openAdministrator(
  dataDir: string,
  address: string,
  random: Random,
): Promise<readonly [Administrator, mustBeStored: boolean]> {
  const known = await readAdministratorFile(dataDir);
  const { isGuarded = false, secret = "" } = known ?? {};
  const hash = readSecret(secret);
  if (hash === undefined) return [{ ...newSecret(random), isGuarded }, true];
  return [{ secret, hash, isGuarded }, known?.address !== address];
}

export async function storeAdministrator(
  dataDir: string,
  address: string,
  { secret, isGuarded }: Administrator,
): Promise<void> {
  const head = `${FOR}${address}. Keep this token secret: it grants full access.`;
  const lines = [head, secret, ...(isGuarded ? [GUARDED] : []), ""];
  const fs = diskFileSystem(dataDir);
  await writeAtomically(fs, { dir: "", name: FILE_NAME }, Buffer.from(lines.join("\n")));
}

/**
 * The token in a data directory; undefined when there is none, or it may not be read.
 * @param isFor whether the server to call may be the one at this address: no other one may get the token
 */
export async function findAdministratorToken(
  dataDir: string,
  isFor: (address: string) => boolean,
): Promise<string | undefined> {
  const found = await readAdministratorFile(dataDir);
  return found !== undefined && isFor(found.address) ? found.secret : undefined;
}

async function readAdministratorFile(dataDir: string) {
  let text: string;
  try {
    text = await readFile(join(dataDir, FILE_NAME), "utf8");
  } catch (error) {
    if (["ENOENT", "EACCES", "ENOTDIR"].includes(platformCode(error) ?? "")) return undefined;
    throw error;
  }
  const [first = "", secret = "", ...rest] = text.split("\n");
  const address = first.slice(FOR.length).split(". ", 1)[0] ?? "";
  return { address, secret, isGuarded: rest.includes(GUARDED) };
}

/** Shorter secrets could be guessed from a recorded handshake. */
const SECRET_LENGTH_MIN = 24;

/** Settings with files for authentication and authorization, which are read again when they change. */
const FILE_SETTINGS = [
  ...["tls-cert", "tls-key", "tls-client-ca"],
  ...["jwt-keys", "jwt-issuers", "acl-model", "acl-policy"],
  ...["cluster-secret-file", "cluster-ca"],
] as const satisfies readonly SettingName[];

/** Reads the rules for JWTs and policies. @throws {SettingError} when a file cannot be used */
export async function readAccessRules(
  settings: Settings,
  clock: Clock,
  logger: Logger,
  read: ReadSetting = READ_ONCE,
): Promise<AccessRules> {
  const { "jwt-keys": keys, "jwt-issuers": issuers, "acl-policy": policy } = settings;
  return {
    jwt: keys + issuers === "" ? undefined : await readJwtRules(settings, clock, logger, read),
    policy: policy === "" ? undefined : await read("acl-policy", () => readPolicy(settings)),
  };
}

// The libraries for these are loaded on first use: otherwise each command would start later.

async function readJwtRules(
  settings: Settings,
  clock: Clock,
  logger: Logger,
  read: ReadSetting,
): Promise<AccessRules["jwt"]> {
  const { jwtIssuers, localKeys, remoteKeys } = await import("../access/jwt.ts");
  const keysOf = ({ name, "jwt-keys": source }: IssuerSettings) =>
    read<JwtKeys>(`jwt-keys ${name ?? ""} ${source}`, async (last) => {
      if (!isUrl(source)) {
        const flag = name === undefined ? "--jwt-keys" : `[${name}] of --jwt-issuers`;
        const text = await readText(source, flag);
        return await using(`${source} for ${flag}`, async () => localKeys(text));
      }
      // Fetched keys survive a reload, because their issuer may be unreachable now.
      return last ?? remoteKeys(new URL(source), clock, logger);
    });
  const named = await read("jwt-issuers", async () => {
    const found = await readIssuers(settings);
    // If the keys of a new issuer cannot be used, the last list stays in force, and its keys are still reloaded.
    for (const issuer of found) await keysOf(issuer);
    return found;
  });
  const all: readonly IssuerSettings[] = settings["jwt-keys"] === "" ? named : [settings, ...named];
  const issuers = all.map(async (one) => ({
    name: one.name,
    keys: await keysOf(one),
    issuer: one["jwt-issuer"] === "" ? undefined : one["jwt-issuer"],
    audience: one["jwt-audience"],
    skewMs: one["jwt-clock-skew"],
    lifetimeMsMax: one["jwt-lifetime-max"],
    groupsClaim: one["jwt-groups-claim"],
    grantsClaim: one["jwt-grants-claim"] || undefined,
    endUsers: { callers: one["jwt-end-users"], streamsMax: one["jwt-streams-max"] },
  }));
  return jwtIssuers(await Promise.all(issuers), clock);
}

/** @throws {SettingError} */
async function readIssuers(settings: Settings): Promise<readonly IssuerSettings[]> {
  const path = settings["jwt-issuers"];
  if (path === "") return [];
  const text = await readText(path, "--jwt-issuers");
  return await using(`${path} for --jwt-issuers`, async () => parseIssuers(text, settings));
}

async function readPolicy(settings: Settings): Promise<AccessRules["policy"]> {
  const { readCasbinPolicy } = await import("../access/casbin-policy.ts");
  const [modelFile, policyFile] = [settings["acl-model"], settings["acl-policy"]];
  const model = await readText(modelFile, "--acl-model");
  const policy = await readText(policyFile, "--acl-policy");
  return await using(`${modelFile} and ${policyFile}`, () => readCasbinPolicy(model, policy));
}

/**
 * How this server and others of its cluster authenticate each other.
 * @throws {SettingError} when a file cannot be used
 */
export async function readClusterProofs(
  settings: Settings,
  read: ReadSetting = READ_ONCE,
): Promise<ClusterProofs> {
  const path = settings["cluster-secret-file"];
  return {
    secrets: path === "" ? [] : await read("cluster-secret-file", () => readSecrets(path)),
    authorities: await readAuthorities(settings, "cluster-ca", read),
    isOptional: settings["cluster-auth"] === "optional",
  };
}

async function readSecrets(path: string): Promise<readonly string[]> {
  const secrets = await readSecretLines(path, "--cluster-secret-file");
  const problem =
    secrets.length === 0
      ? "it contains no secret"
      : secrets.some(({ length }) => length < SECRET_LENGTH_MIN)
        ? `a secret in it has fewer than ${SECRET_LENGTH_MIN} characters`
        : undefined;
  if (problem === undefined) return secrets;
  throw new SettingError(
    `Cannot use ${path} for --cluster-secret-file: ${problem}; generate one with proglog cluster secret`,
  );
}

/** The lines of a file, without comments and empty ones. @throws {SettingError} */
export async function readSecretLines(path: string, flag: string): Promise<readonly string[]> {
  return secretLinesOf(await readText(path, flag));
}

export function secretLinesOf(text: string): readonly string[] {
  const lines = text.split(/[\r\n]+/).map((line) => line.trim());
  return lines.filter((line) => line !== "" && !line.startsWith("#"));
}

async function using<T>(what: string, read: () => Promise<T>): Promise<T> {
  try {
    return await read();
  } catch (cause) {
    if (!(cause instanceof RangeError)) throw cause;
    throw new SettingError(`Cannot use ${what}: ${cause.message}`, { cause });
  }
}

async function readText(path: string, flag: string): Promise<string> {
  try {
    return decodeTextFile(await readSettingsFile(path));
  } catch (cause) {
    const why = cause instanceof RangeError ? cause.message : describeUnreadable(path, cause);
    throw new SettingError(`Cannot read ${path} for ${flag}: ${why}`, { cause });
  }
}

export function isUrl(source: string): boolean {
  return source.includes("://");
}

/**
 * A text that changes with the files, by their times and sizes. File system events are not reliable, and there are none
 * for a directory that is mounted over another. The time of the last status change reveals corrected permissions.
 */
export async function markOfFiles(settings: Settings): Promise<string> {
  const issuers = await readIssuers(settings).catch(() => []);
  const paths = [
    ...FILE_SETTINGS.map((name) => settings[name]),
    ...issuers.map((issuer) => issuer["jwt-keys"]),
  ];
  const marks = paths.map(async (path) => {
    if (path === "" || isUrl(path)) return "";
    const found = await statSettingsFile(path).catch(() => undefined);
    return `${found?.ino} ${found?.mtimeMs} ${found?.ctimeMs} ${found?.size}`;
  });
  return (await Promise.all(marks)).join("\n");
}
