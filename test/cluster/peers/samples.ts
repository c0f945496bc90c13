/* A request and a response of every kind in the peer protocols. `released-bytes.json` has them as the first release with each kind sends them. */
import { readFileSync } from "node:fs";
import type { CUT_CALLS } from "../../../src/cluster/cuts/messages.ts";
import type { KAFKA_CALLS } from "../../../src/cluster/kafka/peer-messages.ts";
import type { CallTable, RequestIn, ResponseIn } from "../../../src/cluster/peers/protocol.ts";
import type { TRANSACTION_CALLS } from "../../../src/cluster/transactions/messages.ts";

type Samples<T extends CallTable> = {
  readonly [K in keyof T]: readonly [RequestIn<T, K>, ResponseIn<T, K>];
};

type Exchange = readonly [requestHex: string, responseHex: string];

export const RELEASED_BYTES: Record<"cuts" | "kafka" | "transactions", Record<string, Exchange>> & {
  batchWithRefusal: Exchange;
} = JSON.parse(readFileSync(new URL("released-bytes.json", import.meta.url), "utf8"));

export function hex(bytes: Uint8Array | undefined): string | undefined {
  return bytes && Buffer.from(bytes).toString("hex");
}

const key = { coordinatorId: 7, number: 300 };
const bytes = Uint8Array.of(0xca, 0xfe);
const led = {
  voterSets: [[1, 2]],
  isQuiet: false,
  logEndOffset: 8,
  coordinatorIds: [7],
  committed: [9],
};
const marked = { id: 3, name: "t", replicaId: 4, term: 5, lastUseUs: 6, isInput: true, led };

export const CUT_SAMPLES: Samples<typeof CUT_CALLS> = {
  survey: [{}, { ledCount: 2, used: [{ id: 3, isLed: true, lastUseUs: 4, archivedEnd: 5 }] }],
  hold: [{ cutId: 500 }, {}],
  mark: [{ cutId: 500 }, { timeUs: 10, nextTopicId: 11, replicas: [marked] }],
  resolve: [{ cutId: 500, committed: [key], names: ["t"] }, {}],
  read: [
    { cutId: 500, name: "t", position: 2 },
    { totalBytes: 4, bytes },
  ],
};

const stamp = { group: "g", term: 2, sequence: 3 };
const offset = { offset: 200, metadata: "m" };
const committed = { ...offset, commitTimeUs: 9 };
const read = { group: "g", partitionIds: [4, 5] };
const flags = { isLeader: true, isApplied: false, hasOffsets: true };
const scanned = {
  partitionId: 4,
  term: 2,
  ...flags,
  startOffset: 6,
  nextOffset: 7,
  offsets: [{ group: "g", ...committed }],
};

export const KAFKA_SAMPLES: Samples<typeof KAFKA_CALLS> = {
  change: [
    { ...stamp, changes: [{ partitionId: 4, committed: offset }] },
    [{ status: "full", problem: "p", committed: undefined }],
  ],
  read: [read, [{ status: "done", problem: "", committed }]],
  readStable: [read, [{ status: "unstable", problem: "", committed: undefined }]],
  scan: [
    { ...read, firstId: 3 },
    { replicas: [scanned], nextId: 5 },
  ],
  scanPending: [
    { group: undefined, partitionIds: undefined, firstId: 3 },
    { replicas: [], nextId: undefined },
  ],
  lagSamples: [{ topicId: 4, group: "g" }, [{ lagRecords: 200, partitionCount: 3 }]],
  leaders: [{}, [{ partitionId: 4, term: 2, leaderReplicaId: 3 }]],
  readable: [{}, [4, 5]],
  groupLimits: [{ partitionIds: [4, 5] }, { isLeader: false, hasLimit: true }],
  configure: [{ group: "g", configs: [{ name: "n", value: "v" }] }, {}],
};

