import type { Clock } from "../../base/environment.ts";
import { waitFor } from "../../base/wait.ts";
import { variable } from "./s3-client.ts";
import {
  type ClientConfig,
  type Credentials,
  ENVIRONMENT,
  type Found,
  SourceFailure,
  searchCredentials,
} from "./s3-credential-sources.ts";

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
  #found: Found | undefined;
  #failures: readonly string[] = [];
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
    return this.#found?.credentials;
  }

  /** @returns undefined if there are none: {@link describe} says why */
  async get(config: ClientConfig): Promise<Credentials | undefined> {
    const nowMs = this.#clock.wallUs() / 1_000;
    const expiresMs = this.current?.expiration?.getTime() ?? Number.POSITIVE_INFINITY;
    if (this.#found === undefined || nowMs >= expiresMs) await this.#search(config);
    else if (nowMs >= this.#dueMs) void this.#search(config);
    return this.current;
  }

  /** Looks for a replacement of credentials that the service has refused. @returns whether there is one */
  async replace(refused: Credentials, config: ClientConfig): Promise<boolean> {
    const isReplaced = () => `${secretsOf(this.current)}` !== `${secretsOf(refused)}`;
    if (!isReplaced()) await this.#search(config);
    return isReplaced();
  }

  /** Says where the credentials come from, or that there are none, and which sources have failed. */
  describe(): string {
    // The advice for each refusal already names these variables.
    if (this.#found?.source === ENVIRONMENT) return "";
    const profile = variable("AWS_PROFILE");
    const where = profile === undefined ? "" : ` in the profile ${JSON.stringify(profile)}`;
    const state =
      this.#found === undefined
        ? `no valid credentials were found${where}`
        : `The credentials come from ${this.#found.source}`;
    return [state, ...this.#failures].join(". ");
  }

  /** Concurrent callers share one search. It never fails. */
  async #search(config: ClientConfig): Promise<void> {
    if (this.#clock.monotonicMs() < this.#pausedUntilMs) return;
    this.#searching ??= this.#searchNow(config).finally(() => {
      this.#searching = undefined;
    });
    await this.#searching;
  }

  async #searchNow(config: ClientConfig): Promise<void> {
    const isRenewal = this.#found !== undefined;
    try {
      const { found, failures } = await searchCredentials(config, (step) => this.#bounded(step));
      this.#failures = failures;
      if (found !== undefined) this.#keep(found);
    } catch (error) {
      const cause = error instanceof SourceFailure ? error.message : (error as Error).name;
      this.#failures = [`Cannot read the credentials file and the config file: ${cause}`];
    }
    if (isRenewal) this.#pausedUntilMs = this.#clock.monotonicMs() + RENEWAL_PAUSE_MS;
  }

  #keep(found: Found): void {
    this.#found = found;
    const expiresMs = found.credentials.expiration?.getTime() ?? Number.POSITIVE_INFINITY;
    const leftMs = expiresMs - this.#clock.wallUs() / 1_000;
    this.#dueMs = expiresMs - Math.min(leftMs / 4, EARLY_MS_MAX);
  }

  async #bounded<T>(step: Promise<T>): Promise<T> {
    const result = await waitFor(this.#clock, SOURCE_MS_MAX, step);
    if (result !== undefined) return result;
    throw new SourceFailure(`there was no result after ${SOURCE_MS_MAX / 60_000} minutes`, false);
  }
}

/** The texts that no message may contain. */
export function secretsOf(credentials: Credentials | undefined): string[] {
  const { accessKeyId, secretAccessKey, sessionToken } = credentials ?? {};
  return [accessKeyId, secretAccessKey, sessionToken].filter((text): text is string => !!text);
}
