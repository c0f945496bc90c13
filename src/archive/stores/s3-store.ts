import { randomInt, randomUUID } from "node:crypto";
import { isIP } from "node:net";
import { setTimeout } from "node:timers/promises";
import {
  AbortMultipartUploadCommand,
  type CompletedPart,
  CompleteMultipartUploadCommand,
  CreateMultipartUploadCommand,
  DeleteObjectCommand,
  GetObjectCommand,
  ListObjectsCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  type S3Client,
  type ServiceInputTypes,
  type ServiceOutputTypes,
  UploadPartCommand,
} from "@aws-sdk/client-s3";
import { bytesEqual, concat } from "../../base/bytes.ts";
import type { Clock } from "../../base/environment.ts";
import { hasReason, ProglogError } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import { untilAbandoned } from "../../platform/abandon.ts";
import { crc32 } from "../../platform/crc32.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { hashInSteps } from "./hashing.ts";
import {
  type Action,
  makeClient,
  refusesCredentials,
  requestFailed,
  type ServiceError,
  STRANGE,
  TOO_LARGE,
} from "./s3-client.ts";
import { BucketCredentials, type Credentials, secretsOf } from "./s3-credentials.ts";
import { addGoogleCondition, isFromGoogle } from "./s3-google.ts";
import { ListingCheck, markerOf, type Page } from "./s3-listing.ts";
import {
  type ArchiveStore,
  type ByteRange,
  checkKey,
  hasObject,
  isKey,
  isStoreFailure,
  type ListOptions,
  objectTooLarge,
  type StoredObject,
} from "./store.ts";

/** Bytes in memory are uploaded by one request up to this size. */
const WHOLE_BYTES_MAX = 64 * MIB;

/** Larger objects, and streams, are uploaded in parts of this size: 10,000 of them at most, so 156 GiB. */
const PART_BYTES = 16 * MIB;

/** A write to a key that others write at the same moment is repeated so often, after pauses that double. */
const CONFLICTS_MAX = 5;
const CONFLICT_PAUSE_MS = 200;

/** The name in an object's metadata for the upload that wrote it. */
const UPLOAD = "proglog-upload";

/** The outcome of a write to a new key. "unclear": the key exists, perhaps because of an earlier attempt. */
type Outcome = "written" | "exists" | "unclear";

/** Storage classes whose objects must be retrieved before they can be read. */
const COLD_CLASSES: readonly unknown[] = ["GLACIER", "DEEP_ARCHIVE"];

const AMAZON_HOST = /(^|\.)s3(express-[\w-]+)?\.(dualstack\.)?[\w-]+\.amazonaws\.com$/;

/** The end of the name of a directory bucket of Amazon S3, or of its access point. */
const DIRECTORY_BUCKET = /--xa?-s3$/;

/** Longest time for a request without an interested caller, which must not delay the end of a program. */
const ABANDON_MS_MAX = 5_000;

type Command<Input extends ServiceInputTypes, Output extends ServiceOutputTypes> = Parameters<
  typeof S3Client.prototype.send<Input, Output>
>[0];

/** An archive in a bucket of Amazon S3, or of a service with the same API. */
export class S3Store implements ArchiveStore {
  readonly name: string;
  readonly #bucket: string;
  readonly #prefix: string;
  /**
   * Whether the service honours the condition of a write, or rejects it. Undefined: it may silently ignore it, as Garage
   * does. Trying that out would overwrite an object.
   */
  #hasConditions: boolean | undefined;
  readonly #signal: AbortSignal | undefined;
  readonly #credentials: BucketCredentials;
  #client!: S3Client;
  /** The configured address of the service. It is read once, so that a replaced config file cannot move the archive. */
  #endpoint: string | undefined;
  /** Whether that address is the bucket's own. Undefined: it is taken to be, until a listing has shown it. */
  #isInHost: boolean | undefined;
  /** Host and port of the last request. */
  #host = "";
  /** Known from the response to the read that precedes the first write. */
  #isGoogle = false;
  /** The latest modification time that the service has listed. An object without one gets it, and so never looks old. */
  #latestMs = 0;

