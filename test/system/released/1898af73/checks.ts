import { type Checks, type Json, listOf, objectOf, pick, type Session } from "../session.ts";

/*
 * Release 0.17.0, revision 1898af73, wrote these fixtures at feature level 20. `crash.tar.gz` is a data directory after
 * SIGKILL: the topics `*-first` are in checkpoints, and the topics `*-second` only in the journal. `archive.tar.gz` has a
 * backup after each half. Each half created these queues:
 *
 * - `limited` has a concurrency of 2, and four jobs with different keys.
 * - `rated` has a rate of 1,000,000,000 an hour.
 * - `spread` has three partitions, so its settings are in the metadata. Its concurrency was changed from 3 to 7, and the
 *   period of its rate of 30 from 10 seconds to a minute.
 * - `cleared` had all three settings, which were then cleared.
 * - In `failures`, job 0 failed permanently, job 1 was done, and job 2 failed once before it failed permanently.
 */

const HALVES = ["first", "second"];

function callGroup(
  session: Session,
  method: string,
  request: Json,
  select: (response: Json) => readonly unknown[],
) {
  return session.call(`GroupService/${method}`, { group: "g", ...request }, select);
}

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  async *"the limits of each queue"(session) {
    for (const name of ["limited", "rated", "spread", "cleared"]) {
      for (const half of HALVES) {
        const request = { topic: `${name}-${half}`, includePartitions: true };
        yield callGroup(session, "GetGroup", request, ({ group }) => [
          [name, pick(objectOf(group)["settings"], "maxConcurrency", "maxRate", "ratePeriod")],
        ]);
      }
    }
  },
  async *"only two of three workers get a job"(session) {
    for (const half of HALVES) {
      for (const [member, wait] of Object.entries({ a: "20s", b: "20s", c: "0s" })) {
        const request = { topic: `limited-${half}`, member, wait };
        yield callGroup(session, "Receive", request, ({ records }) => [
          listOf(records).map(({ record }) => objectOf(record)["offset"] ?? "0"),
        ]);
      }
    }
  },
  async *"a permanent failure counts as an attempt"(session) {
    for (const half of HALVES) {
      yield callGroup(session, "ListAside", { topic: `failures-${half}` }, ({ records }) =>
        listOf(records).map((one) => pick(one, "offset", "attempts", "reason")),
      );
    }
  },
};

export const OPENED_CHECKS: Checks = {};

export const RESTORED_CHECKS: Checks = {};
