import { type Checks, listOf, objectOf, pick, type Session } from "../session.ts";

/*
 * Release 0.22.0, revision 7864cfcf, wrote these fixtures at feature level 25. `crash.tar.gz` is a data directory after
 * SIGKILL: the topics `*-first` are in checkpoints, and the topics `*-second` only in the journal. `archive.tar.gz` has a
 * backup after each half. `cluster.tar.gz` has three killed servers that got the same, except that n3 lacks the second half.
 * Each half created the following, in topics where deletions erase by default:
 *
 * - `erased` and `waiting` have ann = a1 and a2, bob = b1, a tombstone of ann, bob = b2 and cy = c1. Each value except c1 is
 *   also its record's ID. In `erased`, the tombstone has erased its key, and in `waiting` it does so in 100 years.
 * - `jobs` has the jobs j0 to j7 with the keys a, b, c, d, b, e, f and g, and then a tombstone of f that waits for 100 years. j7 is
 *   delayed for almost as long. In the groups `queue`, `moved` and `moving`, j0 and j3 are done, j1 is a dead letter that
 *   blocks j4, and j2 awaits a retry. `moved` then went back to j3. So will `moving`, when j5 is no longer in flight.
 * - In `chats`, the stream `kept` has 1, 2 and 3 and expires in 2126. The stream `deleted` has a tombstone.
 * - The token `writer` and the caller `billing` may produce and consume, and the token `reader` may consume, in `waiting`.
 *   Anonymous callers may consume `erased`.
 */

const HALVES = ["first", "second"];
const halvesOf = (...kinds: string[]) =>
  HALVES.flatMap((half) => kinds.map((kind) => `${kind}-${half}`));
const base64 = (text: string) => Buffer.from(text).toString("base64");

const read = async (session: Session, topic: string, ...flags: string[]) =>
  (await session.cli("consume", topic, "--format", "%o:%k=%v\\n", ...flags)).join(" ");

async function* statesOfJobs(session: Session, ...groups: string[]) {
  for (const topic of halvesOf("jobs")) {
    for (const group of groups) {
      const states = Array.from({ length: 9 }, (_, offset) =>
        session.call("GroupService/GetJob", { topic, group, offset }, ({ job }) => [
          objectOf(job)["state"],
        ]),
      );
      const text = (await Promise.all(states)).join(" ").replaceAll(/"|JOB_STATE_/g, "");
      yield `${topic} ${group}: ${text}`;
    }
  }
}

/** They change nothing, so the stored cluster repeats them. */
export const READING_CHECKS: Checks = {
  async *"the records"(session) {
    for (const topic of [...halvesOf("erased", "waiting", "jobs"), "chats"])
      yield `${topic}: ${await read(session, topic)}`;
  },
  async *"the records of a deleted key"(session) {
    for (const topic of halvesOf("erased", "waiting"))
      yield await read(session, topic, "--key", "ann");
  },
  "the states of jobs": (session) => statesOfJobs(session, "queue", "unused", "moved"),
  async *"the dead letters and the delayed jobs"(session) {
    const fields = ({ records }: Readonly<Record<string, unknown>>) =>
      listOf(records).map((one) => pick(one, "offset", "reason", "attempts"));
    for (const topic of halvesOf("jobs")) {
      for (const method of ["ListAside", "ListRetrying"])
        yield session.call(`GroupService/${method}`, { topic, group: "queue" }, fields);
      yield session.call("GroupService/ListDelayed", { topic }, fields);
    }
  },
  async *"the settings"(session) {
    for (const topic of halvesOf("jobs")) {
      yield session.call("TopicService/GetTopic", { topic }, (response) => [
        pick(objectOf(response["topic"])["effectiveSettings"], "eraseDeletedKeys", "retentionAge"),
      ]);
      yield session.call("GroupService/GetGroup", { topic, group: "queue" }, ({ group }) => [
        pick(objectOf(group)["effectiveSettings"], "holdsRetention", "maxAttempts", "lease"),
      ]);
    }
  },
  async *"the streams"(session) {
    for (const name of halvesOf("kept", "deleted"))
      yield (await session.stream(name)).replace(/\[content-type.*?\] /, "");
    yield session.call(
      "GroupService/GetGroup",
      { topic: "chats", group: "readers" },
      ({ group }) => [pick(objectOf(group)["status"], "lagRecords")],
    );
  },
  async *"record IDs"(session) {
    for (const topic of halvesOf("erased", "waiting")) {
      const records = [{ key: base64("bob"), value: base64("again") }];
      const request = { topic, records, recordOptions: [{ index: 0, id: "b1" }] };
      yield session.call("LogService/Produce", request, ({ duplicateRecords }) =>
        listOf(duplicateRecords).map((one) => pick(one, "offset")),
      );
    }
  },
  async *"who may read"(session) {
    for (const half of HALVES) {
      for (const caller of [`writer-${half}`, `reader-${half}`, "nobody"]) {
        for (const topic of [`waiting-${half}`, `erased-${half}`])
          yield session.call(
            "LogService/Consume",
            { topic },
            () => [`${caller} reads ${topic}`],
            caller,
          );
      }
    }
  },
};

export const MOVING_CHECKS: Checks = {
  "the jobs of a group that is moving back": (session) => statesOfJobs(session, "moving"),
};

export const WRITING_CHECKS: Checks = {
  async *"a worker gets the waiting jobs and the tombstone"(session) {
    for (const topic of halvesOf("jobs")) {
      const request = {
        topic,
        group: "queue",
        member: "new",
        sequence: 1,
        maxRecords: 10,
        wait: "10s",
      };
      yield session.call("GroupService/Receive", request, ({ records }) => [
        listOf(records).map(({ record }) => objectOf(record)["offset"]),
      ]);
    }
  },
  async *"after the finalized upgrade, whoever may produce may delete a key"(session) {
    await session.cli("cluster", "upgrade", "--yes");
    for (const half of HALVES) {
      for (const caller of [`writer-${half}`, `reader-${half}`]) {
        const request = {
          topic: `waiting-${half}`,
          records: [{ key: base64("cy"), deletion: true }],
        };
        yield session.call("LogService/Produce", request, (done) => [done["firstOffset"]], caller);
      }
      yield await read(session, `waiting-${half}`, "--key", "cy");
    }
  },
};

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = READING_CHECKS;

export const OPENED_CHECKS: Checks = { ...MOVING_CHECKS, ...WRITING_CHECKS };

export const RESTORED_CHECKS: Checks = {};
