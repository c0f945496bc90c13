import { type Checks, type Json, listOf, objectOf, pick, type Session } from "../session.ts";

/*
 * Release 0.13.0, revision 6e8faf32, wrote these fixtures at feature level 17. `crash.tar.gz` is a data directory after
 * SIGKILL, and `archive.tar.gz` has a backup after the first step and one after the last.
 *
 * 1. In the queue `jobs-first`, job 0 became a dead letter, job 1 failed with a delay of 7 days, job 2 was done, and the
 *    lease of job 3 expired six times. Jobs 4 and 5 have the keys of jobs 0 and 1. The server was then restarted.
 * 2. Two servers joined. `scratch`, with one replica, delegated a transaction to `ledger`, with three. Both replicas of
 *    `pinned` were moved into one zone. The two servers were then drained and removed.
 * 3. The first step was repeated in `jobs-second`. Only the journal has it, so it must be replayed by the rules of level 17.
 */

const QUEUES = ["jobs-first", "jobs-second"].map((topic) => ({ topic, group: "g" }));

function listFailures(session: Session, method: string, queue: Json, ...fields: string[]) {
  return session.call(`GroupService/${method}`, queue, ({ records }) =>
    listOf(records).map((record) => pick(record, "offset", "attempts", ...fields)),
  );
}

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  async *"the records of a delegated transaction and of a pinned topic"(session) {
    for (const topic of ["scratch", "ledger", "pinned"]) yield session.cli("consume", topic);
  },
  async *"the dead letters"(session) {
    for (const queue of QUEUES) yield listFailures(session, "ListAside", queue, "reason", "member");
  },
  async *"the jobs that await a retry"(session) {
    for (const queue of QUEUES) yield listFailures(session, "ListRetrying", queue);
  },
};

export const OPENED_CHECKS: Checks = {
  async *"a dead letter and a retry delay still block their keys"(session) {
    for (const queue of QUEUES) {
      const request = { ...queue, member: "next", wait: "20s" };
      yield session.call("GroupService/Receive", request, ({ records }) =>
        listOf(records).map(({ record, attempt }) => [objectOf(record)["offset"], attempt]),
      );
    }
  },
};

export const RESTORED_CHECKS: Checks = {};
