import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { byReason, changeJobs, type Job, readBatch } from "../../src/console/jobs.ts";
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
});

test("reasons are grouped by their first line, and a postponement is not called a failure", () => {
  const all = [
    ...jobs(1, { attempts: 0, dueTimeUnixUs: 1n }),
    ...jobs(1, { attempts: 0 }),
    ...jobs(1, { attempts: 1, dueTimeUnixUs: 1n }),
    ...["down", "down\r\n at a", "\ndown\n at b"].flatMap((reason) => jobs(1, { reason })),
  ];
  assert.deepEqual(
    byReason(all).map(([reason, own]) => `${own.length} ${reason}`),
    ["3 down", "2 Unknown reason", "1 Postponed without a failure"],
  );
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
