/*
 * Looks for the credentials of a bucket, in the order of AWS's tools. The library's own chain reads its files only once, and
 * reports only the failure of its last provider.
 *
 * The library's messages are never repeated: they may contain a profile's command, its output, or a part of a response.
 */

import { join } from "node:path";
import type { S3Client } from "@aws-sdk/client-s3";
import { fromEnv } from "@aws-sdk/credential-provider-env";
import { fromHttp } from "@aws-sdk/credential-provider-http";
import { fromIni } from "@aws-sdk/credential-provider-ini";
import { fromProcess } from "@aws-sdk/credential-provider-process";
import { fromTokenFile } from "@aws-sdk/credential-provider-web-identity";
import { getHomeDir, loadSharedConfigFiles, parseKnownFiles } from "@smithy/core/config";
import {
  fromContainerMetadata,
  fromInstanceMetadataSource,
} from "@smithy/credential-provider-imds";
import { platformCode } from "../../base/errors.ts";
import { stateOf } from "../../platform/platform-errors.ts";
import { readSettingsFile, statSettingsFile } from "../../platform/settings-files.ts";
import { CERTIFICATE, CONNECTIONS, type ServiceError, shown, variable } from "./s3-client.ts";

export type ClientConfig = S3Client["config"];
export type Credentials = Awaited<ReturnType<ClientConfig["credentials"]>>;

type Profile = Readonly<Record<string, string | undefined>>;
type Profiles = Readonly<Record<string, Profile | undefined>>;

export interface Found {
  readonly credentials: Credentials;
  /** For people, such as `the profile "default"`. */
  readonly source: string;
}

interface Source {
  readonly name: string;
  load(): Promise<Credentials>;
}

export interface Search {
  readonly found?: Found;
  /** A sentence for each source that is configured and has failed. */
  readonly failures: readonly string[];
}

/** A failure whose message has no secret. */
export class SourceFailure extends Error {
  /** The library's flag for a failure after which the next source is tried. */
  readonly tryNextLink: boolean;

  constructor(message: string, tryNextLink: boolean) {
    super(message);
    this.tryNextLink = tryNextLink;
  }
}

export const ENVIRONMENT = "the environment";
const INSTANCE = "the EC2 instance metadata service";

const ADVICE =
  "Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or set AWS_PROFILE to a profile in ~/.aws/credentials";

/**
 * Tries each source as a new process would: nothing that an earlier search has read is used, unless it cannot be read again.
 * @param config gives requests to STS their region and CAs
 * @param bounded limits the time of a step
 */
export async function searchCredentials(
  config: ClientConfig,
  bounded: <T>(step: Promise<T>) => Promise<T>,
): Promise<Search> {
  const failures: string[] = [];
  const hasKeys = variable("AWS_ACCESS_KEY_ID") && variable("AWS_SECRET_ACCESS_KEY");
  if (hasKeys && variable("AWS_PROFILE") === undefined)
    return { found: { credentials: await fromEnv()(), source: ENVIRONMENT }, failures };
  failures.push(...incompleteVariables(), ...(await bounded(reloadFiles())));
  const profiles: Profiles = await bounded(parseKnownFiles({}));
  const sources = [...profileSources(profiles, config), ...otherSources(config)];
  const isConfigured = failures.length > 0 || sources.some(({ name }) => name !== INSTANCE);
  for (const { name, load } of sources) {
    try {
      return { found: { credentials: await bounded(load()), source: name }, failures };
    } catch (error) {
      failures.push(`Loading them from ${name} failed: ${causeOf(error, await secrets(profiles))}`);
      if ((error as Partial<SourceFailure>).tryNextLink !== true) break;
    }
  }
  return { failures: isConfigured ? failures : [ADVICE, ...failures] };
}

/** Variables that work only in pairs. */
const PAIRS = [
  ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
  ["AWS_SECRET_ACCESS_KEY", "AWS_ACCESS_KEY_ID"],
  ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
  ["AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE"],
] as const;

function incompleteVariables(): string[] {
  return PAIRS.filter(([one, other]) => variable(one) && !variable(other)).map(
    ([one, other]) => `${one} is set, but ${other} is not`,
  );
}

/**
 * Replaces the library's cached copies of the two files, which its providers read. The copy of a pipe or of a file that has been
 * removed stays, because both are ways to keep secrets off the disk.
 * @returns the failures, which the library would hide by treating the file as empty
 */