const conditions = [{ since: 5, keys: [Uint8Array.of(0x6b)] }];
const append = { key, writer: "w", conditions, records: [bytes] };
const range = { firstOffset: 8, lastOffset: 9 };
const options = [{ index: 0, id: "i", delayMs: 2, notBeforeUs: 3 }];
const settlement = {
  group: "g",
  deliveries: [{ deliveryId: 2, offsets: [4], earlierOffsets: [3] }],
};
const claim = {
  producer: { name: "p", producerId: 2, epoch: 3 },
  owner: "o",
  mode: "extend",
} as const;
const attempt = { id: "i", retryAgeMs: 2, writer: "w" };
const part = { partitionId: 4, records: [bytes], conditions, readOnly: [] };
const open = {
  key,
  owner: "o",
  transactionalId: "p",
  ageMs: 5,
  firstOffset: 6,
  heldBackRecords: 8,
};

export const TRANSACTION_SAMPLES: Samples<typeof TRANSACTION_CALLS> = {
  append: [append, range],
  appendWithOptions: [
    { ...append, options },
    { ...range, duplicates: [0] },
  ],
  appendReporting: [
    { ...append, options },
    { ...range, duplicates: [{ index: 0, offset: 3 }] },
  ],
  appendRouted: [
    { ...append, options, partitionCount: 2 },
    { ...range, duplicates: [{ index: 0, offset: 3 }] },
  ],
  splits: [{}, [{ offset: 9, countBefore: 1, count: 2 }]],
  commitRouted: [
    {
      ...attempt,
      parts: [{ ...part, options, partitionCount: 2 }],
      input: undefined,
      refusesPartialDuplicates: true,
    },
    undefined,
  ],
  hold: [{ key, writer: "w", settlement }, {}],
  validate: [{ conditions }, {}],
  stageOffset: [{ claim, pending: { ...stamp, ...offset } }, "overtaken"],
  end: [{ key, isCommitted: true }, {}],
  findVersions: [
    { keys: [Uint8Array.of(1), Uint8Array.of(2)], countsOpen: true },
    { since: 300, versions: [{ offset: 3, timeUs: 7, isTombstone: true }, undefined] },
  ],
  findRepeats: [{ writer: "w", records: append.records, options }, [{ index: 0, offset: 3 }]],
  findClaimed: [
    { keys: [Uint8Array.of(1)], partitionCount: 8 },
    { since: 300, versions: [undefined], isClaimed: true },
  ],
  findIds: [
    { writer: "w", records: append.records, options },
    [{ index: 0, offset: 3, timeUs: 7 }],
  ],
  findOrderedBacklog: [{}, "g"],
  findUncommittedGroup: [{ groups: ["g"], validateOnly: true }, "g"],
  appendCopies: [{ writer: "w", records: append.records, options }, {}],
  describeRecord: [{ offset: 300 }, { appendTimeUs: 7, durability: "synced-quorum" }],
  isLive: [{ number: 300 }, true],
  join: [{ claim, partitionId: 4, topic: { topic: "t", isSource: true } }, 300],
  abort: [{ name: "p", number: 300 }, {}],
  decisions: [{}, [{ number: 300, isCommitted: true, partitionIds: [4] }]],
  commit: [{ ...attempt, parts: [part] }, [{ partitionId: 4, ...range }]],
  commitExtended: [
    { ...attempt, parts: [{ ...part, options }], input: { partitionId: 6, settlement } },
    undefined,
  ],
  commitReporting: [
    { ...attempt, parts: [{ ...part, options }], input: undefined, refusesPartialDuplicates: true },
    [{ partitionId: 4, ...range, duplicates: [{ index: 0, offset: 3 }] }],
  ],
  list: [
    { limit: 10 },
    { summary: { count: 2, oldestAgeMs: 3, heldBackRecords: 4 }, oldest: [open] },
  ],
  deleteId: [{ name: "p" }, {}],
};
