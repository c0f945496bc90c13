import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import type { RequestContext } from "../../../src/service/context.ts";
import { REQUEST_LIMITS, TRANSACTION_PARTITIONS_MAX } from "../../../src/service/limits.ts";
import { CommitPlan } from "../../../src/service/transactions/commit-plan.ts";

/** Plans a transaction with a condition on each of `count` topics. */
function plan(count: number) {
  const view = {
    partitioned() {},
    confirmCatalogue() {},
    transactions: { partitionIdOf: Number },
  } as unknown as ConstructorParameters<typeof CommitPlan>[0];
  const conditions = Array.from({ length: count }, (_, at) => ({
    topic: `${at}`,
    since: 0,
    keys: [],
  }));
  return new CommitPlan(view, { id: "1", appends: [], conditions }, REQUEST_LIMITS).parts(
    new AbortSource() as unknown as RequestContext,
  );
}

test("a transaction may use the largest number of partitions, and no more", async () => {
  assert.equal((await plan(TRANSACTION_PARTITIONS_MAX)).length, TRANSACTION_PARTITIONS_MAX);
  await assert.rejects(plan(TRANSACTION_PARTITIONS_MAX + 1), /may use at most \d+ partitions/);
});
