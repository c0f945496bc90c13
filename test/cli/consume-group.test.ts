import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient, createRouterTransport } from "@connectrpc/connect";
import { commandHandler } from "../../src/cli/consume/exec.ts";
import { consumeGroup } from "../../src/cli/consume/group-worker.ts";
import type { CommandContext } from "../../src/cli/context.ts";
import type { ServerConnection } from "../../src/cli/server-connection.ts";
import { GroupService, Outcome } from "../../src/gen/proglog/v1/group_service_pb.ts";

test("an answer without records is the end only when the next one has none either", async () => {
  // The first is that of a server that stops.
  const answers: bigint[][] = [[], [0n, 1n], [], [2n], [], [], [3n]];
  const transport = createRouterTransport(({ service }) => {
    service(GroupService, {
      receive() {
        const offsets = answers.shift() ?? [];
        const records = offsets.map((offset) => ({ record: { offset, record: {} }, attempt: 1 }));
        const leaseEndsAfter = { seconds: 30n, nanos: 0 };
        return { records, deliveryId: BigInt(records.length), leaseEndsAfter };
      },
      settle: () => ({}),
    });
  });
  const groups = createClient(GroupService, transport);
  const server = { groups, callOptions: { timeoutMs: 5_000 } } as unknown as ServerConnection;
  const stdout = { watch: () => () => {}, flush: async () => {} };
  const { signal: interrupted } = new AbortController();
  const context = { stdout, interrupted, say() {} } as unknown as CommandContext;
  const printed: number[] = [];
  await consumeGroup(server, context, {
    topic: "t",
    group: "g",
    handling: undefined,
    isFollowing: false,
    countMax: Number.POSITIVE_INFINITY,
    format: ({ offset }) => printed.push(offset),
  });
  assert.deepEqual(printed, [0, 1, 2]);
});

test("a mistyped command ends the worker and gives its record back, unless an earlier one has run", async () => {
  for (const [command, outcomes] of [
    ["no-such-command-here", [Outcome.RELEASED]],
    ['test "$PROGLOG_OFFSET" = 0 || no-such-command-here', [Outcome.DONE, Outcome.FAILED]],
  ] as const) {
    const settled: Outcome[] = [];
    let next = 0n;
    const note = (settlements: readonly { readonly outcome: Outcome }[]) => {
      settled.push(...settlements.map(({ outcome }) => outcome));
    };
    const transport = createRouterTransport(({ service }) => {
      service(GroupService, {
        receive({ settlements }) {
          note(settlements);
          const record = { record: { offset: next, record: {} }, attempt: 1 };
          next += 1n;
          const leaseEndsAfter = { seconds: 30n, nanos: 0 };
          return { records: next > 2n ? [] : [record], deliveryId: next, leaseEndsAfter };
        },
        settle({ settlements }) {
          note(settlements);
          return {};
        },
      });
    });
    const groups = createClient(GroupService, transport);
    const server = { groups, callOptions: { timeoutMs: 5_000 } } as unknown as ServerConnection;
    const stdout = { watch: () => () => {}, flush: async () => {} };
    const { signal: interrupted } = new AbortController();
    const streams = ["ignore", "ignore", "ignore"];
    const context = { stdout, interrupted, streams, say() {} } as unknown as CommandContext;
    const consuming = consumeGroup(server, context, {
      topic: "t",
      group: "g",
      handling: {
        handler: commandHandler(command, context.streams),
        concurrency: 1,
        timeLimitMs: undefined,
        permanentCodes: [],
      },
      isFollowing: false,
      countMax: Number.POSITIVE_INFINITY,
      format() {},
    });
    await assert.rejects(consuming, { name: "CommandError" });
    assert.deepEqual(settled, outcomes);
  }
});
