import type { Attempt, MemberCall, ReleasedFolder, ReleasedTopic } from "../released-folder.ts";

/*
 * Release 0.3.0, revision 2df47694, wrote these fixtures at feature level 8, so the producer's epoch and the delivery ID
 * count from the topic's ID base. `copy` was restored from the archive of `orders`, which made the cluster skip 1,024
 * topic IDs. The server was stopped with SIGKILL, so the commands are in the journal.
 */

const APPENDED = "2026-12-26T13:15:03.343887Z";
const EPOCH = 1_798_290_903_217_613n;
const DELIVERY_ID = 1_798_290_903_217_611n;

const EMPTY: ReleasedTopic = {
  ...{ name: "default", id: 696_050_846_407n, createTime: "2026-12-26T13:15:02.422236Z" },
  ...{ settings: {}, batches: [] },
};

const ORDERS: ReleasedTopic = {
  ...{ name: "orders", id: 696_050_846_408n, createTime: "2026-12-26T13:15:03.216586Z" },
  settings: {},
  batches: [{ at: APPENDED, records: ["a", "b"].map((key) => ({ key, value: "new" })) }],
  groups: [
    {
      ...{ name: "mails", createTime: "2026-12-26T13:15:03.525818Z" },
      settings: { lease: "43200s" },
      status: { position: 1, lagRecords: 1, inFlightRecords: 1, activeMembers: 1 },
      left: [1, 2],
    },
  ],
};

const COPY: ReleasedTopic = {
  ...ORDERS,
  ...{ name: "copy", id: 696_050_847_433n, createTime: "2026-12-26T13:15:03.970582Z" },
  windowStart: 2,
};

const RETRY: Attempt = {
  ...{ topic: "orders", values: ["new", "new"], producer: ["shop", EPOCH, 0n] },
  outcome: { firstOffset: 0n, duplicateOf: APPENDED },
};

function acknowledge(topic: string): MemberCall {
  return {
    topic,
    group: "mails",
    member: "m1",
    sequence: 2n,
    done: [DELIVERY_ID, 0n],
    outcome: [],
  };
}

export const ARCHIVED = {
  file: new URL("archive.tar.gz", import.meta.url),
  topics: [EMPTY, ORDERS],
};

export const FOLDERS: readonly ReleasedFolder[] = [
  {
    name: "2df47694, killed",
    file: new URL("crash.tar.gz", import.meta.url),
    featureLevel: 8,
    topics: [EMPTY, ORDERS, COPY],
    deletedTopics: [],
    attempts: [RETRY],
    calls: [acknowledge("orders"), acknowledge("copy")],
    nextTopicId: 696_050_847_434n,
  },
];
