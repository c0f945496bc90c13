/** Share groups: deliveries, acknowledgements, sessions and administration. */
import assert from "node:assert/strict";
import * as APIS from "../../../../../src/kafka/gen/messages.ts";
import { alter } from "../../../../kafka/support/admin.ts";
import { GROUP_RESOURCE, ShareMember } from "../../../../kafka/support/shares.ts";
import { WireClient } from "../../../../kafka/support/wire-client.ts";
import { outcome, type Scenario, type ServerUnderTest, settled } from "./scenario.ts";

export const SHARE_SCENARIOS: readonly Scenario[] = [
  scenario("share acknowledgements", acknowledge),
  scenario("share keys", deliverKeys),
  scenario("share administration", administer),
];

/** Well above the first retry delay, and well below a lease. */
const WAIT = { maxWaitMs: 5_000 };

/** Kafka needs UUIDs in this notation. */
const MEMBER_IDS = ["c2hhcmUtbWVtYmVyLTAwMQ", "c2hhcmUtbWVtYmVyLTAwMg"] as const;

interface Queue {
  /** Of the topic and of the group. */
  readonly name: string;
  readonly first: ShareMember;
  readonly second: ShareMember;
}

function scenario(
  title: string,
  use: (server: ServerUnderTest, queue: Queue) => Promise<void>,
): Scenario {
  return {
    name: title,
    async run(server) {
      const name = await server.create(title.replace(" ", "-"));
      const [client, other] = [
        await WireClient.connect(server.address),
        await WireClient.connect(server.address),
      ];
      const [first, second] = [
        new ShareMember(client, name, MEMBER_IDS[0]),
        new ShareMember(other, name, MEMBER_IDS[1]),
      ];
      try {
        await alter(
          client,
          name,
          { "share.auto.offset.reset": "earliest" },
          { resourceType: GROUP_RESOURCE },
        );
        for (const member of [first, second])
          assert.equal(
            await settled(
              1,
              async () => (await member.join(name)).assignment?.topicPartitions.length,
            ),
            1,
          );
        await use(server, { name, first, second });
      } finally {
        client.close();
        other.close();
      }
    },
  };
}

async function delivery(member: ShareMember): Promise<string> {
  const records = await member.fetch({}, WAIT);
  return records.map((one) => `offset ${one.replace("#", " (attempt ")})`).join(", ") || "nothing";
}

/** Kafka loads the state of a partition during its first fetches. */
async function firstDelivery(member: ShareMember): Promise<string> {
  let found = "";
  await settled(true, async () => {
    found = await delivery(member);
    return found !== "nothing";
  });
  return found;
}

async function acknowledge(server: ServerUnderTest, { first, name, second }: Queue): Promise<void> {
  const note = async (title: string, code: Promise<number>) =>
    server.note(title, outcome({ errorCode: await code }));
  await server.append(name, ["a", "b", "c", "d"]);
  await note("Acknowledging without a share session", second.acknowledge({}, 1));
  await note("Opening a share session with ShareAcknowledge", second.acknowledge({}, 0));
  server.note("The first delivery of records without keys", await firstDelivery(first));
  server.note("Another member gets leased records", (await second.fetch()).length > 0);
  await note("Accepting another member's record", second.acknowledge({ 0: "accept" }));
  await note(
    "Accepting, releasing and rejecting",
    first.acknowledge({ 0: "accept", 1: "release", 2: "reject" }),
  );
  await note("Accepting a rejected record", first.acknowledge({ 2: "accept" }));
  await note("Accepting a record twice", first.acknowledge({ 0: "accept" }));
  await note("Accepting an offset beyond the end", first.acknowledge({ 9: "accept" }));
  await note("Renewing a lease", first.acknowledge({ 3: "renew" }));
  server.note("The delivery after a release", await delivery(second));
  await note("Closing a share session", first.acknowledge({}, -1));
  server.note("The delivery after a member has closed its session", await firstDelivery(second));
  await note("A wrong epoch of a share session", second.acknowledge({}, 1_000));
}

async function deliverKeys(server: ServerUnderTest, { first, name }: Queue): Promise<void> {
  await server.append(name, [
    { key: "key", value: "a" },
    { key: "key", value: "b" },
  ]);
  server.note("The first delivery of two records with one key", await firstDelivery(first));
}

async function administer(server: ServerUnderTest, { first, name, second }: Queue): Promise<void> {
  const groupId = name;
  const topics = [{ topicName: name, partitions: [{ startOffset: 1 }] }];
  const noteState = async (when: string) => {
    const [group] = (await server.call(APIS.SHARE_GROUP_DESCRIBE, { groupIds: [groupId] })).groups;
    server.note(
      `Describing a share group ${when}`,
      outcome(group, `${group?.groupState} ${group?.members.length}`),
    );
    server.note(
      `Moving a share group ${when}`,
      outcome(await server.call(APIS.ALTER_SHARE_GROUP_OFFSETS, { groupId, topics })),
    );
    const { results } = await server.call(APIS.DELETE_GROUPS, { groupsNames: [groupId] });
    server.note(`Deleting a share group ${when}`, outcome(results[0]));
  };
  const heartbeat = async (fields: Partial<APIS.ShareGroupHeartbeatRequest>) =>
    outcome(
      await server.call(APIS.SHARE_GROUP_HEARTBEAT, {
        groupId,
        memberId: MEMBER_IDS[0],
        ...fields,
      }),
    );
  await server.append(name, ["a", "b", "c"]);
  await firstDelivery(first);
  await first.acknowledge({ 0: "accept", 2: "accept" });
  const { groups } = await server.call(APIS.DESCRIBE_SHARE_GROUP_OFFSETS, {
    groups: [{ groupId, topics: null }],
  });
  server.note("The lag of a share group", groups[0]?.topics[0]?.partitions[0]?.lag);
  server.note("A share member with a future epoch", await heartbeat({ memberEpoch: 1_000 }));
  server.note("An unknown share member", await heartbeat({ memberId: "unknown", memberEpoch: 1 }));
  server.note("A share member without topics", await heartbeat({ subscribedTopicNames: [] }));
  server.note(
    "A share group's ID with a space",
    await heartbeat({ groupId: "a b", subscribedTopicNames: [name] }),
  );
  await noteState("with members");
  await first.acknowledge({}, -1);
  await Promise.all([first.leave(), second.leave()]);
  await noteState("without members");
  await noteState("that does not exist");
}
