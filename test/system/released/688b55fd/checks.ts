import assert from "node:assert/strict";
import { eventually, succeeds } from "../../../support/eventually.ts";
import { type Checks, objectOf, pick, type Session } from "../session.ts";

/*
 * Release 0.21.0, revision 688b55fd, wrote these fixtures at feature level 24. `crash.tar.gz` is a data directory after
 * SIGKILL: the topics `*-first` are in checkpoints, and the topics `*-second` only in the journal. `archive.tar.gz` has a
 * backup after each half, and records a retention of 100 years. Each half created these topics:
 *
 * - `erasing`, `plain` and `compacted` have ann/1 = a1 and a2, ann/2 = b1, bob/1 = c1 and c2, and a tombstone of ann/1.
 * - `erasing` has a prefix delimiter, and erases deleted keys: after 2 seconds in the first half, and 100 years in the second.
 * - `plain` has retention and a `compaction-max-lag` of a second. It continues with ann/1 = a3, and a deleted stream `room`.
 * - `compacted` has a `compaction-min-lag` of 100 years.
 * - `jobs` has retention, the jobs j0 and j1, and one that is delayed for a century. `group` and `queue` were created by the
 *   commands of these names, without flags. In `once`, j0 is a dead letter.
 */

const HALVES = ["first", "second"];
const KEYED = HALVES.flatMap((half) =>
  ["erasing", "plain", "compacted"].map((kind) => `${kind}-${half}`),
);
const GROUPS = HALVES.flatMap((half) =>
  ["group", "queue", "once"].map((group) => ({ topic: `jobs-${half}`, group })),
);

const read = async (session: Session, topic: string, ...flags: string[]) =>
  (await session.cli("consume", topic, "--format", "%o:%v\\n", ...flags)).join(" ");

async function* recordsByKey(session: Session) {
  for (const topic of KEYED) {
    const keys = ["ann/1", "ann/2", "bob/1", "room"];
    const histories = await Promise.all(keys.map((key) => read(session, topic, "--key", key)));
    yield `${topic}: ${histories.join(" | ")}`;
  }
}

async function* statesOfJobs(session: Session) {
  for (const group of GROUPS) {
    const states = [0, 1, 2].map((offset) =>
      session.call("GroupService/GetJob", { ...group, offset }, ({ job }) => [
        objectOf(job)["state"],
      ]),
    );
    yield `${group.topic} ${group.group}: ${(await Promise.all(states)).join(" ")}`;
  }
}

/** Returns when retention, compaction and erasure have each removed a record from a new topic. */
async function awaitBackgroundWork(session: Session) {
  const soon = ["--compaction-max-lag", "1s", "--conflict-window-records", "1"];
  const topics = {
    // Retention by age pauses if the data is more than an hour old.
    expires: ["--retention-bytes", "1", "--max-segment-records", "1"],
    compacts: ["--compaction", "on", ...soon],
    erases: ["--erase-deleted-keys", "on", ...soon],
  };
  for (const [topic, flags] of Object.entries(topics)) {
    await session.cli("topic", "create", topic, ...flags);
    await session.cli("job", "add", topic, "old", "--key", "k");
    await session.cli("produce", topic, "--key", "k", "--delete");
    await session.cli("job", "add", topic, "other", "--key", "other");
  }
  for (const topic of Object.keys(topics)) {
    // Retention may overtake a read.
    await eventually(
      `${topic} loses a record`,
      succeeds(async () => assert.doesNotMatch(await read(session, topic), /old/)),
    );
  }
}

export const OPENED_FLAGS = ["--retention-interval", "1s"];

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  "the records of each key": recordsByKey,
  async *"the records of a prefix"(session) {
    for (const half of HALVES) yield await read(session, `erasing-${half}`, "--key-prefix", "bob/");
  },
  async *"the settings of topics"(session) {
    for (const topic of KEYED) {
      yield session.call("TopicService/GetTopic", { topic }, (response) => [
        pick(
          objectOf(response["topic"])["settings"],
          "eraseDeletedKeys",
          "prefixDelimiter",
          "retentionAge",
        ),
      ]);
    }
  },
  async *"the settings of groups"(session) {
    for (const request of GROUPS) {
      yield session.call("GroupService/GetGroup", request, ({ group }) => [
        pick(objectOf(group)["settings"], "holdsRetention", "maxAttempts", "decodeGrace"),
      ]);
    }
  },
  "the states of jobs": statesOfJobs,
};

export const OPENED_CHECKS: Checks = {
  async *"the finalized upgrade and the background tasks remove nothing"(session) {
    await session.cli("cluster", "upgrade", "--yes");
    await awaitBackgroundWork(session);
    yield* recordsByKey(session);
    yield* statesOfJobs(session);
  },
};

export const RESTORED_CHECKS: Checks = {};
