/** The steps for clients that have a share consumer. */
import assert from "node:assert/strict";
import { alter } from "../../../kafka/support/admin.ts";
import { GROUP_RESOURCE } from "../../../kafka/support/shares.ts";
import { WireClient } from "../../../kafka/support/wire-client.ts";
import { eventually } from "../../../support/eventually.ts";
import type { Session, Step } from "./step.ts";
import type { Servers } from "./steps.ts";

const needs = "share groups";

export const SHARE_STEP: Step<Servers> = {
  name: "share group",
  needs,
  run: (session, servers) => acceptInOrder(session, servers, 6, 3),
};

export const MORE_SHARE_STEPS: readonly Step<Servers>[] = [
  // With one record for each long poll, the driver would not finish within its time limit.
  {
    name: "one key",
    needs,
    run: (session, servers) => acceptInOrder(session, servers, 1, 40, 3_000),
  },
  { name: "explicit", needs, run: acknowledge },
  { name: "after a rejection", needs, run: continueAfterRejection },
];

/** Creates a topic with these keys and values, and a consumer group that starts at the first of them. */
async function createQueue(
  { name }: Session,
  servers: Servers,
  records: readonly (readonly [string, string])[],
) {
  await servers.create(name, { partitions: 3 });
  for (const some of Map.groupBy(records, ([key]) => key).values())
    await servers.append(
      name,
      some.map(([key, value]) => ({ key: Buffer.from(key), value: Buffer.from(value) })),
    );
  const queue = { topic: name, group: name };
  await servers.node.calls.groups.createGroup({ ...queue, settings: { lease: { seconds: 600n } } });
  return queue;
}

async function acceptInOrder(
  session: Session,
  servers: Servers,
  keyCount: number,
  length: number,
  waitMs?: number,
): Promise<void> {
  const count = keyCount * length;
  const sent = Array.from(
    { length: count },
    (_, at) => [`key-${Math.floor(at / length)}`, `${at}`] as const,
  );
  const queue = await createQueue(session, servers, sent);
  const { records = [] } = await session.perform({
    operation: "share",
    group: queue.group,
    count,
    waitMs,
  });
  const byKey = records.toSorted((one, other) => `${one.key}`.localeCompare(`${other.key}`));
  assert.deepEqual(
    byKey.map(({ key, value }) => [key, value]),
    sent,
  );
  await eventually("the acknowledgements", async () => {
    const { group } = await servers.node.calls.groups.getGroup(queue);
    return group?.status?.lagRecords === 0n;
  });
}

async function acknowledge(session: Session, servers: Servers): Promise<void> {
  const queue = await createQueue(
    session,
    servers,
    ["renew", "release", "reject"].map((value) => ["key", value]),
  );
  const { records = [] } = await session.perform({
    operation: "share",
    group: queue.group,
    count: 4,
    explicit: true,
  });
  assert.deepEqual(
    records.map(({ value }) => value),
    ["renew", "release", "release", "reject"],
  );
  const { group } = await servers.node.calls.groups.getGroup(queue);
  assert.equal(Number(group?.status?.asideRecords), 1);
}

/** The consumer creates the group. */
async function continueAfterRejection(session: Session, servers: Servers): Promise<void> {
  const { name: group } = session;
  await servers.create(group, { partitions: 3 });
  await servers.append(
    group,
    ["reject", "release", "accept"].map((value) => ({
      key: Buffer.from("key"),
      value: Buffer.from(value),
    })),
  );
  const admin = await WireClient.connect(servers.node.address);
  await alter(
    admin,
    group,
    { "share.auto.offset.reset": "earliest" },
    { resourceType: GROUP_RESOURCE },
  ).finally(() => admin.close());
  const { records = [] } = await session.perform({
    operation: "share",
    group,
    count: 4,
    explicit: true,
  });
  assert.deepEqual(
    records.map(({ value }) => value),
    ["reject", "release", "release", "accept"],
  );
}
