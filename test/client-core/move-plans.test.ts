import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
import { planMove } from "../../src/client-core/move-plans.ts";
import { ErrorInfoSchema } from "../../src/gen/google/rpc/error_details_pb.ts";
import { MoveGroupResponseSchema } from "../../src/gen/proglog/v1/group_service_pb.ts";

/** Plans a move to offset 7 at a server that refuses to count with this reason. */
function planAtServer(reason: string) {
  const details = [{ desc: ErrorInfoSchema, value: { reason } }];
  const moveGroup = async ({ validateOnly }: { validateOnly?: boolean }) => {
    if (validateOnly) throw new ConnectError(reason, Code.InvalidArgument, undefined, details);
    return create(MoveGroupResponseSchema, { offset: 7n });
  };
  return planMove({ moveGroup }, { topic: "t", group: "g", start: { case: "offset", value: 7n } });
}

test("a server of the previous release moves a group, and the skipped jobs are unknown", async () => {
  const plan = await planAtServer("FIELD_UNKNOWN");
  assert.equal(plan.skippedRecords, undefined);
  assert.equal((await plan.move()).offset, 7n);
});

test("any other failure to count ends the plan", async () => {
  await assert.rejects(planAtServer("OFFSET_OUT_OF_RANGE"), /OFFSET_OUT_OF_RANGE/);
});
