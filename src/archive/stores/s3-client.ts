import { Readable } from "node:stream";
import { S3Client, type S3ClientConfig } from "@aws-sdk/client-s3";
import { ProglogError, platformCode, shortened } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import { stateOf } from "../../platform/platform-errors.ts";
import { readSettingsFile } from "../../platform/settings-files.ts";
import { OBJECT_BYTES_MAX } from "./store.ts";

/** Attempts of a request in all, with pauses as Amazon S3's documentation asks: at most 6 s, or a minute after SlowDown. */
const ATTEMPTS = 8;
const CONNECT_MS_MAX = 10_000;
/** A connection on which nothing moves for so long is given up. */
const IDLE_MS_MAX = 60_000;

/** Amazon S3 says there where a bucket really is; most other services do not care. */
const DEFAULT_REGION = "us-east-1";

/** The library would write warnings to the console, and whole requests to a logger of ours. */
const SILENT = { debug() {}, info() {}, warn() {}, error() {} };

/** Variables that the tools of AWS know. The library reads the others, and the files in `~/.aws`, by itself. */
export function variable(name: string): string | undefined {
  return process.env[name] || undefined;
}

type CredentialsProvider = Extract<S3ClientConfig["credentials"], () => unknown>;

/**
 * Makes a client as AWS's standard variables and files say.
 * @param region instead of the one that is set
 * @param credentials is called for each request, instead of the library's providers
 * @throws ARCHIVE_REFUSED when a variable has a value that cannot be meant
 */
export async function makeClient(
  region?: string,
  credentials?: CredentialsProvider,
): Promise<S3Client> {
  checkAddress("AWS_ENDPOINT_URL");
  checkAddress("AWS_ENDPOINT_URL_S3");
  const attempts = variable("AWS_MAX_ATTEMPTS");
  const authorities = variable("AWS_CA_BUNDLE");
  const client = new S3Client({
    region: region ?? (await configuredRegion()),
    // Without the flag, the library would cache the first result.
    ...(credentials && { credentials: Object.assign(credentials, { memoized: true }) }),
    // A number, or the library's own reader would complain.
    ...(attempts === undefined ? { maxAttempts: ATTEMPTS } : {}),
    requestHandler: {
      connectionTimeout: CONNECT_MS_MAX,
      socketTimeout: IDLE_MS_MAX,
      ...(authorities === undefined
        ? {}
        : { httpsAgent: { ca: await readAuthorities(authorities) } }),
    },
    ...(lacksChecksums() ? { requestChecksumCalculation: "WHEN_REQUIRED" } : {}),
    // Archives have better checksums of their own, and some services send wrong ones for objects of several parts.
    responseChecksumValidation: "WHEN_REQUIRED",
    // Otherwise the library opens a connection for each large object, without our CAs.
    expectContinueHeader: false,
    logger: SILENT,
  });
  setAttempts(client);
  return client;
}

/**
 * The library sends `x-amz-checksum-crc32` by default. The XML API of Google Cloud Storage lacks it, and Cloudflare R2
 * does not list it for whole objects.
 */
function lacksChecksums(): boolean {
  if (variable("AWS_REQUEST_CHECKSUM_CALCULATION") !== undefined) return false;
  const address = variable("AWS_ENDPOINT_URL_S3") ?? variable("AWS_ENDPOINT_URL") ?? "";
  return /^https?:\/\/[^/:]+\.(?:googleapis|r2\.cloudflarestorage)\.com(?:[:/]|$)/i.test(address);
}

async function configuredRegion(): Promise<string> {
  const region = variable("AWS_REGION") ?? variable("AWS_DEFAULT_REGION");
  if (region !== undefined) return region;
  try {
    return await new S3Client({ logger: SILENT }).config.region();
  } catch {
    return DEFAULT_REGION;
  }
}

function checkAddress(name: string): void {
  const address = variable(name);
  if (address === undefined || /^https?:\/\/[^/]/.test(address)) return;
  // Not repeated: it may have a password.
  const message = `The variable ${name} is not a valid URL, expected https://HOST or http://HOST:PORT`;
  throw new ProglogError("ARCHIVE_REFUSED", message);
}

