import { type Checks, listOf, objectOf, pick } from "../session.ts";

/*
 * Release 0.20.0, revision 4cf9629d, wrote these fixtures at feature level 23. `crash.tar.gz` is a data directory after
 * SIGKILL: the topics `*-first` are in checkpoints, and the topics `*-second` only in the journal. `archive.tar.gz` has a
 * backup after each half, and records a retention of 100 years. Each half created these topics:
 *
 * - `on` and `off` have these values of `key-index`. In `on-first`, the record of the key `early` is in a stamped key file.
 * - `lost` had a dead letter at offset 0, with the jobs a1 to a9 behind it. A trim removed the first seven of these ten.
 */

const HALVES = ["first", "second"];
const KEYED = HALVES.flatMap((half) => [`on-${half}`, `off-${half}`]);

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  async *"the setting key-index"(session) {
    for (const topic of KEYED) {
      yield session.call("TopicService/GetTopic", { topic }, (response) => [
        pick(objectOf(response["topic"])["settings"], "keyIndex"),
      ]);
    }
  },
  async *"the latest records of keys"(session) {
    for (const topic of KEYED) {
      const request = { topic, keys: ["early", "k0", "absent"].map(btoa) };
      yield session.call("LogService/GetLatest", request, ({ results }) =>
        listOf(results).map(({ record }) => (record ? objectOf(record)["offset"] : "none")),
      );
    }
  },
  async *"each job that a trim removed is counted, and the others run"(session) {
    for (const half of HALVES) {
      const topic = `lost-${half}`;
      yield session.call("GroupService/GetGroup", { topic, group: "g" }, ({ group }) => [
        pick(objectOf(group)["status"], "overtakenRecords"),
      ]);
      yield (await session.cli("consume", topic, "--group", "g")).join(" ");
    }
  },
};

export const OPENED_CHECKS: Checks = {};

export const RESTORED_CHECKS: Checks = {};
