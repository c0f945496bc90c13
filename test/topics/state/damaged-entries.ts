import { EMPTY_BYTES, spansOf } from "../../../src/base/bytes.ts";
import type { CatalogueCommand } from "../../../src/metadata/catalogue-commands.ts";
import { encodeBlock } from "../../../src/storage/record-block.ts";
import {
  cancellationOf,
  copyOf,
  keptCopyOf,
  newTimeOf,
} from "../../../src/topics/delays/copies.ts";
import type { ProposedCommand } from "../../../src/topics/state/commands.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { placesOf, serverOf } from "../../metadata/catalogue-arbitrary.ts";
import fc from "../../support/fast-check.ts";

/** Of two records. */
export const records = spansOf([Uint8Array.of(1), Uint8Array.of(2, 3)]);
const conditions = { expectedNextOffset: 1, producer: undefined, fencingToken: 2 };

const BLOCK = encodeBlock({
  ...records,
  offsets: Float64Array.of(0, 1),
  appendTimesUs: Float64Array.of(1, 1),
  firstOffset: 0,
  endOffset: 2,
});

/** One of each kind, with all of its fields: a new kind has to be added here. */
const TOPIC_COMMANDS: { readonly [K in ProposedCommand["kind"]]: ProposedCommand & { kind: K } } = {
  transaction: {
    kind: "transaction",
    command: { kind: "end", key: { coordinatorId: 2, number: 9 }, isCommitted: true },
  },
  append: {
    kind: "append",
    expectedNextOffset: 0,
    fencingToken: 3,
    fencingScope: "s",
    records,
    unchanged: { since: 0, hashes: [1, 2] },
    annotations: {
      isStamped: true,
      owner: 7,
      ids: [{ index: 1, hash: new Uint8Array(16) }],
      dueTimes: [],
    },
    deletedKeys: [{ index: 0, hash: new Uint8Array(16) }],
    deletionLookup: { endOffset: 1, endedOffsets: [0] },
    producer: { id: "p", epoch: 2, sequence: 0 },
  },
  open: { kind: "open", producerId: "p" },
  trim: { kind: "trim", beforeOffset: 1 },
  settings: {
    kind: "settings",
    changes: { maxSegmentBytes: 2_048 },
    cleared: ["retentionBytes"],
  },
  clock: { kind: "clock" },
  "erase-copies": { kind: "erase-copies", endOffset: 0, kept: [1] },
  "erase-keys": { kind: "erase-keys", endOffset: 1 },
  "erase-marked-keys": { kind: "erase-marked-keys", endOffset: 1 },
  "erase-keys-except": {
    kind: "erase-keys-except",
    endOffset: 2,
    isAll: true,
    deferredFrom: 1,
    postponed: [1],
    released: [0],
  },
  "settings-promising": {
    kind: "settings-promising",
    changes: { eraseDeletedKeys: 0 },
    cleared: [],
  },
  "end-promise": { kind: "end-promise", endOffset: 2, unmarkedEnd: 1 },
  "note-deletion": { kind: "note-deletion" },
  "erase-trimmed": { kind: "erase-trimmed" },
  "note-erased": { kind: "note-erased", before: 2, markedFrom: 1, postponed: [1] },
  "remove-tombstones": { kind: "remove-tombstones", mark: 2 },
  "walked-deadlines": { kind: "walked-deadlines", beforeUs: 3_000_000, endOffset: 2 },
  split: { kind: "split", partition: 0, count: 2 },
  "finish-split": { kind: "finish-split", count: 2 },
  prune: {
    kind: "prune",
    offsets: [1, 2],
    running: [{ offset: 2, originalOffset: 0, appendTimeUs: undefined }],
    group: "g",
    lanes: [7],
    isLast: true,
  },
  "reset-id-times": { kind: "reset-id-times" },
  group: {
    kind: "group",
    command: {
      kind: "create-group",
      group: "g",
      topicsBefore: 0,
      offset: 0,
      settings: { leaseMs: 9 },
    },
  },
  compact: { kind: "compact", endOffset: 2, cleanOffset: 0, removedTombstonesEnd: 0 },
  restore: { kind: "restore", source: "c/1", block: BLOCK },
  "restore-sparse": { kind: "restore-sparse", source: "c/1", block: BLOCK },
  "register-schedule": {
    kind: "register-schedule",
    name: "report",
    cron: "@daily",
    timeZone: "UTC",
    startTimeUs: 1,
    nextTimesUs: [3, 4],
    found: { timeUs: 2, offset: 0 },
    mayRevert: false,
  },
  "delete-schedule": { kind: "delete-schedule", name: "report" },
  "trim-counted": { kind: "trim-counted", beforeOffset: 1, losses: [{ group: "g", total: 1 }] },
  "keep-jobs": {
    kind: "keep-jobs",
    seenOffset: 3,
    copies: [keptCopyOf({ offset: 0, appendTimeUs: 1, bytes: Uint8Array.of(18, 1, 120) }, 0)],
  },
  "trim-keeping": {
    kind: "trim-keeping",
    beforeOffset: 1,
    losses: [{ group: "h", total: 1 }],
    holders: [{ group: "g", keptFrom: 0 }],
  },
  "index-keys": { kind: "index-keys" },
  sizes: {
    kind: "sizes",
    sizes: [{ first: 0, end: 3, bytes: 200 }],
  },
  "restore-state": {
    kind: "restore-state",
    source: "c/1",
    stateId: "s",
    totalBytes: 3,
    position: 1,
    piece: Uint8Array.of(1, 2),
  },
  "end-restore": {
    kind: "end-restore",
    source: "c/1",
    endOffset: 2,
    topicsBefore: 1,
    keepsRecords: true,
    state: PartitionState.empty({}).encode(),
  },
  "change-delayed": {
    kind: "change-delayed",
    seenOffset: 9,
    copies: [newTimeOf(1, 5)],
    effects: { forgetsIdAt: 1, requestHash: 7 },
  },
  "cancel-delayed": {
    kind: "cancel-delayed",
    seenOffset: 9,
    copies: [cancellationOf(1)],
    effects: { forgetsIdAt: 1, requestHash: 7 },
  },
  release: { kind: "release", seenOffset: 2, lost: [1], copies: [copyOf(Uint8Array.of(18, 0), 0)] },
  "kafka-offset": {
    kind: "kafka-offset",
    group: "g",
    term: 2,
    sequence: 3,
    committed: { offset: 1, metadata: "m" },
  },
  archived: { kind: "archived", generation: 2, endOffset: 5 },
  "forget-kafka-producers": { kind: "forget-kafka-producers", beforeUs: 5 },
  "open-above": { kind: "open-above", producerId: "p", idBase: 2 ** 50 },
  "end-restore-exact": {
    kind: "end-restore-exact",
    source: "c/1",
    endOffset: 2,
    topicsBefore: 1,
    idBase: 2 ** 50,
    startOffset: 1,
    keepsRecords: false,
    state: PartitionState.empty({}).encode(),
  },
  "end-restore-above": {
    kind: "end-restore-above",
    source: "c/1",
    endOffset: 2,
    topicsBefore: 1,
    idBase: 2 ** 50,
    keepsRecords: false,
    state: PartitionState.empty({}).encode(),
  },
};