async function readAuthorities(path: string): Promise<string> {
  try {
    return String(await readSettingsFile(path));
  } catch (cause) {
    const message = `Cannot read ${path} (from AWS_CA_BUNDLE): ${stateOf(cause)}`;
    throw new ProglogError("ARCHIVE_REFUSED", message, { cause });
  }
}

/** Names of errors: what was sent was cut off or changed on its way, or is larger than anything of ours. */
const DAMAGED = "DamagedBody";
export const TOO_LARGE = "LargeBody";
/** The service is silent, or is none with the API of S3. */
const SILENCE = "Silence";
export const STRANGE = "Strange";

/** Codes of services that have got another body than was sent. */
const DAMAGED_UPLOADS: readonly unknown[] = [
  "BadDigest",
  "IncompleteBody",
  "XAmzContentSHA256Mismatch",
];

/** Most attempts with a service that does not answer: each takes as long as {@link IDLE_MS_MAX}. */
const SILENCES_MAX = 2;

interface Body extends Readable {
  transformToByteArray(): Promise<Uint8Array>;
}

interface Sent {
  readonly request: { readonly body?: unknown };
}

type Step = (args: Sent) => Promise<{ readonly response: unknown; readonly output: object }>;

/** Larger bodies are written in pieces: Bun would copy a large one at once, and do nothing else meanwhile. */
const PIECE_BYTES = MIB / 4;

function inPieces<Request extends Sent["request"]>(request: Request): Request {
  const { body } = request;
  if (!(body instanceof Uint8Array) || body.length <= PIECE_BYTES) return request;
  const pieces = Array.from({ length: Math.ceil(body.length / PIECE_BYTES) }, (_, at) =>
    body.subarray(at * PIECE_BYTES, (at + 1) * PIECE_BYTES),
  );
  const copy = Object.create(Object.getPrototypeOf(request)) as Request;
  return Object.assign(copy, request, { body: Readable.from(pieces) });
}

/**
 * Makes the response body a part of each attempt, so that a connection that breaks there is retried, and marks which
 * other failures may be.
 */
function setAttempts(client: S3Client): void {
  const attempts = (next: Step) => {
    let silences = 0;
    return async (args: Sent) => {
      try {
        const result = await next({ ...args, request: inPieces(args.request) });
        await readBody(result.output);
        return result;
      } catch (error) {
        const { name, $metadata = {} } = error as Error & ServiceError;
        // After it has corrected its clock, the library would repeat the request whatever the error.
        if (name === "NoSuchKey") Object.assign($metadata, { clockSkewCorrected: false });
        if (DAMAGED_UPLOADS.includes(name)) throw damaged(error);
        // The library gives the same name to connections that were refused or closed; those have a code.
        if (name === "TimeoutError" && platformCode(error) === undefined) silences += 1;
        if (silences < SILENCES_MAX) throw error;
        throw Object.assign(new Error("No response"), { name: SILENCE });
      }
    };
  };
  client.middlewareStack.addRelativeTo(attempts as never, {
    name: "attempts",
    relation: "after",
    toMiddleware: "retryMiddleware",
  });
}

async function readBody(output: {
  Body?: Body | Uint8Array;
  ContentLength?: number;
}): Promise<void> {
  const { Body, ContentLength } = output;
  if (Body === undefined || Body instanceof Uint8Array) return;
  if ((ContentLength ?? 0) > OBJECT_BYTES_MAX) {
    Body.destroy();
    throw Object.assign(new Error("The object is too large"), { name: TOO_LARGE });
  }
  let bytes: Uint8Array;
  try {
    bytes = await (ContentLength ? readInto(Body, ContentLength) : Body.transformToByteArray());
  } catch (error) {
    throw (error as Error).name === "TimeoutError" ? error : damaged(error);
  }
  if (bytes.length !== (ContentLength ?? bytes.length)) throw damaged();
  output.Body = bytes;
}

/** The library would collect all chunks first, and so need twice the memory. @throws RangeError when there are more */
async function readInto(body: Body, length: number): Promise<Uint8Array> {
  const bytes = new Uint8Array(length);
  let filled = 0;
  for await (const chunk of body as AsyncIterable<Uint8Array>) {
    bytes.set(chunk, filled);
    filled += chunk.length;
  }
  return bytes.subarray(0, filled);
}

