import { type Checks, objectOf, pick, type Session } from "../session.ts";

/*
 * Release 0.18.0, revision 37d99a6e, wrote these fixtures at feature level 21. `crash.tar.gz` is a data directory after
 * SIGKILL: the topics `*-first` are in checkpoints, and the topics `*-second` only in the journal. `archive.tar.gz` has a
 * backup after each half. Each half created these queues:
 *
 * - In `stopping`, three jobs run in one delivery, and jobs 1 and 2 were asked to stop.
 * - In `stopped`, jobs 0 and 1 were asked to stop. Then job 0 failed, and job 1 was done. Job 2 waits.
 * - `daily` has a rate of 1,000 a day.
 * - `spread` has three partitions, so its settings are in the metadata. Its rate is 30 in two hours.
 */

const HALVES = ["first", "second"];

async function* statesOf(session: Session, topic: string) {
  for (const offset of [0, 1, 2]) {
    yield session.call("GroupService/GetJob", { topic, group: "g", offset }, ({ job }) => [
      pick(job, "offset", "state", "cancelRequested"),
    ]);
  }
}

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  async *"the periods of the rates"(session) {
    for (const topic of HALVES.flatMap((half) => [`daily-${half}`, `spread-${half}`])) {
      const request = { topic, group: "g", includePartitions: true };
      yield session.call("GroupService/GetGroup", request, ({ group }) => [
        pick(objectOf(group)["settings"], "maxRate", "ratePeriod"),
      ]);
    }
  },
  async *"jobs that ended after a request to stop"(session) {
    for (const half of HALVES) yield* statesOf(session, `stopped-${half}`);
  },
};

export const OPENED_CHECKS: Checks = {
  async *"running jobs keep their requests to stop"(session) {
    for (const half of HALVES) yield* statesOf(session, `stopping-${half}`);
  },
  async *"a failure then cancels a job, and an acknowledgement completes it"(session) {
    for (const half of HALVES) {
      const [topic, deliveryId] = [`stopping-${half}`, session.issued(`delivery-${half}`)];
      const settlements = [
        { deliveryId, offsets: [1], outcome: "OUTCOME_FAILED" },
        { deliveryId, offsets: [0, 2], outcome: "OUTCOME_DONE" },
      ];
      const request = { topic, group: "g", member: "w", settlements };
      yield session.call("GroupService/Settle", request, ({ lostCount }) => [lostCount]);
      yield* statesOf(session, topic);
    }
  },
};

export const RESTORED_CHECKS: Checks = {
  async *"jobs that were being stopped, after a restore"(session) {
    for (const half of HALVES) yield* statesOf(session, `stopping-${half}`);
  },
};
