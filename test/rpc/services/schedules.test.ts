// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { encodeText } from "../../../src/base/bytes.ts";
import { GroupService } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { ScheduleTable } from "../../../src/topics/schedules/table.ts";
import { GRPC } from "../../support/in-process/api.ts";
import { startNodeApi } from "../../support/in-process/node-api.ts";

test("the schedules of all partitions are listed by name, and are deleted with their topic", async (t) => {
  const transport = GRPC.open((await startNodeApi(t)).port);
  const [groups, topics] = [
    createClient(GroupService, transport),
    createClient(TopicService, transport),
  ];
  const topic = "jobs";
  await topics.createTopic({ topic, settings: { partitions: 5 } });
  for (const name of "hgfedcba") await groups.registerSchedule({ topic, name });
  const pages: string[] = [];
  let pageToken = "";
  do {
    const page = await groups.listSchedules({ topic, pageSize: 3, pageToken });
    pages.push(page.schedules.map(({ name }) => name).join(""));
    pageToken = page.nextPageToken;
  } while (pageToken !== "");
  assert.deepEqual(pages, ["abc", "def", "gh"]);
  await topics.deleteTopic({ topic });
  await topics.createTopic({ topic });
  assert.deepEqual((await groups.listSchedules({ topic })).schedules, []);
});

test("an occurrence counts without a registration, and one with an invalid time does not", async (t) => {
  const transport = GRPC.open((await startNodeApi(t)).port);
  const [groups, topic] = [createClient(GroupService, transport), "default"];
  await groups.registerSchedule({ topic, name: "a", nextTimesUnixUs: [60_000_000n] });
  const times = ["soon", "soon", "1970-01-01T00:01:00Z", "9999-99-99T99:99:99Z"];
  await createClient(LogService, transport).produce({
    topic,
    records: times.map((time) => ({
      key: encodeText("schedule:a"),
      headers: [{ name: "scheduled-time", value: encodeText(time) }],
    })),
    recordOptions: times.map((id, index) => ({ id, index })),
  });
  const [one] = (await groups.listSchedules({ topic })).schedules;
  assert.deepEqual(
    [one?.lastRunTimeUnixUs, one?.lastOffset, one?.nextRunTimeUnixUs, one?.overdue],
    [60_000_000n, 1n, undefined, false],
  );
});

test("a table of schedules is bounded, and a restore forgets later occurrences", () => {
  const table = new ScheduleTable();
  const register = (name: string, at: number) =>
    table.register({
      name,
      cron: `${at}`,
      timeZone: "UTC",
      startTimeUs: 0,
      nextTimesUs: [],
      found: { timeUs: at, offset: at },
      mayRevert: false,
    }).kind;
  for (let at = 0; at < 1_000; at += 1) register(`${at}`, 1);
  assert.equal(register("further", 1), "refused");
  for (let at = 2; at <= 20; at += 1) assert.equal(register("0", at), "schedule");
  const { replaced, occurrences } = table.restored(20).get("0") ?? assert.fail();
  assert.deepEqual([replaced.length, occurrences.map(({ offset }) => offset)], [8, [18, 19]]);
  for (const { name } of table.all()) table.delete(name);
  assert.equal(table.memoryBytes, 0);
});