async function reloadFiles(): Promise<string[]> {
  const failures: string[] = [];
  for (const [name, file] of [
    ["AWS_SHARED_CREDENTIALS_FILE", "credentials"],
    ["AWS_CONFIG_FILE", "config"],
  ] as const) {
    const given = variable(name) ?? `~/.aws/${file}`;
    const path = given.startsWith("~/") ? join(getHomeDir(), given.slice(2)) : given;
    try {
      const stats = await statSettingsFile(path);
      if (stats.isFIFO() || stats.isSocket()) continue;
      await readSettingsFile(path);
      await loadSharedConfigFiles({ filepath: path, configFilepath: path, ignoreCache: true });
    } catch (error) {
      if (variable(name) !== undefined || platformCode(error) !== "ENOENT")
        failures.push(`Cannot read ${path}: ${stateOf(error)}`);
    }
  }
  return failures;
}

function profileSources(profiles: Profiles, config: ClientConfig): Source[] {
  const chosen = variable("AWS_PROFILE") ?? "default";
  const profile = profiles[chosen];
  // The default profile may have only other settings, such as the region.
  const isForCredentials = Object.keys(profile ?? {}).some((key) =>
    /^(aws_(access|secret)|role_arn|credential_|source_profile|web_identity|sso_|login_)/.test(key),
  );
  if (!isForCredentials && variable("AWS_PROFILE") === undefined) return [];
  const name = `the profile ${JSON.stringify(chosen)}`;
  const origin = originOf(profiles, chosen);
  const load = async () => {
    try {
      return await fromIni(optionsOf(config))({ callerClientConfig: config });
    } catch (error) {
      throw await profileFailure(error, origin, profiles[origin], config);
    }
  };
  const hasFallback = profile?.["role_arn"] && profile["credential_process"];
  const fallback = { name: `the credential_process of ${name}`, load: fromProcess() };
  return [
    { name: origin === chosen ? name : `${name} (through ${JSON.stringify(origin)})`, load },
    ...(hasFallback ? [fallback] : []),
  ];
}

/** The profile whose credentials are used to assume the first role of a chain. */
function originOf(profiles: Profiles, first: string): string {
  const seen = new Set<string>();
  let name = first;
  while (!seen.has(name)) {
    seen.add(name);
    name = profiles[name]?.["source_profile"] ?? name;
  }
  return name;
}

/** Replaces the errors of the library that hide their cause. */
async function profileFailure(
  error: unknown,
  name: string,
  profile: Profile | undefined,
  config: ClientConfig,
): Promise<unknown> {
  const { message, $metadata, tryNextLink = false } = error as ServiceError & SourceFailure;
  if (String(message).startsWith("Could not resolve credentials using profile")) {
    const state =
      profile === undefined
        ? "is in neither the credentials file nor the config file"
        : "has neither both keys nor another complete source of credentials";
    return new SourceFailure(`${JSON.stringify(name)} ${state}`, tryNextLink);
  }
  if (profile?.["credential_source"] !== "EcsContainer" || $metadata !== undefined) return error;
  try {
    await fromContainer(config);
    return error;
  } catch (cause) {
    return Object.assign(cause as Error, { tryNextLink });
  }
}

function otherSources(config: ClientConfig): Source[] {
  const sources: Source[] = [];
  if (variable("AWS_WEB_IDENTITY_TOKEN_FILE") && variable("AWS_ROLE_ARN")) {
    const load = () => fromTokenFile(optionsOf(config))({ callerClientConfig: config });
    sources.push({ name: "the web identity in AWS_WEB_IDENTITY_TOKEN_FILE", load });
  }
  if (
    variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") ||
    variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")
  ) {
    sources.push({ name: "the container's endpoint", load: () => fromContainer(config) });
  } else if ((variable("AWS_EC2_METADATA_DISABLED") ?? "false") === "false") {
    sources.push({ name: INSTANCE, load: fromInstanceMetadataSource(optionsOf(config)) });
  }
  return sources;
}

/** The library has an older provider for the same endpoint, which accepts other responses but fewer addresses. */
async function fromContainer(config: ClientConfig): Promise<Credentials> {
  try {
    return await fromHttp(optionsOf(config))();
  } catch (error) {
    if ((error as Partial<SourceFailure>).tryNextLink !== true) throw error;
    return await fromContainerMetadata(optionsOf(config))().catch(() => Promise.reject(error));
  }
}

/** A new object for each provider, because providers keep their clients in it. */
function optionsOf(config: ClientConfig) {
  return { logger: config.logger, parentClientConfig: { ...config } };
}

