import type { ReleasedFolder, ReleasedTopic } from "../released-folder.ts";

/*
 * What version 0.2.0 before its release, revision e487d249, made at feature level 7. The group has set the first record
 * of the key `a` aside, and has left the three after it behind. The server was ended by SIGKILL: that command is in the
 * journal only.
 */

const EMPTY: ReleasedTopic = {
  ...{ name: "default", id: 918_950_430_342n, createTime: "2026-12-26T05:17:33.792930Z" },
  ...{ settings: {}, batches: [] },
};

const ORDERS: ReleasedTopic = {
  ...{ name: "orders", id: 918_950_430_343n, createTime: "2026-12-26T05:17:35.702057Z" },
  settings: {},
  batches: [
    {
      at: "2026-12-26T05:17:35.939396Z",
      records: [
        ...["new", "paid", "packed", "sent"].map((value) => ({ key: "a", value })),
        { key: "b", value: "new" },
      ],
    },
  ],
  groups: [
    {
      ...{ name: "mails", createTime: "2026-12-26T05:17:35.993799Z" },
      settings: { lease: "43200s", maxOpenRecords: 8 },
      status: { position: 5, asideRecords: 1, keysBehind: 1 },
      aside: [[0, 0, "no such address"]],
      left: [5],
    },
  ],
};

export const FOLDERS: readonly ReleasedFolder[] = [
  {
    name: "e487d249, killed",
    file: new URL("crash.tar.gz", import.meta.url),
    featureLevel: 7,
    topics: [EMPTY, ORDERS],
    deletedTopics: [],
    attempts: [],
    nextTopicId: 918_950_430_344n,
  },
];
