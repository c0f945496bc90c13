import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, ConnectError, createClient, createRouterTransport } from "@connectrpc/connect";
import { type RowOrder, readGroupRows, selectRows } from "../../src/console/all-groups.ts";
import { GroupService } from "../../src/gen/proglog/v1/group_service_pb.ts";

const transport = createRouterTransport(({ service }) =>
  service(GroupService, {
    listGroups({ topic, pageToken }) {
      if (topic === "deleted") throw new ConnectError("no topic", Code.NotFound);
      if (topic === "down") throw new ConnectError("no leader", Code.Unavailable);
      return pageToken === ""
        ? { groups: [{ name: "idle", status: {} }], nextPageToken: "2", mayHaveKafkaGroups: true }
        : { groups: [{ name: "mailer", status: { lagRecords: 1n, asideRecords: 1 } }] };
    },
    listKafkaGroups: () => ({ groups: [{ name: "flink", lagRecords: 9n }] }),
  }),
);

test("groups of both kinds are sorted and filtered, and an unreadable topic stays listed", async () => {
  const groups = createClient(GroupService, transport);
  const read = (name: string) =>
    readGroupRows(
      groups,
      { name, id: 1n, partitionCount: 1, isByKey: true },
      new AbortController().signal,
    );
  const rows = (await Promise.all(["clicks", "deleted", "down"].map(read))).flat();
  const names = (text: string, order: RowOrder) =>
    selectRows(rows, text, order).map((row) => (row.kind === "gap" ? row.topic : row.group).name);
  assert.deepEqual(names("", "dead"), ["mailer", "flink", "down", "idle"]);
  assert.deepEqual(names("", "lag"), ["flink", "mailer", "down", "idle"]);
  assert.deepEqual(names("LICK", "name"), ["idle", "mailer", "flink"]);
  assert.deepEqual(names("ail", "name"), ["mailer"]);
});