/** The beginnings or parts of the library's messages, and what they mean. */
const CAUSES: readonly (readonly [RegExp, string])[] = [
  [
    /^Command failed.*\n.*(sh: .*(not found|No such file)|is not recognized as)/s,
    "its credential_process was not found",
  ],
  [/^Command failed.*\n.*sh: .*Permission denied/s, "its credential_process is not executable"],
  [/^Command failed/, "its credential_process exited with an error. Run it to see its message"],
  [/credential_process returned invalid JSON/, "its credential_process did not print valid JSON"],
  [
    /credential_process did not return Version/,
    'its credential_process did not print "Version": 1',
  ],
  [/credential_process returned invalid/, "its credential_process did not print both keys"],
  [/credential_process returned expired/, "its credential_process printed expired credentials"],
  [/maxBuffer/, "its credential_process printed too much"],
  [/^Detected a cycle/, "its source_profile settings form a cycle"],
  [/requires multi-factor/, "it has mfa_serial, and proglog cannot ask for a code"],
  [
    /^Unsupported credential source/,
    "its credential_source is not Environment, EcsContainer or Ec2InstanceMetadata",
  ],
  [/^Unable to find environment/, "AWS_ACCESS_KEY_ID or AWS_SECRET_ACCESS_KEY is not set"],
  [/^No HTTP credential provider/, "no AWS_CONTAINER_CREDENTIALS variable has an address"],
  [/^URL not accepted/, "its URL must use HTTPS, or an address of loopback, ECS or EKS"],
  [/^Authorization token contains|in header content|invalid value/, "its token has a line break"],
  [/v1 fallback has been blocked/, "it issued no IMDSv2 token, and IMDSv1 is disabled"],
  [/^Invalid response|not of the required format/, "the response contains no credentials"],
  [/TimeoutError/, "the service does not respond"],
  [/Invalid SSO|invalid SSO|Conflicting SSO/, "its SSO settings are incomplete or contradictory"],
  [/^ForbiddenException/, "the SSO user has no access to the role"],
  [
    /aws sso login|SSO session|^UnauthorizedException/,
    "the SSO session is missing or has expired. Run aws sso login",
  ],
  [/aws login|[Ff]ailed to load token/, "the session is missing or has expired. Run aws login"],
];

/** Errors of STS whose messages are useful. Those about a signature repeat the signed request. */
const EXPLAINED = /^(AccessDenied|InvalidIdentityToken|ExpiredToken|IDP|RegionDisabled|Validation)/;

interface LibraryError extends ServiceError {
  readonly path?: unknown;
  readonly statusCode?: number;
}

function causeOf(error: unknown, hidden: readonly string[]): string {
  if (error instanceof SourceFailure) return error.message;
  const { name, message, path, statusCode, $metadata } = error as LibraryError;
  const text = String(message);
  const status = $metadata?.httpStatusCode;
  if (status !== undefined) {
    if (status < 300) return "the response of STS contains no credentials";
    const said = EXPLAINED.test(String(name)) ? ` (${shown(text, hidden)})` : "";
    return `STS returned HTTP ${status} ${shown(String(name), hidden)}${said}`;
  }
  const known = CAUSES.find(([pattern]) => pattern.test(text))?.[1];
  if (known !== undefined) return known;
  const refusal = statusCode ?? /^Server responded with status: (\d+)$/.exec(text)?.[1];
  if (refusal !== undefined) return `the service returned HTTP ${refusal}`;
  if (name === "SyntaxError") return "the response is not valid JSON";
  if (name === "TimeoutError" && platformCode(error) === undefined)
    return "the service does not respond";
  // Some providers keep only the text of a connection's error.
  const code = platformCode(error) ?? Object.keys(CONNECTIONS).find((one) => text.includes(one));
  if (code === "ERR_INVALID_URL") return "its URL is not valid";
  if (code !== undefined && code in CONNECTIONS)
    return `the service cannot be reached: ${CONNECTIONS[code]}`;
  if (CERTIFICATE.test(code ?? "") || /certificate/.test(text))
    return "the certificate of the service is not trusted";
  if (code === undefined) return `the library reports ${shown(String(name))}`;
  return `cannot read ${typeof path === "string" ? path : "its token"}: ${stateOf(error)}`;
}

/** What STS may have been sent, and so may repeat. */
async function secrets(profiles: Profiles): Promise<string[]> {
  const all = Object.values(profiles);
  const texts = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"].flatMap(
    (key) => [variable(key.toUpperCase()), ...all.map((profile) => profile?.[key])],
  );
  const key = "web_identity_token_file";
  for (const path of [variable("AWS_WEB_IDENTITY_TOKEN_FILE"), ...all.map((one) => one?.[key])])
    if (path) texts.push(String(await readSettingsFile(path).catch(() => "")).trim());
  return texts.filter((text): text is string => Boolean(text));
}
