import { createHash } from "node:crypto";
import { committed } from "../../../kafka/support/groups.ts";
import { startProducer } from "../../../kafka/support/transactions.ts";
import { eventually } from "../../../support/eventually.ts";
import { type Checks, objectOf, pick, type Session } from "../session.ts";

/*
 * Release 0.11.0, revision 3aef8f58, wrote these fixtures at feature level 15. `crash.tar.gz` is a data directory after
 * SIGKILL: the first half of its history is in checkpoints, and the second half only in the journal. `archive.tar.gz` has a
 * backup after each half. Each half did the following:
 *
 * - Of two native transactions on `debits` and `credits`, the first was aborted by a condition, and the second committed.
 * - A Kafka producer committed one transaction and aborted the next. Each had a record in `kafka` and the next offset of
 *   the group `pipeline`, from 1 on. The first half used version 1 of the protocol, and the second half version 2.
 * - kcat appended three batches of 500 records to `compressed`.
 *
 * Before the last backup, the transactional ID `open` began such a transaction. After it, the server was killed between the
 * appends and the decision of a native transaction. Idle transactional IDs expire by the real time, so no check uses them.
 *
 * `compacted` and `compressed` have a `retention-bytes` of 256 KiB. Their files take less than 16 KiB, but about 1 MiB was
 * appended to each. `compacted` has 100 live keys before 19,999 removed records.
 */

/** For the server that opens the data directory. */
export const OPENED_FLAGS = ["--retention-interval", "1s"];

function read(session: Session, topic: string): Promise<string[]> {
  return session.cli("consume", topic, "--format", "%o %v\\n");
}

async function* hashLimitedTopics(session: Session) {
  for (const topic of ["compacted", "compressed"]) {
    const lines = await session.cli("consume", topic, "--format", "%o %k %v\\n");
    yield `${lines.length} ${createHash("sha256").update(lines.join("\n")).digest("hex")}`;
  }
}

async function pipelineOffset(session: Session): Promise<string> {
  return `${(await committed(await session.kafka(), "pipeline", "input"))[1]}`;
}

async function* commitNative(session: Session) {
  const topics = ["debits", "credits"];
  const appends = topics.map((topic) => ({ topic, records: [{ value: btoa("next") }] }));
  yield session.call("TransactionService/Commit", { id: "next", appends }, () => []);
  for (const topic of topics) {
    yield eventually(`the new record in ${topic}`, async () => {
      const lines = await read(session, topic);
      return lines.at(-1)?.endsWith("next") === true && lines.slice(2);
    });
  }
}

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  "the number and the SHA-256 of the records below a size limit": hashLimitedTopics,
  async *"only committed records are visible"(session) {
    for (const topic of ["debits", "credits", "kafka"]) yield read(session, topic);
  },
  async *"only committed offsets are visible"(session) {
    yield pipelineOffset(session);
  },
  async *settings(session) {
    for (const topic of ["plain", "compacted", "compressed"]) {
      yield session.call("TopicService/GetTopic", { topic }, (found) => [
        pick(objectOf(found["topic"])["settings"], "transactions", "retentionBytes"),
      ]);
    }
  },
};

export const OPENED_CHECKS: Checks = {
  async *"a transactional ID keeps its producer ID, and fences its open transaction"(session) {
    const producer = await startProducer(await session.kafka(), "open");
    const zombie = producer.copy();
    zombie.identity = JSON.parse(session.issued("open-producer"));
    yield `${producer.identity.producerId === zombie.identity.producerId}`;
    yield zombie.end(true);
    yield producer.produce("kafka", ["next"]);
    yield producer.end(true);
    yield read(session, "kafka");
    yield pipelineOffset(session);
  },
  "the undecided native transaction is aborted": commitNative,
  async *"retention keeps the records below a size limit"(session) {
    const limits = ["--retention-bytes", "1KiB", "--max-segment-records", "1"];
    await session.cli("topic", "create", "witness", ...limits);
    for (const letter of "abc") await session.cli("produce", "witness", "-m", letter.repeat(2_048));
    await eventually("a run of retention", async () => {
      const lines = await session.cli("topic", "get", "witness");
      return lines.some((line) => /^first offset +[1-9]/.test(line));
    });
    yield* hashLimitedTopics(session);
  },
};

export const RESTORED_CHECKS: Checks = {
  "a native transaction continues after the last committed one": commitNative,
};

/** A backup of the data directory ends the open transactions, so their offsets are not used again. */
export const BACKUP_CHECKS: Checks = {
  "the undecided native transaction is aborted": commitNative,
};
