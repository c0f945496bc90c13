import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { openStore } from "../../../src/archive/stores/target.ts";
import { setAwsVariables } from "../../support/aws-variables.ts";
import { collect } from "../../support/collect.ts";
import { FakeBucket, MODIFIED } from "../../support/fake-bucket.ts";
import { keysOf } from "../../support/suites/archive-store-suite.ts";

const END = "<IsTruncated>false</IsTruncated>";
const MORE = "<IsTruncated>true</IsTruncated>";
const token = (text: string) => `${MORE}<NextContinuationToken>${text}</NextContinuationToken>`;
const object = (key: string) => `<Contents><Key>${key}</Key><Size>1</Size>${MODIFIED}</Contents>`;
const page = (...parts: string[]) => `<ListBucketResult>${parts.join("")}</ListBucketResult>`;

async function open(t: TestContext, pages: readonly string[]) {
  const bucket = await FakeBucket.start();
  setAwsVariables({
    AWS_ENDPOINT_URL_S3: bucket.address,
    AWS_ACCESS_KEY_ID: "id",
    AWS_SECRET_ACCESS_KEY: "secret",
    AWS_MAX_ATTEMPTS: "1",
  });
  const store = await openStore("s3://backups/x");
  t.after(() => Promise.all([store.close(), bucket.stop()]));
  for (const body of pages) bucket.faults.push((_, response) => void response.end(body));
  return { store, bucket };
}

async function list(t: TestContext, pages: readonly string[]): Promise<readonly string[]> {
  return await keysOf((await open(t, pages)).store);
}

const A = object("x/a");
const B = object("x/b");

const PARTIAL: readonly (readonly [string, RegExp, ...string[]])[] = [
  ["no token", /s3:\/\/backups\/x\/ completely: .* has no continuation token/, page(MORE)],
  ["an empty token", /has no continuation token/, page(token(""))],
  ["an ignored marker", /repeats an earlier page/, page(A, MORE), page(A, MORE)],
  ["a cycle of tokens", /earlier continuation/, ...["1", "2", "1"].map((one) => page(token(one)))],
  ["an ignored token", /repeats an earlier page/, page(A, token("1")), page(A, token("2"))],
  ["too few entries", /only 1 of its 2 entries/, page(A, "<KeyCount>2</KeyCount>", END)],
  ["no key", /without a key/, page(A, "<Contents><Size>1</Size></Contents>", END)],
  ["encoded keys", /without the requested prefix/, page(object("x%2Fa"), END)],
  [
    "a directory",
    /instead of its objects/,
    page("<CommonPrefixes><Prefix>x/a/</Prefix></CommonPrefixes>", END),
  ],
  ["a cut page", /valid S3 response/, page(A, token("1")), `<ListBucketResult>${END}${B}`],
  ["no end", /valid S3 response/, page(A, token("1")), page(B)],
];

for (const [name, message, ...pages] of PARTIAL) {
  test(`a listing with ${name} fails`, async (t) => {
    await assert.rejects(list(t, pages), { reason: "ARCHIVE_UNAVAILABLE", message });
  });
}

test("empty pages, markers of directories and a low count are accepted", async (t) => {
  const pages = [
    page(object("x/"), A, "<KeyCount>0</KeyCount>", token("1")),
    page(token("2")),
    page(object("x/"), B, END, "<NextContinuationToken>2</NextContinuationToken>"),
  ];
  assert.deepEqual(await list(t, pages), ["a", "b"]);
});

test("a service without continuation tokens is paged with markers", async (t) => {
  const pages = [page(A, MORE), page(B, MORE), page(object("x/c"), END)];
  const { store, bucket } = await open(t, pages);
  assert.deepEqual(await keysOf(store), ["a", "b", "c"]);
  const markers = bucket.requests.map((request) => /marker=x%2F(\w)/.exec(request)?.[1]);
  assert.deepEqual(markers, [undefined, "a", "b"]);
});

test("an object without a modification time is listed as the newest one", async (t) => {
  const { store } = await open(t, [page(A.replace(MODIFIED, ""), B, END)]);
  const timesMs = (await collect(store.list(""))).map(({ modifiedMs }) => modifiedMs);
  assert.deepEqual(timesMs, [Date.UTC(2026, 0), Date.UTC(2026, 0)]);
});
