import assert from "node:assert/strict";
import { test } from "node:test";
import { testJob } from "proglog/test-helpers";
import { mail, schema } from "./shop.ts";

test("a job fails while the mailer is down", async (t) => {
  t.mock.method(globalThis, "fetch", async () => new Response(null, { status: 503 }));
  const job = await testJob({ value: { id: 1, email: "ann@example.com" } }, { schema });
  await assert.rejects(async () => mail(job.record, job), /503/);
});
