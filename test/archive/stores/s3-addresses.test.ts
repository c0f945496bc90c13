import assert from "node:assert/strict";
import { readdir, readFile } from "node:fs/promises";
import { test } from "node:test";
import { S3Client } from "@aws-sdk/client-s3";
import { makeClient } from "../../../src/archive/stores/s3-client.ts";
import { googleHeaders } from "../../../src/archive/stores/s3-google.ts";
import { addressing } from "../../../src/archive/stores/s3-store.ts";

test("buckets are a part of the host at Amazon, and of the path elsewhere", () => {
  const { endpointProvider } = new S3Client({ region: "eu-west-1" }).config;
  const urlOf = (Bucket: string, Endpoint?: string): string => {
    const parameters = { Region: "eu-west-1", Bucket, Endpoint };
    return endpointProvider({ ...parameters, ...addressing(parameters) }).url.href;
  };
  assert.equal(urlOf("backups"), "https://backups.s3.eu-west-1.amazonaws.com/");
  assert.equal(urlOf("my.backups"), "https://s3.eu-west-1.amazonaws.com/my.backups");
  assert.equal(urlOf("backups", "http://minio:9000"), "http://minio:9000/backups");
  assert.equal(urlOf("backups", "https://example.com/s3/"), "https://example.com/s3/backups");
  // Some services show the address with the bucket in it, and a few take no other.
  assert.equal(urlOf("backups", "https://backups.example.com"), "https://backups.example.com/");
});

test("Google Cloud Storage and Cloudflare R2 get no CRC-32 header unless the operator asks for it", async (t) => {
  const names = ["AWS_ENDPOINT_URL_S3", "AWS_REQUEST_CHECKSUM_CALCULATION"] as const;
  const before = names.map((name) => process.env[name]);
  const set = (values: readonly (string | undefined)[]) => {
    for (const [at, name] of names.entries()) {
      if (values[at] === undefined) delete process.env[name];
      else process.env[name] = values[at];
    }
  };
  t.after(() => set(before));
  // Only the configuration is read: no request is sent.
  const checksumsOf = async (...values: string[]) => {
    set(values);
    return await (await makeClient("auto")).config.requestChecksumCalculation();
  };
  assert.equal(await checksumsOf("https://storage.googleapis.com"), "WHEN_REQUIRED");
  assert.equal(
    await checksumsOf("https://storage.googleapis.com", "when_supported"),
    "WHEN_SUPPORTED",
  );
  assert.equal(await checksumsOf("https://0a.eu.r2.cloudflarestorage.com"), "WHEN_REQUIRED");
  assert.equal(await checksumsOf("https://minio.example.com"), "WHEN_SUPPORTED");
});

test("a conditional write for Google has the signature that curl --aws-sigv4 goog:goog:auto:storage computes", () => {
  const headers = {
    host: "storage.example",
    "x-amz-date": "20261229T001959Z",
    "x-amz-content-sha256": "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
  };
  assert.equal(
    googleHeaders(
      { path: "/backups/head", headers },
      { accessKeyId: "ID", secretAccessKey: "secret" },
    )["authorization"],
    "GOOG4-HMAC-SHA256 Credential=ID/20261229/auto/storage/goog4_request, " +
      "SignedHeaders=host;x-goog-content-sha256;x-goog-date;x-goog-if-generation-match, " +
      "Signature=4e13c4f082ad3078491b2dfe0de2cec174c91b029a49ae1aa861850a08e48e8f",
  );
});

test("the client for buckets is loaded only when there is one", async () => {
  for (const path of await readdir("src", { recursive: true })) {
    if (!path.endsWith(".ts") || path.startsWith("archive/stores/s3-")) continue;
    const code = await readFile(`src/${path}`, "utf8");
    assert.doesNotMatch(
      code,
      /^import (?!type).*from "(@aws-sdk\/|[./]+(archive\/)?(stores\/)?s3-)/m,
      path,
    );
  }
});
