/*
 * Conditional writes on Google Cloud Storage, which honours `If-None-Match` only for reads. Its own condition is an
 * `x-goog-` header, which cannot be combined with the `x-amz-` headers of Amazon's signature. Such a request is therefore
 * signed again: https://cloud.google.com/storage/docs/authentication/signatures
 */

import { createHash, createHmac } from "node:crypto";
import type { PutObjectCommand, S3Client } from "@aws-sdk/client-s3";

const ALGORITHM = "GOOG4-HMAC-SHA256";

type HeaderFields = Readonly<Record<string, string | undefined>>;

interface SignedPut {
  /** Percent-encoded. */
  readonly path: string;
  readonly headers: HeaderFields;
}

/** @param error of the library */
export function isFromGoogle(error: unknown): boolean {
  const { $response } = error as { readonly $response?: { readonly headers?: HeaderFields } };
  return $response?.headers?.["x-guploader-uploadid"] !== undefined;
}

/** Makes the command fail with HTTP 412 if its key exists. */
export function addGoogleCondition(command: PutObjectCommand, client: S3Client): void {
  const sign =
    (next: (args: object) => unknown) => async (args: { readonly request: SignedPut }) => {
      const headers = googleHeaders(args.request, await client.config.credentials());
      return next({ ...args, request: { ...args.request, query: {}, headers } });
    };
  // This step follows the library's signature in each attempt.
  command.middlewareStack.add(sign as never, { step: "deserialize", name: "signForGoogle" });
}

/** The headers that replace those of a PUT with Amazon's signature. The request must have no query. */
export function googleHeaders(
  { path, headers }: SignedPut,
  key: { readonly accessKeyId: string; readonly secretAccessKey: string },
): HeaderFields {
  const { host, "x-amz-date": time = "", "x-amz-content-sha256": bodyHash } = headers;
  // In the order of their names.
  const signed = {
    host,
    "x-goog-content-sha256": bodyHash,
    "x-goog-date": time,
    "x-goog-if-generation-match": "0",
  };
  const names = Object.keys(signed).join(";");
  const lines = Object.entries(signed).map(([name, value]) => `${name}:${value}`);
  const canonical = ["PUT", path, "", ...lines, "", names, bodyHash].join("\n");
  const scope = `${time.slice(0, 8)}/auto/storage/goog4_request`;
  const text = [ALGORITHM, time, scope, createHash("sha256").update(canonical).digest("hex")].join(
    "\n",
  );
  let digest: Buffer = Buffer.from(`GOOG4${key.secretAccessKey}`);
  for (const step of [...scope.split("/"), text])
    digest = createHmac("sha256", digest).update(step).digest();
  const authorization = `${ALGORITHM} Credential=${key.accessKeyId}/${scope}, SignedHeaders=${names}, Signature=${digest.toString("hex")}`;
  return { ...signed, "content-length": headers["content-length"], authorization };
}