function damaged(cause?: unknown): Error {
  const error = new Error("A body was truncated or altered", { cause });
  return Object.assign(error, { name: DAMAGED, $retryable: { throttling: false } });
}

/** Requests to a bucket, with the permissions that they need. */
const ACTIONS = {
  write: "s3:PutObject",
  read: "s3:GetObject",
  list: "s3:ListBucket",
  delete: "s3:DeleteObject",
} as const;
export type Action = keyof typeof ACTIONS;

interface Place {
  readonly action: Action;
  /** `s3://bucket/prefix/key` */
  readonly object: string;
  readonly bucket: string;
  /** Host and port of the service; empty when none was called. */
  readonly host: string;
  readonly region: string;
  /** Texts that are never shown, also when the service repeats them. */
  readonly credentials: readonly string[];
  /** Why they could not be replaced, for an error that refuses them. */
  readonly origin?: string | undefined;
}

/** Fields of the library's errors. Others may have parts of the request, with its credentials. */
export interface ServiceError {
  readonly name?: unknown;
  readonly message?: unknown;
  readonly $metadata?: {
    readonly httpStatusCode?: number;
    readonly requestId?: string;
    readonly attempts?: number;
  };
}

const KEYS = "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and ~/.aws/credentials";

/** Error codes that an operator has to act on: what they mean, and what to do. */
const REFUSALS: Readonly<Record<string, (place: Place) => string>> = {
  NoSuchBucket: ({ bucket, host }) =>
    `the bucket "${bucket}" does not exist at ${host}. Create it, or check the bucket name and AWS_ENDPOINT_URL_S3`,
  InvalidBucketName: ({ bucket }) => `"${bucket}" is not a valid bucket name`,
  AccessDenied: ({ action, bucket }) =>
    `access denied. Grant the credentials ${ACTIONS[action]}${action === "read" ? " and s3:ListBucket" : ""} ` +
    `on the bucket "${bucket}", or correct AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY`,
  AllAccessDisabled: ({ bucket }) =>
    `the service has disabled all access to the bucket "${bucket}"`,
  InvalidAccessKeyId: ({ host }) => `${host} does not recognize the access key ID. Check ${KEYS}`,
  SignatureDoesNotMatch: () =>
    `the secret access key does not match the access key ID. Check ${KEYS}`,
  ExpiredToken: () => "the session token has expired. Get new credentials",
  InvalidToken: () =>
    "the session token is not valid. Check that AWS_SESSION_TOKEN matches the access key ID",
  RequestTimeTooSkewed: ({ host }) =>
    `the clocks of this machine and ${host} differ by more than 15 minutes. Synchronize the clock with NTP`,
  InvalidObjectState: () =>
    "it is in a storage class that cannot be read directly. Retrieve it with the service's RestoreObject request",
  AuthorizationHeaderMalformed: regionIsWrong,
  PermanentRedirect: regionIsWrong,
  IllegalLocationConstraintException: regionIsWrong,
};

function regionIsWrong({ bucket, region }: Place): string {
  return `the bucket "${bucket}" is not in the region "${region}". Set AWS_REGION to the bucket's region`;
}

/** Codes of services for what the table above has under another name. */
const SAME_AS: Readonly<Record<string, string>> = {
  Forbidden: "AccessDenied",
  "403": "AccessDenied",
  AccessControlListNotSupported: "AccessDenied",
  TokenRefreshRequired: "ExpiredToken",
  ExpiredTokenException: "ExpiredToken",
  RequestExpired: "RequestTimeTooSkewed",
  RequestInTheFuture: "RequestTimeTooSkewed",
  "301": "PermanentRedirect",
};

/** Codes of connections that may be there again later. */
const CONNECTIONS: Readonly<Record<string, string>> = {
  ECONNREFUSED: "connection refused",
  ENOTFOUND: "the host name was not found",
  EAI_AGAIN: "the DNS lookup failed",
  EHOSTUNREACH: "no route to host",
  ENETUNREACH: "the network is unreachable",
  ECONNRESET: "the connection was closed",
  EPIPE: "the connection was closed",
  ETIMEDOUT: "the connection timed out",
};

