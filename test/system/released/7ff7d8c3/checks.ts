import { createHash } from "node:crypto";
import { DESCRIBE_PRODUCERS } from "../../../../src/kafka/gen/messages.ts";
import { type Checks, listOf, pick, type Session } from "../session.ts";

/*
 * Release 0.16.0, revision 7ff7d8c3, wrote these fixtures at feature level 19. `crash.tar.gz` is a data directory after
 * SIGKILL: the first half of its history is in checkpoints, and the second half only in the journal, except for the first
 * batch of each topic `*-second`. The checkpoint of `jobs-second` therefore has the delay and the IDs of an open transaction.
 * `archive.tar.gz` has a backup with a consistent cut after each half. Each half did the following:
 *
 * - The server announced another external address.
 * - A native transaction appended the name of the half to `debits` and `credits`.
 * - In `jobs-*`, one transaction committed `now` and `later`, one with `aborted` failed a condition, and one repeated `later`
 *   and committed `last`. These values are also the record IDs. All but `now` are due in the year 2200.
 * - In `packed-*`, 32 Kafka producers appended 1 to 3 records each, and were packed. They alternated between versions 1 and 2
 *   of the protocol. The first had epoch 1, and the second aborted its transaction.
 * - A Kafka transaction began in `begun`, and then used the reserve of `crowded`, where 2,048 others were open. All of them
 *   were committed in the second half.
 *
 * Between the halves, a transaction was committed in `deciding` and `staged`. At the end, `late` was committed in `debits`
 * and `credits`, in the latter behind an open transaction. That was aborted after a third backup, whose cut is incomplete.
 *
 * Idle transactional IDs expire by the real time, and a server takes its own external address from its settings. Both are
 * decoded at startup, but no check uses them.
 */

const HALVES = ["first", "second"];

function read(session: Session, topic: string): Promise<string[]> {
  return session.cli("consume", topic, "--format", "%o %v\\n");
}

function summarize(lines: readonly string[]): string {
  return `${lines.length} ${createHash("sha256").update(lines.join("\n")).digest("hex")}`;
}

async function* readTransfers(session: Session) {
  for (const topic of ["debits", "credits"]) yield (await read(session, topic)).join(", ");
}

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  async *"only committed records are delayed"(session) {
    for (const half of HALVES) {
      yield session.call("GroupService/ListDelayed", { topic: `jobs-${half}` }, ({ records }) =>
        listOf(records).map((record) => pick(record, "offset", "dueTimeUnixUs")),
      );
    }
  },
  async *"only the ID of the aborted record is free"(session) {
    const ids = ["now", "later", "aborted", "last"];
    const records = ids.map((id) => ({ key: btoa(id) }));
    const recordOptions = ids.map((id, index) => ({ id, index }));
    for (const half of HALVES) {
      const request = { topic: `jobs-${half}`, records, recordOptions };
      yield session.call("LogService/Produce", request, ({ duplicateRecords }) => [
        listOf(duplicateRecords).map(({ index, offset }) => `${offset} ${ids[Number(index)]}`),
      ]);
    }
  },
  async *"the number and the SHA-256 of the records of packed producers"(session) {
    for (const half of HALVES) yield summarize(await read(session, `packed-${half}`));
  },
  async *"transactions that used the reserve are committed"(session) {
    const lines = await read(session, "crowded");
    yield [`${lines.length}`, ...lines.slice(-2)];
    yield read(session, "begun");
  },
};

/** A backup of the data directory also has what followed the last complete cut. */
export const BACKUP_CHECKS: Checks = {
  "the last transaction is complete": readTransfers,
};

export const OPENED_CHECKS: Checks = {
  ...BACKUP_CHECKS,
  async *"the number and the SHA-256 of the positions of packed producers"(session) {
    const client = await session.kafka();
    for (const half of HALVES) {
      const request = { topics: [{ name: `packed-${half}`, partitionIndexes: [0] }] };
      const { topics } = await client.call(DESCRIBE_PRODUCERS, request);
      const positions = (topics[0]?.partitions[0]?.activeProducers ?? []).map(
        (one) => `${one.producerId} ${one.producerEpoch} ${one.lastSequence}`,
      );
      yield summarize(positions.sort());
    }
  },
};

export const RESTORED_CHECKS: Checks = {
  "the last complete cut omits the last transaction": readTransfers,
  async *"the archive has a part of that transaction"(session) {
    await session.cli("restore", "archive", "debits", "--as", "newest", "--ignore-cuts");
    yield (await read(session, "newest")).join(", ");
  },
};
