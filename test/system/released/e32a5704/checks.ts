import { startProducer } from "../../../kafka/support/transactions.ts";
import { eventually } from "../../../support/eventually.ts";
import { type Checks, objectOf, pick, type Session } from "../session.ts";

/*
 * Release 0.12.0, revision e32a5704, wrote these fixtures at feature level 16. `crash.tar.gz` is a data directory after
 * SIGKILL: the first half of its history is in checkpoints, and the second half only in the journal. `archive.tar.gz` has a
 * backup of each half. Each half did the following:
 *
 * - The server announced another default retention: 1 GiB, and then 2 GiB.
 * - `limited`, which has a `retention-bytes` of 16 KiB and one record in each segment, got six records of 5,000 bytes.
 * - `sparse-HALF` got the key `kept`, 20,000 records of the key `changed`, and the key `last`. It was compacted, backed up,
 *   and restored as `restored-HALF`, with a run of removed records and with its sizes.
 * - A native transaction on `transactions` was committed and retried, and the Kafka producer `writer` committed one.
 *
 * The first half also created transactional IDs until idle ones were evicted. The time of an eviction and the IDs of retried
 * commits expire by the real time, so the checks show only that a state with them can be read and continued.
 */

/** For the server that opens the data directory. */
export const OPENED_FLAGS = ["--retention-interval", "1s"];

const COMPACTED = ["sparse-first", "restored-first", "sparse-second", "restored-second"];

function read(session: Session, topic: string, format: string, ...flags: string[]) {
  return session.cli("consume", topic, "--format", `${format}\\n`, ...flags);
}

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  async *"the records around a run of removed records"(session) {
    for (const topic of COMPACTED) yield read(session, topic, "%o %k %v");
  },
  async *"a key continues after a run of removed records"(session) {
    for (const topic of ["restored-first", "restored-second"]) {
      await session.cli("produce", topic, "--key", "changed", "-m", "next");
      yield read(session, topic, "%o %v", "--key", "changed");
    }
  },
  async *"the records below a size limit"(session) {
    yield read(session, "limited", "%o %k %V");
  },
  async *settings(session) {
    for (const topic of ["limited", "restored-second"]) {
      yield session.call("TopicService/GetTopic", { topic }, (found) => [
        pick(objectOf(found["topic"])["settings"], "retentionBytes"),
      ]);
    }
  },
  async *"transactions continue after retries and evictions"(session) {
    const appends = [{ topic: "transactions", records: [{ value: btoa("next-native") }] }];
    yield session.call("TransactionService/Commit", { id: "next", appends }, () => []);
    const producer = await startProducer(await session.kafka(), "writer");
    yield producer.produce("transactions", ["next-kafka"]);
    yield producer.end(true);
    yield eventually("the committed records", async () => {
      const lines = await read(session, "transactions", "%o %v");
      return lines.at(-1)?.endsWith("next-kafka") === true && lines;
    });
  },
};

export const OPENED_CHECKS: Checks = {
  async *"retention removes one old record for a new one of the same size"(session) {
    const firstOffset = async () =>
      (await session.cli("topic", "get", "limited")).find((line) =>
        line.startsWith("first offset"),
      );
    const before = await firstOffset();
    await session.cli("produce", "limited", "--key", "next", "-m", "x".repeat(5_000));
    await eventually("a trim", async () => (await firstOffset()) !== before);
    yield read(session, "limited", "%o %k %V");
  },
};

export const RESTORED_CHECKS: Checks = {};