  /**
   * Reads the settings, without a request.
   * @param prefix empty, or ends with "/"
   * @throws ARCHIVE_REFUSED
   */
  static async open(
    bucket: string,
    prefix: string,
    signal?: AbortSignal,
    clock: Clock = new SystemClock(),
  ): Promise<S3Store> {
    const store = new S3Store(bucket, prefix, signal, new BucketCredentials(clock));
    store.#client = await store.#makeClient();
    store.#endpoint = await store.#client.config.serviceConfiguredEndpoint?.();
    if (!mayBeInHost(bucket, store.#endpoint)) store.#isInHost = false;
    return store;
  }

  private constructor(
    bucket: string,
    prefix: string,
    signal: AbortSignal | undefined,
    credentials: BucketCredentials,
  ) {
    this.name = `s3://${bucket}/${prefix}`.replace(/\/$/, "");
    this.#bucket = bucket;
    this.#prefix = prefix;
    this.#signal = signal;
    this.#credentials = credentials;
  }

  async putIfAbsent(key: string, body: Uint8Array | AsyncIterable<Uint8Array>): Promise<boolean> {
    const isWhole = body instanceof Uint8Array && body.length <= WHOLE_BYTES_MAX;
    const parts = partsOf(body);
    const first = isWhole ? body : ((await parts.next()).value ?? new Uint8Array());
    const isMultipart = !isWhole && first.length === PART_BYTES;
    const isConditional = this.#isAmazon || (this.#hasConditions === true && !isMultipart);
    if (!isConditional && (await hasObject(this, key))) return false;
    const writing = isMultipart ? this.#putParts(key, first, parts) : this.#putNew(key, first);
    const outcome = await writing.catch(async (error): Promise<Outcome> => {
      // A locked bucket may answer with its own refusal instead of a failed condition.
      const isRefused = hasReason(error, "ARCHIVE_REFUSED");
      if (isRefused && (await hasObject(this, key).catch(() => false))) return "unclear";
      throw error;
    });
    if (outcome === "exists") return false;
    if (!isWhole) return outcome === "written";
    if (outcome === "written" && isConditional) return true;
    const found = await this.get(key);
    return found !== undefined && bytesEqual(found, body);
  }

  /** Amazon S3 documents conditions for all writes. False before the first request. */
  get #isAmazon(): boolean {
    return AMAZON_HOST.test(this.#host) && this.#hasConditions !== false;
  }

  async #putWhole(key: string, Body: Uint8Array, isConditional: boolean): Promise<void> {
    const command = new PutObjectCommand({ ...this.#objectOf(key), Body });
    if (isConditional && this.#isGoogle) addGoogleCondition(command, this.#client);
    else if (isConditional) command.input.IfNoneMatch = "*";
    await this.#sendBody(command);
  }

  async #putParts(
    key: string,
    first: Uint8Array,
    others: AsyncIterable<Uint8Array>,
  ): Promise<Outcome> {
    const object = this.#objectOf(key);
    const id = randomUUID();
    const begin = new CreateMultipartUploadCommand({
      ...object,
      ...((await this.#hasChecksums()) ? { ChecksumAlgorithm: "CRC32" } : {}),
      Metadata: { [UPLOAD]: id },
    });
    const { UploadId } = await this.#send("write", begin, "UploadId");
    const upload = { ...object, UploadId };
    const Parts: CompletedPart[] = [];
    const putPart = async (Body: Uint8Array): Promise<void> => {
      const PartNumber = Parts.length + 1;
      const part = new UploadPartCommand({ ...upload, PartNumber, Body });
      const { ETag, ChecksumCRC32 } = await this.#sendBody(part);
      Parts.push({ PartNumber, ETag, ChecksumCRC32 });
    };
    try {
      await putPart(first);
      for await (const part of others) await putPart(part);
      const end = new CompleteMultipartUploadCommand({
        ...upload,
        MultipartUpload: { Parts },
        ...(this.#isAmazon && { IfNoneMatch: "*" }),
      });
      await this.#send("write", end, "ETag");
      return "written";
    } catch (error) {
      // The answer to the last request may have been lost, and the upload has ended.
      const hasEnded = answerOf(error)["serviceCode"] === "NoSuchUpload";
      if (hasEnded && (await this.#isOfUpload(key, id))) return "written";
      // Its outcome matters little: the service deletes the parts later, if the bucket has a rule for it.
      const options = { abortSignal: AbortSignal.timeout(ABANDON_MS_MAX) };
      await this.#client.send(new AbortMultipartUploadCommand(upload), options).catch(() => {});
      throw error;
    }
  }

  async #isOfUpload(key: string, id: string): Promise<boolean> {
    const some = new GetObjectCommand({ ...this.#objectOf(key), Range: "bytes=0-0" });
    const found = await unlessMissing(this.#send("read", some, "ETag"));
    return found?.Metadata?.[UPLOAD] === id;
  }

  async #putNew(key: string, body: Uint8Array): Promise<Outcome> {
    let isConditional = this.#hasConditions !== false;
    for (let conflicts = 0; ; conflicts += 1) {
      try {
        await this.#putWhole(key, body, isConditional);
        // Only this success shows that the condition was the reason for the refusal.
        if (!isConditional) this.#hasConditions = false;
        return "written";
      } catch (error) {
        const { httpStatus, attempts } = answerOf(error);
        if (httpStatus === "412") {
          this.#hasConditions = true;
          return Number(attempts ?? 1) > 1 ? "unclear" : "exists";
        }
        const mayBeUnsupported =
          httpStatus === "501" || (this.#isGoogle && hasReason(error, "ARCHIVE_REFUSED"));
        if (mayBeUnsupported && isConditional && this.#hasConditions !== true) {
          isConditional = false;
        } else if (httpStatus !== "409" || conflicts >= CONFLICTS_MAX) {
          throw error;
        } else {
          const pauseMs = CONFLICT_PAUSE_MS * 2 ** conflicts;
          await setTimeout(randomInt(pauseMs));
        }
      }
    }
  }

  async get(key: string, range?: ByteRange): Promise<Uint8Array | undefined> {
    const start = range?.start ?? 0;
    // At least one byte: no range can be empty.
    const last = Math.max(range?.end ?? 0, start + 1) - 1;
    const part = range === undefined ? {} : { Range: `bytes=${start}-${last}` };
    const command = new GetObjectCommand({ ...this.#objectOf(key), ...part });
    try {
      const found = await unlessMissing(this.#send("read", command, "ETag"));
      const bytes = found?.Body as Uint8Array | undefined;
      return range === undefined ? bytes : bytes?.subarray(0, Math.max(range.end - start, 0));
    } catch (error) {
      // The object ends before the range.
      if (answerOf(error)["httpStatus"] === "416") return new Uint8Array();
      throw error;
    }
  }

  async *list(
    prefix: string,
    { isShallow, after }: ListOptions = {},
  ): AsyncGenerator<StoredObject, void, void> {
    // A directory bucket has no `StartAfter`, and only prefixes that end with "/".
    const isDirectoryBucket = DIRECTORY_BUCKET.test(this.#bucket);
    const command = {
      Bucket: this.#bucket,
      Prefix: this.#prefix + (isDirectoryBucket ? prefix.replace(/[^/]+$/, "") : prefix),
      ...(after !== undefined && !isDirectoryBucket && { StartAfter: this.#prefix + after }),
      ...(isShallow && { Delimiter: "/" }),
    };
    const check = new ListingCheck(command);
    let page: Page = await this.#send("list", new ListObjectsV2Command(command), "IsTruncated");
    for (;;) {
      const flaw = check.add(page);
      if (flaw !== undefined) {
        // Not a refusal, which some callers take for a missing permission and ignore.
        throw new ProglogError(
          "ARCHIVE_UNAVAILABLE",
          `Cannot list s3://${this.#bucket}/${command.Prefix} completely: ${this.#host} returned a page that ${flaw}. ` +
            "Check that the service, and any proxy in front of it, supports ListObjectsV2",
        );
      }
      for (const { LastModified } of page.Contents ?? [])
        this.#latestMs = Math.max(this.#latestMs, LastModified?.getTime() ?? 0);
      for (const { Key = "", Size = 0, LastModified, StorageClass } of page.Contents ?? []) {
        const key = Key.slice(this.#prefix.length);
        const modifiedMs = LastModified?.getTime() ?? this.#latestMs;
        const cold = COLD_CLASSES.includes(StorageClass) && { hasColdClass: true };
        if (isKey(key) && key.startsWith(prefix)) yield { key, bytes: Size, modifiedMs, ...cold };
      }
      for (const { Prefix = "" } of page.CommonPrefixes ?? []) {
        const key = Prefix.slice(this.#prefix.length);
        if (isKey(key.slice(0, -1)) && key.startsWith(prefix))
          yield { key, bytes: 0, modifiedMs: 0 };
      }
      if (page.IsTruncated !== true) return;
      const ContinuationToken = page.NextContinuationToken;
      if (ContinuationToken) {
        const next = new ListObjectsV2Command({ ...command, ContinuationToken });
        page = await this.#send("list", next, "IsTruncated");
      } else {
        const next = new ListObjectsCommand({ ...command, Marker: markerOf(page) });
        page = await this.#send("list", next, "IsTruncated");
      }
    }
  }

  async delete(key: string): Promise<void> {
    await unlessMissing(this.#send("delete", new DeleteObjectCommand(this.#objectOf(key))));
  }

  async close(): Promise<void> {
    this.#client.destroy();
  }

  #objectOf(key: string): { readonly Bucket: string; readonly Key: string } {
    return { Bucket: this.#bucket, Key: this.#prefix + checkKey(key) };
  }

  /**
   * Sends a request. It is repeated once in the bucket's region, and once with new credentials, if the service asks for that.
   * @param proof a field that is in every answer of a real service: others may answer anything with 200
   * @throws ARCHIVE_UNAVAILABLE, ARCHIVE_REFUSED with what the service has answered, see {@link answerOf}
   */
  async #send<Input extends ServiceInputTypes, Output extends ServiceOutputTypes>(
    action: Action,
    command: Command<Input, Output>,
    proof?: keyof Output,
  ): Promise<Output> {
    const { Key, Prefix } = command.input as { readonly Key?: string; readonly Prefix?: string };
    const bucket = this.#bucket;
    const object = `s3://${bucket}/${Key ?? Prefix}`;
    if (this.#isInHost === undefined) await this.#locateBucket(Key ?? Prefix);
    let isMoved = false;
    /** Those that were made before the credentials were replaced. */
    let earlierAttempts = 0;
    for (;;) {
      this.#signal?.throwIfAborted();
      const client = this.#client;
      const region = await client.config.region();
      const credentials = await this.#findCredentials(object, action);
      try {
        const abortSignal = this.#signal;
        const options = abortSignal === undefined ? {} : { abortSignal };
        const output = await client.send(command, options);
        if (proof === undefined || output[proof] !== undefined) return output;
        throw Object.assign(new Error(), { name: STRANGE, $metadata: output.$metadata });
      } catch (error) {
        this.#signal?.throwIfAborted();
        this.#isGoogle ||= isFromGoogle(error);
        if ((error as Error).name === TOO_LARGE) throw objectTooLarge(object);
        const home = isMoved ? undefined : regionIn(error);
        if (home === undefined || home === region) {
          const isRefused = refusesCredentials(action, error);
          const { $metadata = {} } = error as ServiceError;
          const attempts = earlierAttempts + ($metadata.attempts ?? 1);
          if (isRefused && earlierAttempts === 0) {
            const replacing = this.#credentials.replace(credentials, client.config);
            earlierAttempts = attempts;
            if (await untilAbandoned(replacing, this.#signal)) continue;
          } else if (earlierAttempts > 0) {
            // One of them may have written the object.
            Object.assign($metadata, { attempts });
          }
          const hidden = [credentials, this.#credentials.current].flatMap(secretsOf);
          const origin = isRefused ? this.#credentials.describe() : undefined;
          const place = { action, object, bucket, region, host: this.#host, origin };
          throw requestFailed({ ...place, credentials: hidden }, error);
        }
        isMoved = true;
        const moved = await this.#makeClient(home);
        // Others that were refused at the same time may have done it. Some may still use the old one.
        if (this.#client === client) this.#client = moved;
      }
    }
  }

  /**
   * A host whose name begins with the bucket's may be the bucket, or a service that expects the bucket in the path. Only the
   * right reading returns a listing. Any other request might succeed in the wrong place.
   *
   * @param prefix of the request that waits, because the credentials may not list others
   */
  async #locateBucket(prefix: string | undefined): Promise<void> {
    const inHost = await this.#tryListing(prefix, true);
    if (inHost === undefined) return;
    if (!(Number(inHost.metadata["httpStatus"]) < 500)) throw inHost;
    const inPath = await this.#tryListing(prefix, false);
    // Credentials that may not list this prefix may still be allowed to make the request.
    if (inPath === undefined || inHost.metadata["httpStatus"] === "403") return;
    const message =
      `${inHost.message}. That request took the endpoint for the bucket's own address. ` +
      `With the bucket in the path: ${inPath.message}`;
    const { reason, metadata } = inHost.reason === "ARCHIVE_REFUSED" ? inHost : inPath;
    throw new ProglogError(reason, message, { metadata });
  }

  /** Adopts a reading of the address if it returns a listing. @returns the failure otherwise */
  async #tryListing(
    Prefix: string | undefined,
    isInHost: boolean,
  ): Promise<ProglogError | undefined> {
    // Another store, so that no concurrent request uses an unproven reading.
    const trial = new S3Store(this.#bucket, this.#prefix, this.#signal, this.#credentials);
    trial.#endpoint = this.#endpoint;
    trial.#isInHost = isInHost;
    trial.#client = await trial.#makeClient(await this.#client.config.region());
    try {
      const command = new ListObjectsV2Command({ Bucket: this.#bucket, Prefix, MaxKeys: 1 });
      await trial.#send("list", command, "IsTruncated");
      this.#isInHost ??= isInHost;
      return undefined;
    } catch (error) {
      if (!isStoreFailure(error)) throw error;
      return error;
    } finally {
      await trial.close();
    }
  }

  /**
   * Sends an object, or a part of one. Its checksums are made here in steps: the library makes them at once, and would
   * keep a server from everything else for a tenth of a second.
   */
  async #sendBody<Sent extends PutObjectCommand | UploadPartCommand>(
    command: Sent,
  ): Promise<{ readonly ETag?: string | undefined; readonly ChecksumCRC32?: string | undefined }> {
    const { crc32, sha256 } = await checksumsOf(command.input.Body as Uint8Array);
    if (await this.#hasChecksums()) command.input.ChecksumCRC32 = crc32;
    const addHash =
      (next: (args: never) => unknown) =>
      (args: { readonly request: { readonly headers: Record<string, string> } }) => {
        args.request.headers["x-amz-content-sha256"] = sha256;
        return next(args as never);
      };
    (command as PutObjectCommand).middlewareStack.add(addHash as never, {
      step: "build",
      name: "addHash",
    });
    return await this.#send("write", command as PutObjectCommand, "ETag");
  }

  async #findCredentials(object: string, action: Action): Promise<Credentials> {
    const found = await untilAbandoned(this.#credentials.get(this.#client.config), this.#signal);
    if (found !== undefined) return found;
    this.#signal?.throwIfAborted();
    const message = `Cannot ${action} ${object}: ${this.#credentials.describe()}`;
    throw new ProglogError("ARCHIVE_REFUSED", message);
  }

  /** Whether requests have checksums, as `AWS_REQUEST_CHECKSUM_CALCULATION` says. */
  async #hasChecksums(): Promise<boolean> {
    return (await this.#client.config.requestChecksumCalculation()) === "WHEN_SUPPORTED";
  }

  async #makeClient(region?: string): Promise<S3Client> {
    // Each request has found credentials before the library asks for them.
    const client = await makeClient(region, async () => this.#credentials.current as Credentials);
    const { endpointProvider } = client.config;
    client.config.endpointProvider = (parameters, context) => {
      const configured = { ...parameters, Endpoint: this.#endpoint };
      const address = addressing(configured, this.#isInHost);
      const endpoint = endpointProvider({ ...configured, ...address }, context);
      this.#host = endpoint.url.host;
      return endpoint;
    };
    return client;
  }
}

interface Addressing {
  readonly Endpoint?: string | undefined;
  readonly ForcePathStyle?: boolean | undefined;
}

/**
 * Buckets of Amazon S3 have names of hosts. Those of other services are the beginning of the path, unless the address
 * that was set is that of the bucket itself.
 */
export function addressing(
  { Bucket = "", Endpoint }: Addressing & { readonly Bucket?: string | undefined },
  isInHost = mayBeInHost(Bucket, Endpoint),
): Addressing {
  if (Endpoint === undefined) return {};
  if (!isInHost) return { ForcePathStyle: true };
  const address = new URL(Endpoint);
  address.hostname = address.hostname.slice(`${Bucket}.`.length);
  return { Endpoint: address.href, ForcePathStyle: false };
}

function mayBeInHost(bucket: string, endpoint = ""): boolean {
  const host = URL.canParse(endpoint) ? new URL(endpoint).hostname : "";
  return host.startsWith(`${bucket}.`) && isIP(host) === 0;
}

/** The region where a bucket is, if a refusal says it. */
function regionIn(error: unknown): string | undefined {
  const { $response, Region } = error as {
    readonly $response?: { readonly headers?: Readonly<Record<string, string>> };
    readonly Region?: unknown;
  };
  const region = $response?.headers?.["x-amz-bucket-region"] ?? Region;
  return typeof region === "string" && /^[a-z0-9-]{1,64}$/.test(region) ? region : undefined;
}

/** What the service has answered to a request that has failed, as far as it has. */
function answerOf(error: unknown): ProglogError["metadata"] {
  return error instanceof ProglogError ? error.metadata : {};
}

/** @returns undefined when `request` is refused because there is no such object */
async function unlessMissing<T>(request: Promise<T>): Promise<T | undefined> {
  try {
    return await request;
  } catch (error) {
    // Not any 404: it may be a proxy's.
    if (answerOf(error)["serviceCode"] === "NoSuchKey") return undefined;
    throw error;
  }
}

/** @returns the CRC-32 in base64, and the SHA-256 in hexadecimal digits */
async function checksumsOf(body: Uint8Array): Promise<{ crc32: string; sha256: string }> {
  let sum = 0;
  const sha256 = await hashInSteps([body], (step) => {
    sum = crc32(step, sum);
  });
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(sum);
  return { crc32: bytes.toString("base64"), sha256 };
}

/** The bytes of `body` in parts of {@link PART_BYTES}; the last one is shorter, or there is none. */
async function* partsOf(
  body: Uint8Array | AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, undefined, void> {
  let pieces: Uint8Array[] = [];
  let byteCount = 0;
  for await (const piece of body instanceof Uint8Array ? [body] : body) {
    for (let at = 0; at < piece.length;) {
      const next = piece.subarray(at, at + PART_BYTES - byteCount);
      pieces.push(next);
      byteCount += next.length;
      at += next.length;
      if (byteCount < PART_BYTES) continue;
      yield concat(pieces);
      pieces = [];
      byteCount = 0;
    }
  }
  if (byteCount > 0) yield concat(pieces);
}
