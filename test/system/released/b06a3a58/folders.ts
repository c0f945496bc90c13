import type { ReleasedFolder, ReleasedGroup, ReleasedTopic } from "../released-folder.ts";

/*
 * What version 0.2.0 before its release, revision b06a3a58, made at feature level 6. Both groups of the topic `stuck`
 * have set all of its records aside with long reasons. So the topic's state takes 540 kB, and is restored in pieces.
 * `archive` is a backup of that cluster. `restored` is the folder of a new one into which it was restored, ended by
 * SIGKILL at once: the pieces are in the journal only.
 */

const RECORDS = Array.from({ length: 1_000 }, (_, at) => `${at}`);

function group(name: string, time: string): ReleasedGroup {
  return {
    name,
    createTime: `2026-12-24T${time}Z`,
    settings: { order: "GROUP_ORDER_NONE" },
    status: {
      ...{ position: 1_000, asideRecords: 1_000 },
      ...{ reachedLimit: "ASIDE_RECORDS", blockingOffset: 0 },
    },
    aside: RECORDS.map((_, at) => [at, 0, `${name} ${at}: `.padEnd(200, "no answer ")]),
    // The group has stopped at the former default limit, which feature level 18 removes.
    left: [1_000],
  };
}

const EMPTY: ReleasedTopic = {
  ...{ name: "default", id: 533_926_485_842n, createTime: "2026-12-24T08:29:37.471774Z" },
  ...{ settings: {}, batches: [] },
};

const STUCK: ReleasedTopic = {
  ...{ name: "stuck", id: 533_926_486_868n, createTime: "2026-12-24T08:29:37.809415Z" },
  settings: {},
  batches: [{ at: "2026-12-24T08:29:35.232280Z", records: RECORDS }],
  windowStart: 1_000,
  groups: [group("invoices", "08:29:35.259102"), group("letters", "08:29:35.530138")],
};

export const ARCHIVED = {
  file: new URL("archive.tar.gz", import.meta.url),
  topics: [EMPTY, STUCK],
};

export const FOLDERS: readonly ReleasedFolder[] = [
  {
    name: "b06a3a58, restored",
    file: new URL("restored.tar.gz", import.meta.url),
    featureLevel: 6,
    topics: ARCHIVED.topics,
    deletedTopics: [],
    attempts: [],
    nextTopicId: 533_926_486_869n,
  },
];