const CERTIFICATE =
  /CERT|SELF_SIGNED|UNABLE_TO_VERIFY|UNABLE_TO_GET_ISSUER|ERR_TLS_CERT_ALTNAME_INVALID/;
const NO_TLS = /^(?:EPROTO|ERR_SSL_.*)$/;

/** Whether other credentials might be accepted. Services differ in their codes for a revoked key. */
export function refusesCredentials(action: Action, thrown: unknown): boolean {
  const { name, $metadata } = thrown as ServiceError;
  const code = SAME_AS[String(name)] ?? String(name);
  if (/^(ExpiredToken|Invalid(Token|AccessKeyId)|SignatureDoesNotMatch)$/.test(code)) return true;
  if (code === "InvalidObjectState" || code === "RequestTimeTooSkewed") return false;
  // A locked bucket refuses deletions all the time.
  return action !== "delete" && [401, 403].includes($metadata?.httpStatusCode ?? 0);
}

/** Names that the library gives to answers without an S3 error in them, such as a proxy's page. */
const UNREAD: readonly unknown[] = ["Error", "Unknown", "NotFound"];

/**
 * Says what a failed request means, and what to do. The error of the library is no cause of the new one: it has what
 * was signed, which includes session tokens.
 */
export function requestFailed(place: Place, thrown: unknown): ProglogError {
  const { name, message, $metadata } = thrown as ServiceError;
  const start = `Cannot ${place.action} ${place.object}: `;
  const status = $metadata?.httpStatusCode;
  const service = place.host === "" ? "the service" : place.host;
  const { attempts, requestId } = $metadata ?? {};
  const metadata = {
    httpStatus: status,
    serviceCode: status === undefined ? undefined : shown(String(name)),
    attempts,
    requestId: requestId && shown(requestId),
  };
  const origin = place.origin ? `. ${place.origin}` : "";
  const refused = (text: string) =>
    new ProglogError("ARCHIVE_REFUSED", start + text + origin, { metadata });
  const unavailable = (text: string) =>
    new ProglogError("ARCHIVE_UNAVAILABLE", start + text, { metadata });

  const said = shown(String(message ?? ""), place.credentials);
  const serviceCode = SAME_AS[String(name)] ?? String(name);
  const known = REFUSALS[serviceCode];
  // Why a right is missing, only the service knows.
  const reason =
    serviceCode === "AccessDenied" && said !== "" ? ` (${service} reports: ${said})` : "";
  if (known !== undefined) return refused(known(place) + reason);
  if (name === DAMAGED) {
    return unavailable(
      `the data was truncated or altered in transit to or from ${service} on every attempt`,
    );
  }
  const connection = platformCode(thrown);
  if (connection !== undefined) {
    if (CERTIFICATE.test(connection)) {
      return refused(
        `the certificate of ${service} is not trusted (${connection}). Set AWS_CA_BUNDLE to a file that contains its CA certificate`,
      );
    }
    if (NO_TLS.test(connection)) {
      return refused(`${service} does not support TLS. Use http:// in AWS_ENDPOINT_URL_S3`);
    }
    const state = CONNECTIONS[connection] ?? connection;
    return unavailable(
      `${service} cannot be reached: ${state}. Check the network and AWS_ENDPOINT_URL_S3`,
    );
  }
  if (name === SILENCE || name === "TimeoutError") {
    return unavailable(`${service} does not respond. Check the network and AWS_ENDPOINT_URL_S3`);
  }
  if (status === undefined) return unavailable(said);
  const answer = `${service} returned HTTP ${status}${UNREAD.includes(name) ? "" : ` ${shown(String(name))}: ${said}`}`;
  if (status < 500 && (name === STRANGE || UNREAD.includes(name))) {
    return unavailable(`${service} did not return a valid S3 response. Check AWS_ENDPOINT_URL_S3`);
  }
  return status >= 500 || status === 429 || status === 408 ? unavailable(answer) : refused(answer);
}

/** Text of others for a message of one line. */
export function shown(text: string, hidden: readonly string[] = []): string {
  const open = hidden.reduce((rest, secret) => rest.replaceAll(secret, "***"), text);
  return shortened(open.replaceAll(/[\p{Cc}\p{Cf}\s]+/gu, " ").trim(), 300);
}
