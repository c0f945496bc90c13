import { LIST_GROUPS, METADATA } from "../../../../src/kafka/gen/messages.ts";
import { describe } from "../../../kafka/support/admin.ts";
import { fetchFrom } from "../../../kafka/support/batches.ts";
import { GROUP_RESOURCE, ShareMember } from "../../../kafka/support/shares.ts";
import { type Checks, type Json, listOf, objectOf, pick, print, type Session } from "../session.ts";

/*
 * Release 0.10.0, revision 926748b2, wrote these fixtures at feature level 14. `crash.tar.gz` is a data directory after
 * SIGKILL: the first half of its history is in checkpoints, and the second half only in the journal. `archive.tar.gz` has a
 * backup after each half. Each half did the following:
 *
 * - Of four records in `jobs`, the first became a dead letter and the others failed. The third was then canceled, and the
 *   fourth was retried early and completed.
 * - Of two delayed records in `later`, the first was canceled.
 * - `grown`, which was created with one partition, got another one, and a record in each partition.
 * - A share group with the name of its topic accepted offset 0, rejected offset 1, and did not fetch offset 2.
 * - `stamped`, which has `LogAppendTime`, got a record.
 */

const JOBS = { topic: "jobs", group: "Mailer" };
const SHARE_GROUPS = ["First", "Second"];
const FAILURE = ["offset", "attempts", "reason", "member", "failTimeUnixUs"];

function list(session: Session, method: string, request: Json, fields: readonly string[]) {
  return session.call(`GroupService/${method}`, request, ({ records }) =>
    listOf(records).map((record) => pick(record, ...fields)),
  );
}

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  async *"dead letters have the details of their failure"(session) {
    yield list(session, "ListAside", JOBS, FAILURE);
  },
  async *"a group has more than 100 attempts"(session) {
    yield session.call("GroupService/GetGroup", JOBS, ({ group }) => [
      pick(objectOf(group)["settings"], "maxAttempts"),
    ]);
  },
  async *"canceled delayed records stay canceled"(session) {
    yield list(session, "ListDelayed", { topic: "later" }, ["offset", "dueTimeUnixUs"]);
  },
  async *"a grown topic grows again, and its group reads all partitions"(session) {
    // The group orders by key, so it must catch up first.
    const earlier = await session.cli("consume", "grown", "--group", "all");
    await session.cli("topic", "add-partitions", "grown", "--total", "4");
    await session.cli("produce", "grown", "--partition", "3", "-m", "Third 3");
    yield [...earlier, ...(await session.cli("consume", "grown", "--group", "all"))].toSorted();
  },
  async *"Kafka's clients see the append times"(session) {
    const { records } = await fetchFrom(await session.kafka(), "stamped", 0);
    yield records.map((record) => print(pick(record, "value", "timeMs")));
  },
  async *"rejected records of share groups are dead letters"(session) {
    for (const name of SHARE_GROUPS)
      yield list(session, "ListAside", { topic: name, group: name }, ["offset", "reason"]);
  },
};

async function* continueShareGroups(session: Session) {
  for (const name of SHARE_GROUPS) {
    const member = new ShareMember(await session.kafka(), name, "next");
    await member.join(name);
    yield member.fetch({}, { maxWaitMs: 60_000 });
  }
}

export const OPENED_CHECKS: Checks = {
  async *"records that await a retry have the details of their failure"(session) {
    yield list(session, "ListRetrying", JOBS, FAILURE);
  },
  async *"a grown topic has its first UUID"(session) {
    const { topics } = await (await session.kafka()).call(METADATA, {
      topics: [{ name: "grown" }],
    });
    yield topics.map(({ topicId }) => topicId);
  },
  async *"share groups and their configs"(session) {
    const client = await session.kafka();
    const { groups } = await client.call(LIST_GROUPS, {});
    yield groups.map(({ groupId, groupType }) => `${groupId} ${groupType}`).sort();
    for (const name of SHARE_GROUPS) {
      const { all } = await describe(client, name, GROUP_RESOURCE);
      yield print(pick(all, "proglog.order", "share.delivery.count.limit"));
    }
  },
  "share groups continue": continueShareGroups,
};

export const RESTORED_CHECKS: Checks = {
  async *"records still await their retry"(session) {
    yield list(session, "ListRetrying", JOBS, ["offset", "attempts"]);
  },
  "share groups continue": continueShareGroups,
};
