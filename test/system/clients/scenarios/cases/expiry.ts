import type { NewRecord, Outcome, Scenario, Step } from "../scenario.ts";

const HOUR_MS = 3_600_000;
const TOPIC = { topic: "$topic" };
const TAKEN = { error: { reason: "OFFSET_MISMATCH" } };

const living = (key: string, ttlMs: number): NewRecord => ({ key, value: key, ttlMs });
const lasting = (ttlMs: number) => ({ ttlMs, expiresAfterMs: ttlMs, isExpiry: false });

/** Takes the lock if `lastOffset` is null, and otherwise renews it. */
function lock(owner: string, ttlMs: number, lastOffset: number | null, end: Outcome = {}): Step[] {
  const stage = [{ ...TOPIC, record: { key: "lock", value: owner, ttlMs } }];
  return [
    { op: "transaction", start: "lock" },
    { next: "lock" },
    { reply: "lock", with: { stage, expect: { ...TOPIC, key: "lock", lastOffset } } },
    { finish: "lock", ...end },
  ];
}

export const EXPIRY: readonly Scenario[] = [
  {
    name: "every kind of append sets a time to live, which readers see and copies keep",
    steps: [
      { op: "updateTopic", settings: { keyTtlMs: 2 * HOUR_MS } },
      { op: "getTopic", ok: { keyTtlMs: 2 * HOUR_MS } },
      { op: "append", record: living("a", HOUR_MS + 1) },
      { op: "appendEach", records: [living("b", HOUR_MS), { key: "c", value: "c" }] },
      { op: "appendAll", records: [living("d", 0), { ...living("e", HOUR_MS), id: "once" }] },
      { op: "transact", keys: ["f"], start: "transact" },
      { next: "transact" },
      { reply: "transact", with: { records: [living("f", HOUR_MS)] } },
      { finish: "transact" },
      { op: "copy", key: "a" },
      { op: "copy", key: "d", isStaged: true },
      {
        op: "latest",
        keys: [..."abcdef"],
        ok: {
          records: [
            { offset: 6, ...lasting(HOUR_MS + 1) },
            lasting(HOUR_MS),
            lasting(2 * HOUR_MS),
            { offset: 7, ttlMs: 0, expiresAfterMs: null },
            { id: "once", ...lasting(HOUR_MS) },
            lasting(HOUR_MS),
          ],
        },
      },
      ...[
        { value: "no key", ttlMs: HOUR_MS },
        { key: "a", isDeletion: true, ttlMs: HOUR_MS },
        living("a", -1),
        living("a", 100_001 * 24 * HOUR_MS),
      ].map((record) => ({ op: "append", record, error: { kind: "argument" } })),
    ],
  },
  {
    name: "a lock is one conditional append, and is free when its time to live has passed",
    steps: [
      ...lock("ann", HOUR_MS, null),
      ...lock("ben", HOUR_MS, null, TAKEN),
      ...lock("ann", 1, 0),
      { pauseMs: 50 },
      ...lock("ann", HOUR_MS, 1, TAKEN),
      ...lock("ben", HOUR_MS, null),
      { op: "latest", keys: ["lock"], ok: { records: [{ value: "ben", ...lasting(HOUR_MS) }] } },
    ],
  },
  {
    name: "a live list of present devices gets a tombstone when a time to live has passed",
    topic: { partitions: 3 },
    steps: [
      { op: "appendAll", records: [living("on/a", HOUR_MS), living("on/b", HOUR_MS)] },
      { op: "listKeys", keyPrefix: "on/", order: "key", values: ["on/a", "on/b"], as: "list" },
      { op: "append", record: living("on/a", 1) },
      { op: "listKeys", keyPrefix: "on/", values: ["on/b"], repeats: true },
      { op: "read", keyPrefix: "on/", from: { cursor: "$list.cursor" }, follow: true, start: "on" },
      { next: "on", event: { record: { key: "on/a", isDeletion: true, isExpiry: true } } },
      { op: "append", record: { key: "on/b", isDeletion: true } },
      { next: "on", event: { record: { key: "on/b", isDeletion: true, isExpiry: false } } },
    ],
  },
];
