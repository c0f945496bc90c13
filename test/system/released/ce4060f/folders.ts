import assert from "node:assert/strict";
import { FOLDERS as AT_B5C9747 } from "../b5c9747/folders.ts";
import type { ReleasedFolder, ReleasedTopic } from "../released-folder.ts";

/*
 * What version 0.2.0 before its release, revision ce4060f, made of the folder `crash` of b5c9747. `archive` is a backup
 * of its topics, without `indexed`. `restored` is the folder of a new cluster into which that was restored, ended by
 * SIGKILL in the middle of a second restore of the topic `held`, as `half`.
 */

const SAVED = AT_B5C9747.find(({ name }) => name === "b5c9747, killed") ?? assert.fail();

/** The topics of the archive, as they are in the cluster that they were saved from. */
export const ARCHIVED = {
  ...{ file: new URL("archive.tar.gz", import.meta.url), access: SAVED.access ?? assert.fail() },
  topics: SAVED.topics.filter(({ name }) => name !== "indexed"),
};

/** When the seconds of 5:22 were these. */
const MADE: Readonly<Record<string, readonly [id: bigint, time: string, end: number]>> = {
  "at-once": [21_990_530_165n, "14.338229", 24],
  default: [21_990_529_125n, "12.857339", 3],
  fenced: [21_990_530_166n, "14.665914", 5],
  held: [21_990_530_167n, "14.782698", 40],
  jobs: [21_990_530_168n, "15.036865", 12],
  "kept-small": [21_990_530_169n, "15.191454", 40],
  late: [21_990_530_170n, "15.382125", 2],
  once: [21_990_530_171n, "15.540560", 6],
  orders: [21_990_530_172n, "15.661302", 4],
  states: [21_990_530_173n, "15.732055", 15],
  stock: [21_990_530_174n, "15.797844", 8],
  trimmed: [21_990_530_175n, "15.885473", 30],
  tuned: [21_990_530_176n, "15.953189", 0],
  wiped: [21_990_530_177n, "16.044110", 10],
};

const AFTERWARDS = { at: "2026-12-24T05:22:18.442577Z", records: ["after the restore"] };

function restored(topic: ReleasedTopic): ReleasedTopic {
  const [id, time, end] = MADE[topic.name] ?? assert.fail(topic.name);
  const batches = topic.name === "default" ? [...topic.batches, AFTERWARDS] : topic.batches;
  return {
    ...{ ...topic, id, createTime: `2026-12-24T05:22:${time}Z`, batches },
    // Both begin anew.
    windowStart: end,
    ...(topic.compaction && {
      compaction: { cleanOffset: 0, removedRecords: 0, deletionMarks: 0 },
    }),
  };
}

export const RESTORED: ReleasedFolder = {
  ...SAVED,
  name: "ce4060f, restored",
  file: new URL("restored.tar.gz", import.meta.url),
  featureLevel: 5,
  topics: ARCHIVED.topics.map(restored),
  restoringTopics: ["half"],
  attempts: SAVED.attempts.map((attempt) => {
    return attempt.unchanged === undefined ? attempt : { ...attempt, outcome: "CONDITION_EXPIRED" };
  }),
  deletedTopics: ["indexed"],
  nextTopicId: 21_990_530_179n,
};

export const FOLDERS: readonly ReleasedFolder[] = [RESTORED];
