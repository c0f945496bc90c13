import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { parseDue, parseJobId } from "../../src/console/job-input.ts";
import { changeJobs, type Job, readBatch } from "../../src/console/jobs.ts";
import { byReason } from "../../src/console/reasons.ts";
import { ConsumedRecordSchema } from "../../src/gen/proglog/v1/record_pb.ts";

const jobs = (length: number, fields: Partial<Job> = {}): Job[] =>
  Array.from({ length }, (_, at) => ({ ...fields, offset: BigInt(at) }));

test("a long list is read up to a number of records or bytes, and can be continued", async () => {
  const endless = (records: Job[]) => (token: string) =>
    Promise.resolve({ records, nextPageToken: `${Number(token) + 1}` });
  assert.equal((await readBatch(endless(jobs(1_000)), "5")).nextPageToken, "15");
  const headers = [{ name: "large", value: new Uint8Array(2 ** 20) }];
  const record = create(ConsumedRecordSchema, { record: { headers } });
  assert.equal((await readBatch(endless(jobs(1, { record })), "")).records.length, 16);
  assert.equal((await readBatch(endless([]), "0")).nextPageToken, "64");
});

test("reasons are grouped by their first line, and a postponement is not called a failure", () => {
  const all = [
    ...jobs(1, { attempts: 0, dueTimeUnixUs: 1n }),
    ...jobs(1, { attempts: 0 }),
    ...jobs(1, { attempts: 1, dueTimeUnixUs: 1n }),
    ...["down", "down\r\n at a", "\ndown\n at b"].flatMap((reason) => jobs(1, { reason })),
  ];
  assert.deepEqual(
    byReason(all).map((one) => `${one.jobs.length} ${one.title}`),
    ["3 down", "2 Unknown reason", "1 Postponed without a failure"],
  );
});

test("reasons that differ in values are one group, and those that differ in a status are not", () => {
  const titles = (template: string, values: string[]) =>
    byReason(values.flatMap((value) => jobs(1, { reason: template.replace("…", value) }))).map(
      ({ title }) => title,
    );
  for (const [template, ...values] of [
    ["Order … not found", "17", "18", "404", "-1,000.5", "ord_9aX", '"a \\" b"', "'c'"],
    ["Can't find user …, won't retry", "0b9e2c1a-face-4bad-beef-0123456789ab", "zoë+a@example.com"],
    ["connect ECONNREFUSED … after 3 tries", "192.0.2.1:25", "[2001:db8::a]:25", "::1"],
    ["HTTP 404 for …", "https://example.com/a?b", "2030-01-01T10:00:00.5Z"],
  ] as const)
    assert.deepEqual(titles(template, values), [template]);
  for (const template of [
    "HTTP …",
    "HTTP/1.1 …",
    "failed with status code …",
    "HTTPError: … Client Error",
    "HTTP Error …: no",
    'API: {"status":…}',
    "exit code …",
    "Request failed (…)",
    "E…Error",
    '"message …"',
  ])
    assert.equal(titles(template, ["404", "500"]).length, 2, template);
});

test("a job is named by its position or by an idempotency key of the same topic", () => {
  const texts = ["17", "3:17", "a.b~3:17:99", "a.b:17:99", "other:17:99", "-1", "9".repeat(30)];
  const read = texts.map((text) => Object.values(parseJobId(text, "a.b") ?? {}).join());
  assert.deepEqual(read, [",17,0", "3,17,0", "3,17,99", ",17,99", "", "", ""]);
});

test("a job is also named by the ID that the libraries give it", () => {
  const read = ["0-17", "3-17-99"].map((text) => Object.values(parseJobId(text, "a") ?? {}).join());
  assert.deepEqual(read, ["0,17,0", "3,17,99"]);
});

test("a job's new time is a delay or lies in the future", () => {
  const now = new Date(2030, 0, 1, 12);
  assert.equal(parseDue("13:00", now).value, BigInt(now.getTime() + 3_600_000) * 1_000n);
  const delays = ["Now", "in 10m", "1h"].map((text) => parseDue(text, now));
  assert.deepEqual(
    delays.map((due) => due.case === "delay" && due.value.seconds),
    [0n, 600n, 3_600n],
  );
  for (const text of ["11:00", "10m ago", "17", " ", "in 1M", "2099-02-31"])
    assert.throws(() => parseDue(text, now), RangeError, text);
});

test("a change is split by partition and size, and counts what was late or has failed", async () => {
  const error = new Error("no leader");
  const calls: string[] = [];
  const all = [...jobs(2, { partition: 0 }), ...jobs(10_003, { partition: 1 })];
  const changed = await changeJobs("mails", all, (topic, { length }) => {
    calls.push(`${topic} ${length}`);
    return topic === "mails~0" ? Promise.reject(error) : Promise.resolve({ count: length - 2 });
  });
  assert.deepEqual(calls, ["mails~0 2", "mails~1 10000", "mails~1 3"]);
  assert.deepEqual(changed, { doneCount: 9_999, lateCount: 4, unknownCount: 2, error });
});
