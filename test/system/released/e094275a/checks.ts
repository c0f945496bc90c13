import { type Checks, type Json, listOf, objectOf, pick, type Session } from "../session.ts";

/*
 * Release 0.14.0, revision e094275a, wrote these fixtures at feature level 18. `crash.tar.gz` is a data directory after
 * SIGKILL: the topics `*-first` are in checkpoints, and the topics `*-second` only in the journal. `archive.tar.gz` has a
 * backup after each half. Each half did the following:
 *
 * - In `jobs`, job 0 was done, job 1 was canceled as a dead letter, job 2 failed and was rescheduled, and job 3 was
 *   postponed. Before their delivery, job 4 was canceled, and job 5, which has the key of job 2, was rescheduled. Of the
 *   delayed jobs 6 to 8, the first was moved to the year 2200, the second was canceled, and the third was made due.
 * - In `letters`, 130 dead letters were packed. Jobs 130 to 133 have the keys of the first four. Job 0 was skipped and job
 *   130 was done. The queue was then paused, and job 1 was retried.
 * - In `crashes`, the lease of three jobs expired twice.
 * - In `shared`, a Kafka share consumer fetched a job.
 * - In `schedules`, `report` was changed and got an occurrence, and `retired` was deleted.
 *
 * `indexed` has a key file of version 2, which lists the copy of the delayed job 0.
 */

type Select = (response: Json) => readonly unknown[];

/** Returns a function that calls a method for the topic of each half. */
function callerOf(name: string, fields: Json = { group: "g" }, service = "GroupService") {
  return async (session: Session, method: string, request: Json, select: Select) => {
    const call = (topic: string) =>
      session.call(`${service}/${method}`, { topic, ...fields, ...request }, select);
    return [...(await call(`${name}-first`)), ...(await call(`${name}-second`))];
  };
}

const callJobs = callerOf("jobs");
const callLetters = callerOf("letters");
const callSchedules = callerOf("schedules", {});

const RECEIVE = { member: "next", wait: "20s" };

const selectDelivery: Select = ({ records }) => [
  listOf(records).map(({ record, attempt }) => `${objectOf(record)["offset"]}#${attempt}`),
];
const selectState: Select = ({ job }) => [pick(job, "offset", "originalOffset", "state")];
const selectDueTime: Select = ({ job }) => [pick(job, "dueTimeUnixUs")];

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  async *"the state of each job"(session) {
    for (let offset = 0; offset <= 8; offset += 1)
      yield callJobs(session, "GetJob", { offset }, selectState);
  },
  async *"a delayed job has its new time"(session) {
    yield callJobs(session, "GetJob", { offset: 6 }, selectDueTime);
  },
  async *"the copy of an old delayed job is found"(session) {
    const request = { topic: "indexed", group: "g", offset: 0 };
    yield session.call("GroupService/GetJob", request, selectState);
  },
  async *"canceled and postponed jobs are not delivered"(session) {
    yield callJobs(session, "Receive", RECEIVE, selectDelivery);
  },
  async *"only the IDs of canceled jobs are free"(session) {
    const recordOptions = ["queued", "moved", "canceled"].map((id, index) => ({ id, index }));
    const records = ["e", "moved", "canceled"].map((key) => ({ key: btoa(key) }));
    const request = { records, recordOptions };
    yield callerOf("jobs", {}, "LogService")(session, "Produce", request, ({ duplicateRecords }) =>
      listOf(duplicateRecords).map((record) => pick(record, "index", "offset")),
    );
  },
  async *"the settings of a queue"(session) {
    const names = ["paused", "maxAsideRecords", "maxExpiries", "decodeGrace", "deadLetterHold"];
    yield callLetters(session, "GetGroup", {}, ({ group }) => [
      pick(objectOf(group)["settings"], ...names),
    ]);
  },
  async *"the number of packed dead letters, the first one and the last one"(session) {
    yield callLetters(session, "ListAside", { pageSize: 1_000 }, ({ records }) => {
      const letters = listOf(records).map((one) =>
        pick(one, "offset", "reason", "member", "blocksKey"),
      );
      return [letters.length, letters[0], letters.at(-1)];
    });
  },
  async *"a resumed queue delivers the retried dead letter, and the others block their keys"(
    session,
  ) {
    const change = { settings: { paused: false }, updateMask: "paused" };
    yield callLetters(session, "UpdateGroup", change, () => []);
    yield callLetters(session, "Receive", { ...RECEIVE, maxRecords: 1 }, selectDelivery);
    yield callLetters(session, "GetJob", { offset: 132 }, selectState);
  },
  async *"the schedules"(session) {
    const times = ["startTimeUnixUs", "lastRunTimeUnixUs", "nextRunTimeUnixUs"];
    yield callSchedules(session, "ListSchedules", {}, ({ schedules }) =>
      listOf(schedules).map((one) => pick(one, "name", "cron", "timeZone", "lastOffset", ...times)),
    );
  },
  async *"a changed and a deleted schedule are distinguished from a new one"(session) {
    for (const name of ["report", "retired", "new"]) {
      const request = { name, cron: "@yearly", timeZone: "UTC" };
      yield callSchedules(session, "RegisterSchedule", request, ({ changed }) => [[name, changed]]);
    }
  },
};

export const OPENED_CHECKS: Checks = {
  async *"a repeated request does not reschedule its job again"(session) {
    yield callJobs(session, "RescheduleJob", { offset: 6, requestId: "once" }, selectDueTime);
  },
  async *"a postponed job has its reason"(session) {
    yield callJobs(session, "GetJob", { offset: 3 }, ({ job }) => [pick(job, "reason")]);
  },
  async *"the suspects of a crash are delivered one at a time"(session) {
    yield callerOf("crashes")(session, "Receive", RECEIVE, selectDelivery);
  },
  async *"a share consumer still has its lease"(session) {
    yield callerOf("shared")(session, "GetJob", { offset: 0 }, selectState);
  },
};

export const RESTORED_CHECKS: Checks = {
  async *"a restored queue has no suspects"(session) {
    yield callerOf("crashes")(session, "Receive", RECEIVE, selectDelivery);
  },
};