/** Commands by entry; of the shared ones there is one more. */
export const TOPIC_ENTRIES: readonly ProposedCommand[][] = [
  ...Object.values(TOPIC_COMMANDS).map((command) => [command]),
  [{ ...TOPIC_COMMANDS["end-restore"], state: EMPTY_BYTES, stateIndex: 7 }],
  [
    { kind: "append", ...conditions, records },
    { kind: "append", ...conditions, producer: { id: "p", epoch: 2, sequence: 1 }, records },
  ],
  [
    { kind: "group", command: { kind: "tick" } },
    { kind: "append", ...conditions, records },
    {
      kind: "group",
      command: { kind: "deliver", group: "g", revision: 0, to: 2, recipients: [] },
    },
  ],
];

const CATALOGUE_COMMAND: { readonly [K in CatalogueCommand["kind"]]: CatalogueCommand } = {
  found: { kind: "found", clockUs: 1, clusterId: "c", server: serverOf("n1") },
  addServer: { kind: "addServer", clockUs: 2, server: serverOf("n2") },
  updateServer: { kind: "updateServer", clockUs: 3, nodeId: "n1", state: "draining", zone: "z" },
  create: {
    kind: "create",
    clockUs: 4,
    name: "t",
    topicCountMax: 9,
    settings: { replicationFactor: 2 },
    places: placesOf("n1", "n2"),
  },
  target: { kind: "target", clockUs: 5, topicId: 1, replicationFactor: 3 },
  place: {
    kind: "place",
    clockUs: 6,
    partitionId: 1,
    placementVersion: 1,
    places: placesOf("n2"),
  },
  pin: {
    kind: "pin",
    clockUs: 6,
    partitionId: 1,
    placementVersion: 1,
    places: placesOf("n2"),
  },
  left: { kind: "left", clockUs: 7, partitionId: 1, placementVersion: 2, replicaId: 3 },
  replace: { kind: "replace", clockUs: 8, partitionId: 1, placementVersion: 2, replicaId: 4 },
  delete: { kind: "delete", clockUs: 9, name: "t", topicId: 1 },
  removeServer: { kind: "removeServer", clockUs: 10, nodeId: "n2", force: true },
  raise: { kind: "raise", clockUs: 11, featureLevel: 1 },
  access: {
    kind: "access",
    clockUs: 12,
    change: { kind: "grant", name: "n", grants: [{ actions: 1, topic: "t" }] },
  },
  accessInDoubt: {
    kind: "accessInDoubt",
    clockUs: 12,
    earliestUs: 3,
    change: { kind: "grant", name: "n", grants: [{ actions: 1, topic: "t" }] },
  },
  skip: { kind: "skip", clockUs: 13, topicsBefore: 9 },
  kafkaGroup: {
    kind: "kafkaGroup",
    clockUs: 1,
    group: "billing",
    replaces: false,
    parts: [{ key: "member", value: Uint8Array.of(1, 2) }],
  },
  archive: { kind: "archive", clockUs: 1, nodeId: "a", archiveId: "b", location: "/c", visit: 1 },
  retention: { kind: "retention", clockUs: 1, nodeId: "a", retentionAgeMs: 2, retentionBytes: 3 },
  externalAddress: { kind: "externalAddress", clockUs: 1, nodeId: "a", address: "localhost:9400" },
  kafkaAddress: { kind: "kafkaAddress", clockUs: 1, nodeId: "a", address: "localhost:9092" },
  grow: {
    kind: "grow",
    clockUs: 15,
    name: "a",
    topicId: 2,
    topicCountMax: 9,
    settings: {},
    groups: [{ name: "g", createTimeUs: 3, settings: {} }],
    partitions: [placesOf("n1")],
  },
  split: {
    kind: "split",
    clockUs: 15,
    name: "a",
    topicId: 2,
    topicCountMax: 9,
    partitionCount: 2,
    placementSum: 1,
  },
  createPartitioned: {
    kind: "createPartitioned",
    clockUs: 14,
    name: "p",
    topicCountMax: 9,
    restoreSource: "",
    settings: { partitions: 2 },
    partitions: [placesOf("n1"), placesOf("n1")],
  },
};

/** In an order in which all can be carried out. */
export const CATALOGUE_COMMANDS: readonly CatalogueCommand[] = Object.values(CATALOGUE_COMMAND);

/** Some of the entries, each with a few bytes changed, taken out or put in. */
export function damaged(entries: readonly Uint8Array[]): fc.Arbitrary<Uint8Array[]> {
  const slip = fc.record({
    at: fc.nat({ max: 60 }),
    removed: fc.nat({ max: 3 }),
    put: fc.uint8Array({ maxLength: 9 }),
  });
  const entry = fc
    .tuple(fc.constantFrom(...entries), fc.array(slip, { maxLength: 2 }))
    .map(([bytes, slips]) => {
      const changed = [...bytes];
      for (const { at, removed, put } of slips) changed.splice(at, removed, ...put);
      return Uint8Array.from(changed);
    });
  return fc.array(entry, { minLength: 1, maxLength: 30 });
}
