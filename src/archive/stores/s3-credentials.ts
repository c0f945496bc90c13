import { homedir } from "node:os";
import type { S3Client } from "@aws-sdk/client-s3";
import { defaultProvider } from "@aws-sdk/credential-provider-node";
import type { Clock } from "../../base/environment.ts";
import { platformCode } from "../../base/errors.ts";
import { waitFor } from "../../base/wait.ts";
import { statSettingsFile } from "../../platform/settings-files.ts";
import { shown, variable } from "./s3-client.ts";

type ClientConfig = S3Client["config"];
export type Credentials = Awaited<ReturnType<ClientConfig["credentials"]>>;

/** Credentials are replaced in the last quarter of their lifetime, but no earlier than this before its end. */
const EARLY_MS_MAX = 15 * 60_000;

/** The time between two attempts to replace credentials, each of which may run a program or call a service. */
export const RENEWAL_PAUSE_MS = 10_000;

/** A source that hangs must not block its replacement. A `credential_process` may wait for a person to log in. */
export const SOURCE_MS_MAX = 5 * 60_000;

/**
 * The credentials of one store. They are replaced before they expire, and when the service refuses them. If no new ones
 * are found, the old ones are kept: only the service knows whether they still work.
 */
export class BucketCredentials {
  readonly #clock: Clock;
  #current: Credentials | undefined;
  /** Why the last search has failed, if it has. */
  #failure: string | undefined;
  #searching: Promise<void> | undefined;
  /** By the wall clock. */
  #dueMs = Number.POSITIVE_INFINITY;
  /** By the monotonic clock. */
  #pausedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** What the last {@link get} has returned, or a replacement. */
  get current(): Credentials | undefined {
    return this.#current;
  }

  /** @returns undefined if there are none: {@link describe} says why */
  async get(config: ClientConfig): Promise<Credentials | undefined> {
    const nowMs = this.#clock.wallUs() / 1_000;
    const current = this.#current;
    if (current === undefined || nowMs >= expiryOf(current)) await this.#search(config);
    else if (nowMs >= this.#dueMs) void this.#search(config, sourceOf(current));
    return this.current;
  }

  /** Looks for a replacement of credentials that the service has refused. @returns whether there is one */
  async replace(refused: Credentials, config: ClientConfig): Promise<boolean> {
    const isReplaced = () => `${secretsOf(this.current)}` !== `${secretsOf(refused)}`;
    if (!isReplaced()) await this.#search(config);
    return isReplaced();
  }

  /** Says why the last search has failed. Empty if it has not. */
  describe(): string {
    if (this.#failure === undefined) return "";
    const profile = variable("AWS_PROFILE");
    const where = profile === undefined ? "" : ` in the profile ${JSON.stringify(profile)}`;
    const state =
      this.#current === undefined
        ? "no valid credentials were found"
        : "No new credentials were found";
    return (
      `${state}${where} (${this.#failure}). Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or set AWS_PROFILE to a profile ` +
      "in ~/.aws/credentials. To see why a source fails, run aws configure list with the same user and variables"
    );
  }

  /**
   * Concurrent callers share one search. It never fails.
   * @param source the only one to accept. When a source fails, the SDK goes on to the next, which is another identity.
   */
  async #search(config: ClientConfig, source?: string): Promise<void> {
    if (this.#clock.monotonicMs() < this.#pausedUntilMs) return;
    this.#searching ??= this.#searchNow(config, source).finally(() => {
      this.#searching = undefined;
    });
    await this.#searching;
  }

  async #searchNow(config: ClientConfig, source: string | undefined): Promise<void> {
    const isRenewal = this.#current !== undefined;
    try {
      const found = await waitFor(this.#clock, SOURCE_MS_MAX, findCredentials(config));
      if (found === undefined) this.#failure = `no result after ${SOURCE_MS_MAX / 60_000} minutes`;
      else if (source === undefined || source === sourceOf(found)) this.#keep(found);
      else this.#failure = "their source has failed or changed";
    } catch (error) {
      // The message may contain a profile's command, its output, or a part of a response.
      this.#failure = shown(platformCode(error) ?? String((error as Error).name));
    }
    if (isRenewal) this.#pausedUntilMs = this.#clock.monotonicMs() + RENEWAL_PAUSE_MS;
  }

  #keep(found: Credentials): void {
    this.#current = found;
    this.#failure = undefined;
    const leftMs = expiryOf(found) - this.#clock.wallUs() / 1_000;
    this.#dueMs = expiryOf(found) - Math.min(leftMs / 4, EARLY_MS_MAX);
  }
}

type ProviderOptions = NonNullable<Parameters<typeof defaultProvider>[0]>;

/**
 * Refuses a role that needs a code for multi-factor authentication, before STS is called. Without `mfaCodeProvider`, the
 * SDK refuses it too, but abandons the role's source, whose failure then ends the process as an unhandled rejection.
 */
const REFUSING_MFA: ProviderOptions = {
  mfaCodeProvider: async () => "",
  clientPlugins: [
    {
      applyToStack: (stack) =>
        stack.add((next) => async (call) => {
          if (!("SerialNumber" in call.input)) return await next(call);
          throw Object.assign(new Error("The role needs a code"), { name: "MfaNotSupported" });
        }),
    },
  ],
};

/** Uses a new provider each time, because a provider keeps refused keys. @param config gives requests to STS their region and CAs */
async function findCredentials(config: ClientConfig): Promise<Credentials> {
  const ignoreCache = !(await readsPipe());
  const options = { ignoreCache, logger: config.logger, parentClientConfig: { ...config } };
  return await defaultProvider({ ...options, ...REFUSING_MFA })({ callerClientConfig: config });
}

/** A pipe keeps secrets off the disk, but can be read only once. */
async function readsPipe(): Promise<boolean> {
  for (const path of [
    variable("AWS_SHARED_CREDENTIALS_FILE") ?? "~/.aws/credentials",
    variable("AWS_CONFIG_FILE") ?? "~/.aws/config",
  ]) {
    const stats = await statSettingsFile(path.replace(/^~(?=\/)/, homedir)).catch(() => undefined);
    if (stats?.isFIFO() || stats?.isSocket()) return true;
  }
  return false;
}

function expiryOf({ expiration }: Credentials): number {
  return expiration?.getTime() ?? Number.POSITIVE_INFINITY;
}

/** The SDK marks credentials with the kinds of providers that they have passed through. */
function sourceOf(credentials: Credentials): string {
  return Object.keys((credentials as { readonly $source?: object }).$source ?? {}).join();
}

/** The texts that no message may contain. */
export function secretsOf(credentials: Credentials | undefined): string[] {
  const { accessKeyId, secretAccessKey, sessionToken } = credentials ?? {};
  return [accessKeyId, secretAccessKey, sessionToken].filter((text): text is string => !!text);
}
