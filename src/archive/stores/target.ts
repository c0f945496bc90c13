/** Parses the location of an archive, and opens the store for it. */

import { fileURLToPath } from "node:url";
import { withoutSecrets } from "../../base/url-secrets.ts";
import { checkPath } from "../../platform/platform-errors.ts";
import type { ArchiveStore } from "./store.ts";

/**
 * Opens the store that `target` names: `s3://bucket/prefix`, `file:///directory` or a directory's path. The store is
 * not accessed before its first use, and the S3 client is loaded only for a bucket.
 *
 * @param signal cancels all operations of the store, now and later
 * @throws {RangeError} when `target` is not a valid location
 */
export async function openStore(target: string, signal?: AbortSignal): Promise<ArchiveStore> {
  const place = parseTarget(target);
  if (place.kind === "bucket") {
    const { S3Store } = await import("./s3-store.ts");
    return await S3Store.open(place.bucket, place.prefix, signal);
  }
  const { DirectoryStore } = await import("./directory-store.ts");
  return new DirectoryStore(place.dir, signal);
}

type Target =
  | { readonly kind: "directory"; readonly dir: string }
  | {
      readonly kind: "bucket";
      readonly bucket: string;
      /** Empty, or ends with "/". */
      readonly prefix: string;
    };

const EXAMPLES = "expected s3://BUCKET/PREFIX or the path of a directory";

/** As the services name buckets, old names of Amazon S3 included. */
const BUCKET = /^[A-Za-z0-9][A-Za-z0-9._-]{1,254}$/;

/** An object's whole key may have 1,024 bytes, and ours up to 200. */
const PREFIX_BYTES_MAX = 800;

/**
 * Reads where an archive is to be: `s3://bucket/prefix`, `file:///directory`, or a path.
 * @throws {RangeError} that says what to write instead
 */
export function parseTarget(text: string): Target {
  if (text === "") throw new RangeError(`The archive location is empty, ${EXAMPLES}`);
  const scheme = /^([a-z][a-z0-9+.-]+):\/*/i.exec(text)?.[1]?.toLowerCase();
  if (scheme === "file") return { kind: "directory", dir: pathOf(text) };
  if (scheme === "s3") return parseBucket(text);
  if (scheme !== undefined && text.slice(scheme.length).startsWith("://")) {
    throw new RangeError(
      `Archives cannot be stored at "${scheme}://": use s3://BUCKET/PREFIX. For a service ` +
        "other than Amazon S3, also set AWS_ENDPOINT_URL_S3 to its address",
    );
  }
  checkPath(text);
  return { kind: "directory", dir: text };
}

function pathOf(url: string): string {
  try {
    return fileURLToPath(url);
  } catch (cause) {
    throw new RangeError(
      `"${withoutSecrets(url)}" is not the URL of a local directory, expected file:///DIRECTORY`,
      {
        cause,
      },
    );
  }
}

function parseBucket(text: string): Target {
  const rest = text.slice("s3:".length);
  // What stands before an "@" may be a secret: it is not repeated.
  if (rest.includes("@")) {
    throw new RangeError(
      "An s3:// URL must not contain credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use ~/.aws/credentials",
    );
  }
  if (rest.includes("?")) {
    throw new RangeError(
      `"${withoutSecrets(text)}" must not contain "?": use s3://BUCKET/PREFIX, and set the region and endpoint with AWS_REGION and AWS_ENDPOINT_URL_S3`,
    );
  }
  const [, bucket = "", path = ""] = /^\/\/([^/]*)\/*(.*)$/s.exec(rest) ?? [];
  if (!BUCKET.test(bucket)) {
    throw new RangeError(
      `"${text}" does not contain a valid bucket name, expected s3://BUCKET/PREFIX`,
    );
  }
  const parts = path.split("/").filter((part) => part !== "");
  const prefix = parts.map((part) => `${part}/`).join("");
  if (parts.some((part) => part === "." || part === "..") || /\p{Cc}|\uFFFD/u.test(prefix)) {
    throw new RangeError(
      `The prefix in ${JSON.stringify(text)} must not contain a "." or ".." segment or a control character`,
    );
  }
  if (Buffer.byteLength(prefix) > PREFIX_BYTES_MAX) {
    throw new RangeError(`The prefix of an archive must not exceed ${PREFIX_BYTES_MAX} bytes`);
  }
  return { kind: "bucket", bucket, prefix };
}
