/** Look-ups that run at the same time, which the libraries combine into few calls. */
import type { TopicSettings } from "proglog/admin";
import { type NewRecord, numbered, type Scenario, type Step } from "../scenario.ts";

const RECORDS = numbered("v", 40, 40);
const NEWER = numbered("newer", 40, 40);

interface LookUp {
  readonly keys: readonly string[];
  readonly ok?: unknown;
  readonly error?: unknown;
}

/** Null stands for a key without a record. */
const finding = (...records: (NewRecord | null)[]): LookUp => ({
  keys: records.map((record) => record?.key ?? "absent"),
  ok: { records },
});

const each = (records: readonly NewRecord[]) => records.map((record) => finding(record));

/** Starts all look-ups, and then checks each. */
function atOnce(lookUps: readonly LookUp[], client = "main"): Step[] {
  return [
    ...lookUps.map(({ keys }, at) => ({ op: "latest", client, keys, start: `look-up ${at}` })),
    ...lookUps.map(({ keys: _, ...outcome }, at) => ({ finish: `look-up ${at}`, ...outcome })),
  ];
}

/** Puts a look-up between others. */
const among = (one: LookUp, others = RECORDS) => each(others).toSpliced(20, 0, one);

const LAYOUTS: readonly (readonly [string, TopicSettings])[] = [
  ["a topic", {}],
  ["a topic that is partitioned by key", { partitions: 3 }],
  ["a topic that is partitioned by client", { partitions: 3, partitioning: "client" }],
];

const [FIRST, SECOND] = RECORDS as [NewRecord, NewRecord];
/** Two of them exceed a combined response. */
const LARGE = ["big0", "big1", "big2"].map((key) => ({ key, value: "x".repeat(600_000) }));

export const LOOK_UPS: readonly Scenario[] = [
  ...LAYOUTS.map(([what, topic]) => {
    const place = topic.partitioning === "client" ? { partition: 1 } : {};
    const mixed = [finding(FIRST, null, FIRST), finding(null), finding(SECOND, FIRST)];
    return {
      name: `concurrent look-ups in ${what} each get their own latest records`,
      topic,
      steps: [
        { op: "appendAll", records: RECORDS, ...place },
        ...atOnce([...each(RECORDS), ...mixed, ...each(RECORDS)]),
        { op: "appendAll", records: NEWER, ...place },
        ...atOnce(each(NEWER)),
      ],
    };
  }),
  {
    name: "concurrent look-ups find their keys after a split",
    topic: { partitions: 2 },
    steps: [
      { given: RECORDS },
      ...atOnce(each(RECORDS)),
      { admin: "addPartitions", args: ["$topic", 4] },
      ...atOnce(each(RECORDS)),
    ],
  },
  {
    name: "concurrent look-ups get their records if a response has room for only some",
    steps: [
      { given: RECORDS },
      ...LARGE.map((record) => ({ given: [record] })),
      ...atOnce(among(finding(FIRST, ...LARGE, SECOND))),
    ],
  },
  {
    name: "a forbidden key fails only its own of several concurrent look-ups",
    steps: [
      { given: RECORDS },
      { createToken: { grants: [{ actions: ["read"], topic: "$topic", key: "k*" }] }, as: "token" },
      ...[false, true].flatMap((isTokenFunction) => {
        const client = `reader-${isTokenFunction}`;
        const forbidden = { keys: ["k1", "other"], error: { code: "permission_denied" } };
        return [
          { op: "connect", client, token: "$token.secret", isTokenFunction },
          ...atOnce(among(forbidden), client),
        ];
      }),
    ],
  },
  {
    name: "look-ups that wait for a transaction hold up no concurrent look-ups",
    steps: [
      { given: RECORDS },
      { leaveOpen: { key: "open" } },
      { given: [{ key: "behind", value: "late" }] },
      ...["one", "two"].map((start) => ({ op: "latest", keys: ["behind"], start })),
      ...atOnce(each(RECORDS)),
      ...RECORDS.map((_, at) => ({
        op: "latest",
        keys: [at === 20 ? "behind" : `k${at}`],
        start: `k${at}`,
      })),
      ...RECORDS.flatMap((record, at) =>
        at === 20 ? [] : { finish: `k${at}`, ok: { records: [record] } },
      ),
      { pending: "k20" },
      { commitOpen: true },
      ...["one", "two", "k20"].map((finish) => ({ finish, ok: { records: [{ value: "late" }] } })),
    ],
  },
];
