import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually } from "../support/eventually.ts";
import { request } from "../support/in-process/ports.ts";
import { startServer } from "../support/in-process/start-server.ts";

test("each change of a consumer group is logged with its name, and its members' work is not", async (t) => {
  const { call, lines } = await startServer(t);
  const group = { topic: "default", group: "billing" };
  const calls = [
    ["CreateGroup", { settings: { holdsRetention: true } }],
    ["CreateGroup", {}],
    ["Receive", { member: "m", sequence: 1 }],
    ["UpdateGroup", { settings: { maxAttempts: 3 } }],
    ["MoveGroup", { offset: 0 }],
    ["RetryAside", {}],
    ["SkipAside", { offsets: [0] }],
    ["DeleteGroup", {}],
  ] as const;
  for (const [method, fields] of calls)
    await call(`GroupService/${method}`, { ...group, ...fields });
  const changes = () => lines.filter(({ outcome }) => outcome !== undefined);
  await eventually("the audit entry of the deletion", () =>
    changes().some(({ method }) => `${method}`.endsWith("DeleteGroup")),
  );
  assert.deepEqual(
    changes().map(
      ({ method, subject, group, outcome }) =>
        `${`${method}`.split("/")[1]} ${subject} ${group} ${outcome}`,
    ),
    ["CreateGroup", "UpdateGroup", "MoveGroup", "RetryAside", "SkipAside", "DeleteGroup"].map(
      (method) => `${method} default billing done`,
    ),
  );
});

test("a write by a page of another origin is logged as refused", async (t) => {
  const { lines, port } = await startServer(t);
  const headers = { origin: "http://other.test" };
  const { status } = await request(port, "/streams/default", {
    method: "POST",
    body: "x",
    headers,
  });
  assert.equal(status, 403);
  const refused = lines.filter(({ message }) => message === "Refused a call");
  assert.deepEqual(
    refused.map(({ origin, reason }) => [origin, reason]),
    [["http://other.test", "ACCESS_DENIED"]],
  );
});
