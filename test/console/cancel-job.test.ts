import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, ConnectError, createClient, createRouterTransport } from "@connectrpc/connect";
import { cancellation } from "../../src/console/cancel-job.ts";
import { ErrorInfoSchema } from "../../src/gen/google/rpc/error_details_pb.ts";
import { GroupService } from "../../src/gen/proglog/v1/group_service_pb.ts";

/** Cancels a delayed job on a server whose CancelJob fails, and whose CancelDelayed succeeds. */
async function countAfter(code: Code, reason: string): Promise<number> {
  const details = [{ desc: ErrorInfoSchema, value: { reason } }];
  const transport = createRouterTransport(({ service }) =>
    service(GroupService, {
      listGroups: () => ({ groups: [{ name: "mailer" }] }),
      cancelJob: () => Promise.reject(new ConnectError(reason, code, undefined, details)),
    }),
  );
  const ofSeveral = () => Promise.resolve({ count: 1 });
  const { changeOne } = cancellation(createClient(GroupService, transport), undefined, ofSeveral);
  return (await changeOne("mails", [7n])).count;
}

test("a job that is no longer delayed is not counted, and other failures are reported", async () => {
  assert.equal(await countAfter(Code.FailedPrecondition, "JOB_NOT_DELAYED"), 0);
  await assert.rejects(countAfter(Code.PermissionDenied, "ACCESS_DENIED"), /ACCESS_DENIED/);
});
