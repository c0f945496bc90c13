import assert from "node:assert/strict";
import { toJson } from "@bufbuild/protobuf";
import type { Client } from "@connectrpc/connect";
import {
  type Group,
  type GroupService,
  GroupSettingsSchema,
  Outcome,
  ReachedLimitSchema,
  type ReceiveResponse,
} from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { failsWith } from "../../support/in-process/api.ts";
import {
  type Delivered,
  type GroupProgress,
  type MemberCall,
  microsecondsOf,
  microsecondsOfTimestamp,
  type ReleasedGroup,
  type ReleasedTopic,
} from "./released-folder.ts";

type Groups = Client<typeof GroupService>;

/** Compares all groups of a topic. */
export async function compareGroups(groups: Groups, topic: ReleasedTopic): Promise<void> {
  const wanted = topic.groups ?? [];
  const { groups: found } = await groups.listGroups({ topic: topic.name });
  assert.deepEqual(
    found.map(({ name }) => name),
    wanted.map(({ name }) => name),
  );
  for (const [at, group] of found.entries()) {
    const { name, createTime, settings, status, aside = [] } = wanted[at] ?? assert.fail();
    const title = `${topic.name}/${name}`;
    assert.equal(microsecondsOfTimestamp(group.createTime), microsecondsOf(createTime), title);
    assert.ok(group.settings !== undefined);
    assert.deepEqual(toJson(GroupSettingsSchema, group.settings), settings, title);
    const { lagRecords: newRecords = 0, ...progress } = status;
    assert.deepEqual(progressOf(group), progress, title);
    checkLag(group, newRecords, title);
    assert.deepEqual(await asideOf(groups, topic.name, name), aside, title);
  }
}

/** A record may be counted both as waiting and as blocked, but only once in the lag. */
function checkLag({ status }: Group, newRecords: number, title: string): void {
  assert.ok(status !== undefined);
  const least = newRecords + status.inFlightRecords + status.waitingRecords;
  const most = least + Number(status.blockedRecords ?? status.keysBehind);
  const lag = Number(status.lagRecords);
  assert.ok(least <= lag && lag <= most, `${title}: ${lag} is not from ${least} to ${most}`);
}

async function asideOf(groups: Groups, topic: string, group: string) {
  const found: [offset: number, attempts: number, reason: string][] = [];
  let pageToken = "";
  do {
    const page = await groups.listAside({ topic, group, pageToken });
    for (const { offset, attempts, reason } of page.records) {
      found.push([Number(offset), attempts, reason]);
    }
    pageToken = page.nextPageToken;
  } while (pageToken !== "");
  return found;
}

/** Without what is 0 or not set. */
function progressOf({ status }: Group): GroupProgress {
  assert.ok(status !== undefined);
  const limit = ReachedLimitSchema.value[status.reachedLimit]?.localName;
  const { blockingOffset } = status;
  const counts = {
    position: Number(status.position),
    oldestOpenOffset: Number(status.oldestOpenOffset),
    inFlightRecords: status.inFlightRecords,
    waitingRecords: status.waitingRecords,
    asideRecords: status.asideRecords,
    keysBehind: status.keysBehind,
    activeMembers: status.activeMembers,
    overtakenRecords: Number(status.overtakenRecords),
  };
  return {
    ...Object.fromEntries(Object.entries(counts).filter(([, count]) => count > 0)),
    ...(status.moving && { moving: true }),
    ...(status.reachedLimit > 0 && {
      reachedLimit: limit as NonNullable<GroupProgress["reachedLimit"]>,
    }),
    ...(blockingOffset !== undefined && { blockingOffset: Number(blockingOffset) }),
  };
}

/** Makes a call of a member that the older version knew. */
export async function callAsMember(groups: Groups, call: MemberCall): Promise<void> {
  const { done, outcome, ...member } = call;
  const [deliveryId, ...offsets] = done ?? [];
  const settlements = [{ deliveryId: deliveryId ?? 0n, offsets, outcome: Outcome.DONE }];
  const answer = done ? groups.settle({ ...member, settlements }) : groups.receive(member);
  if (typeof outcome === "string") {
    await failsWith(answer, outcome);
    return;
  }
  const found = await answer;
  const title = `${call.group}, ${call.member}`;
  if ("records" in found) assert.deepEqual(deliveredOf(found), outcome, title);
  else assert.deepEqual(found.lostOffsets.map(Number), outcome, title);
}

function deliveredOf({ records }: ReceiveResponse): Delivered[] {
  return records.map(({ record, attempt }) => {
    const offset = Number(record?.offset);
    return attempt === 1 ? offset : [offset, attempt];
  });
}

/** Works off all that a new member of the group gets. */
export async function workOff(
  groups: Groups,
  topic: ReleasedTopic,
  { name: group, left, fencingToken = 0n }: ReleasedGroup,
): Promise<void> {
  const member = { topic: topic.name, group, member: "of-a-later-version" };
  const title = `${topic.name}/${group}`;
  if (typeof left === "string") {
    await failsWith(groups.receive(member), left);
    return;
  }
  const found: Delivered[] = [];
  for (;;) {
    const answer = await groups.receive({ ...member, maxRecords: 1_000 });
    if (answer.records.length === 0) break;
    found.push(...deliveredOf(answer));
    if (fencingToken > 0n) assert.ok(answer.fencingToken > fencingToken, title);
    const offsets = answer.records.map(({ record }) => record?.offset ?? 0n);
    const settlement = { deliveryId: answer.deliveryId, offsets, outcome: Outcome.DONE };
    const { lostCount } = await groups.settle({ ...member, settlements: [settlement] });
    assert.equal(lostCount, 0, title);
  }
  const offsetOf = (one: Delivered) => (typeof one === "number" ? one : one[0]);
  found.sort((one, other) => offsetOf(one) - offsetOf(other));
  assert.deepEqual(found, left, title);
}
