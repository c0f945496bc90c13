/** A job that fails, cannot be decoded or kills its worker delays only its own key. */
import type { GroupSettings } from "proglog/admin";
import { SeededRandom } from "../../../../../src/testing/random.ts";
import {
  BATCH_RECORDS_MAX,
  type Fields,
  keyed,
  numbered,
  plain,
  type Scenario,
  type Step,
} from "../scenario.ts";
import { deadLetters, GROUP, groupHas, job } from "./jobs.ts";

const FAIL = { fail: "outage" };
const PERMANENT = { fail: "refused", isPermanent: true };

/** The handler gets these jobs, all in their first attempt, and replies. */
const batch = (values: string, reply: Fields = {}): Step[] => [
  { next: "worker", event: { batch: values.split(" ").map((value) => job(value, 1)) } },
  { reply: "worker", with: reply },
];
const retrying = (...until: object[]): Step => ({ admin: "listRetrying", args: GROUP, until });
const logged = (...texts: string[]): Step => ({
  op: "logs",
  ok: { entries: texts.map((matches) => ({ text: { matches } })) },
  repeats: true,
});
const outputs = (count: number) => ({
  stage: Array(count).fill({ topic: "$output", record: { value: "x" } }),
});

const JOB_BYTES = 4_000;
const ATTEMPTS = 60;

/** The random bytes in a job, which no compressed response can go below. */
const RANDOM_BYTES = (3 * JOB_BYTES) / 4;

function incompressible(seed: number): string {
  return Buffer.from(new SeededRandom(seed + 1).bytes(RANDOM_BYTES)).toString("base64");
}

function traffic(what: string, keyCount: number, group: GroupSettings, reply: Fields, work = {}) {
  const jobs = numbered("job", ATTEMPTS, keyCount);
  return {
    name: `failing jobs: ${what} cost less than twice their size per attempt`,
    group: { lease: "1h", ...group },
    steps: [
      { given: jobs.map((one, at) => ({ ...one, value: incompressible(at) })) },
      { op: "work", ...work, start: "worker" },
      ...jobs.flatMap(() => [{ next: "worker" }, { reply: "worker", with: reply }]).slice(0, -1),
      { relayedBytes: [ATTEMPTS * RANDOM_BYTES, 2 * ATTEMPTS * JOB_BYTES] },
    ],
  } satisfies Scenario;
}

function stoppedGroup(partitions: number): Scenario {
  const append = (value: string, partition: number): Step => ({
    op: "append",
    record: { value },
    ...(partitions > 1 && { partition }),
  });
  const elsewhere = [
    append("other", 1),
    { next: "worker", event: job("other", 1) },
    { reply: "worker" },
  ];
  return {
    name: `failing jobs: at the limit of dead letters, a worker logs once, waits and resumes (partitions: ${partitions})`,
    topic: { partitions },
    group: { lease: "1h", maxDeadLetters: 1 },
    steps: [
      append("bad", 0),
      { op: "work", concurrency: partitions > 1 ? 1 : 3, start: "worker" },
      { next: "worker" },
      { reply: "worker", with: PERMANENT },
      logged("refused", "limit of dead letters"),
      append("later", 0),
      ...(partitions > 1 ? elsewhere : []),
      { pauseMs: 1_200 },
      logged("refused", "proglog queue dead-letters"),
      { admin: "skipDeadLetters", args: [...GROUP, "all"] },
      { next: "worker", event: job("later", 1) },
      { reply: "worker", with: PERMANENT },
      groupHas({ deadLetters: 1 }),
      { cancel: "worker" },
    ],
  };
}

const OPTIONS = {
  afterDeadLetter: "continue",
  leaseMs: 7_000,
  retentionMs: 50_000,
  decodeGraceMs: 0,
  maxConcurrency: 3,
  maxRate: 600,
  ratePeriodMs: 30_000,
};

export const FAILING_JOBS: readonly Scenario[] = [
  {
    name: "failing jobs: createQueue applies its options, and names the commands for a queue that differs",
    topic: false,
    steps: [
      { op: "createQueue", afterDeadLetter: "skip", error: { kind: "argument" } },
      { op: "createQueue", partitions: 4, maxRate: 3, error: { kind: "argument" } },
      { op: "createQueue", ...OPTIONS },
      { op: "getTopic", ok: { retentionAgeMs: 50_000 } },
      groupHas({
        settings: {
          continuePastDeadLetters: true,
          lease: 7_000,
          holdsRetention: true,
          deadLetterHold: 0,
          decodeGrace: 0,
          maxConcurrency: 3,
          maxRate: 600,
          ratePeriod: 30_000,
          skipTombstones: true,
        },
      }),
      {
        createToken: { grants: [{ actions: ["work"], topic: "$topic", group: "workers" }] },
        as: "app",
      },
      { op: "connect", client: "app", token: "$app.secret" },
      { op: "createQueue", client: "app", ...OPTIONS },
      { op: "createQueue", ...OPTIONS },
      { op: "createQueue" },
      { op: "createQueue", group: "plain" },
      logged(),
      { op: "createQueue", group: "plain", ...OPTIONS, retentionMs: 40_000 },
      logged(
        "proglog queue update \\S+ plain --after-dead-letter continue --lease 7s --decode-grace 0s? --max-concurrency 3 --max-rate 600 --rate-period 30s",
        "proglog queue update \\S+ plain --retention 40s",
      ),
      {
        admin: "getGroup",
        args: ["$topic", "plain"],
        until: {
          settings: { continuePastDeadLetters: false, decodeGrace: 900_000, holdsRetention: true },
        },
      },
      { op: "getTopic", ok: { retentionAgeMs: 50_000 } },
    ],
  },
  {
    name: "failing jobs: the log names a dead letter that blocks its key and the remedy, but not the key",
    topic: { partitions: 2, partitioning: "client" },
    group: {},
    steps: [
      { op: "append", record: { key: "ann@example.com", value: "bad" }, partition: 1 },
      { op: "work", start: "worker" },
      { next: "worker" },
      { reply: "worker", with: PERMANENT },
      groupHas({ deadLetters: 1 }),
      { op: "createQueue", group: "continuing", afterDeadLetter: "continue" },
      { op: "work", group: "continuing", start: "other" },
      { next: "other" },
      { reply: "other", with: PERMANENT },
      logged(
        "^(?!.*ann@).*blocks.*its key.*proglog job retry \\S+ workers 1-0.*--after-dead-letter continue",
        "^(?!.*blocks).*dead letter",
      ),
    ],
  },
  stoppedGroup(1),
  stoppedGroup(2),
  {
    name: "failing jobs: jobs that a worker cannot decode are left for a newer one, with one log entry",
    group: { lease: "1h", maxAttempts: 1, decodeGrace: "1h" },
    steps: [
      {
        given: [
          { key: "a", value: '{"id":"new"}' },
          { key: "b", value: '{"id":1}' },
          { key: "a", value: '{"id":2}' },
          { key: "c", value: '{"id":"new"}' },
          { key: "d", value: '{"id":3}' },
        ],
      },
      { op: "work", isTyped: true, batchSize: 5, start: "worker" },
      ...batch('{"id":1} {"id":3}'),
      { cancel: "worker" },
      logged("left for a newer worker"),
      { op: "work", start: "newer" },
      { serve: ["newer"] },
      {
        handled: [
          { key: "a", value: '{"id":"new"}' },
          { key: "a", value: '{"id":2}' },
          { key: "c", value: '{"id":"new"}' },
        ],
      },
      { seen: "newer", events: { each: { attempt: 1 } } },
    ],
  },
  {
    name: "failing jobs: a job that the handler does not know uses attempts only after its grace",
    group: { lease: "1h", retryDelay: "10m", decodeGrace: "1h" },
    steps: [
      { given: plain('{"id":1}') },
      { op: "work", isTyped: true, start: "worker" },
      { next: "worker" },
      { admin: "updateGroup", args: [...GROUP, { decodeGrace: 1 }] },
      { reply: "worker", with: { fail: "unknown kind", isUnknown: true } },
      { next: "worker", event: { attempt: 1 } },
      { reply: "worker", with: { fail: "unknown kind", isUnknown: true } },
      { given: plain('{"id":"new"}') },
      retrying(
        { attempts: 1, reason: { contains: "unknown kind" } },
        { attempts: 1, reason: { matches: "^(?!.*offset).*decode" } },
      ),
    ],
  },
  {
    name: "failing jobs: without a grace, a job that cannot be decoded does not use all of its attempts",
    group: { lease: "1h", retryDelay: 0, maxAttempts: 154, decodeGrace: 0 },
    steps: [
      { given: plain('{"id":"new"}') },
      { op: "work", isTyped: true, start: "worker" },
      deadLetters({ offset: 0, attempts: 5 }),
    ],
  },
  {
    name: "failing jobs: a batch that fails is divided, and only the job that fails alone uses an attempt",
    group: { lease: "1h", continuePastDeadLetters: true },
    steps: [
      { given: keyed("a1", "b1", "c1", "a2", "c2", "d1", "a3", "e1") },
      { op: "work", batchSize: 8, start: "worker" },
      ...batch("a1 b1 c1 a2 c2 d1 a3 e1", PERMANENT),
      ...batch("a1 b1 c1 a2", PERMANENT),
      ...batch("a1 b1"),
      ...batch("c1 a2", PERMANENT),
      ...batch("c1", PERMANENT),
      ...batch("a2"),
      ...batch("d1"),
      ...batch("a3 e1"),
      ...batch("c2"),
      deadLetters({ offset: 2 }),
      groupHas({ lag: 0 }),
      logged("smaller batches", "dead letter"),
    ],
  },
  {
    name: "failing jobs: in an outage, each job of a batch uses one attempt and about one call",
    group: { lease: "1h", retryDelay: "10m" },
    steps: [
      { given: keyed("a", "b", "c", "d") },
      { op: "work", batchSize: 4, start: "worker" },
      ...["a b c d", "a b", "a", "b", "c", "d"].flatMap((values) => batch(values, FAIL)),
      retrying(...Array(4).fill({ attempts: 1, reason: { contains: "outage" } })),
    ],
  },
  {
    name: "failing jobs: a batch that exceeds its time limit is divided",
    group: { lease: "1h", retryDelay: "10m" },
    steps: [
      { given: keyed("a", "b") },
      { op: "work", batchSize: 2, handlerTimeoutMs: 100, start: "worker" },
      ...["a b", "a", "b"].flatMap((values) => batch(values, { awaitsCancel: true })),
      retrying(...Array(2).fill({ attempts: 1, reason: { contains: "time limit" } })),
    ],
  },
  {
    name: "failing jobs: a batch that is too large to commit is divided",
    output: {},
    group: { lease: "1h", maxAttempts: 1 },
    steps: [
      { given: keyed("a1", "a2", "a3") },
      { op: "work", batchSize: 3, start: "worker" },
      ...batch("a1 a2 a3", outputs(BATCH_RECORDS_MAX + 1)),
      ...batch("a1 a2", outputs(2)),
      ...batch("a3", outputs(1)),
      groupHas({ lag: 0, deadLetters: 0 }),
      { op: "read", topic: "$output", values: ["x", "x", "x"], repeats: true },
      { cancel: "worker" },
      logged("smaller batches"),
    ],
  },
  {
    name: "failing jobs: a divided batch reports its progress, keeps its lease, and releases the rest at a shutdown",
    isTimed: true,
    group: { lease: "4s", retryDelay: "10m" },
    steps: [
      { given: keyed("a1", "b1", "c1", "a2") },
      { op: "work", batchSize: 4, start: "worker" },
      ...batch("a1 b1 c1 a2", { ...FAIL, blockMs: 300 }),
      ...batch("a1 b1", FAIL),
      ...batch("a1", FAIL),
      { next: "worker", event: { batch: [job("b1", 1)] } },
      retrying({ offset: 0 }),
      { cancel: "worker", waits: false },
      { pauseMs: 4_500 },
      { reply: "worker" },
      { cancel: "worker" },
      { op: "work", start: "other" },
      { next: "other", event: job("c1", 1) },
      groupHas({ lag: 3 }),
    ],
  },
  {
    name: "failing jobs: a job that kills its worker is the only dead letter",
    isTimed: true,
    group: { lease: "2s", maxAttempts: 100, maxExpiries: 1, continuePastDeadLetters: true },
    steps: [
      { given: keyed("a1", "b1", "c1", "a2", "a3", "a4", "b2", "c2") },
      { supervise: { concurrency: 2 }, fatalValue: "a3", crashesMax: 4 },
      deadLetters({ offset: 4, member: { matches: "^[\\w-]+\\.\\d+\\.[0-9a-f]{16}-\\d+$" } }),
    ],
  },
  traffic("jobs with different keys", ATTEMPTS, { retryDelay: "10m" }, FAIL),
  traffic("postponed jobs", ATTEMPTS, {}, { retryAfterMs: 600_000 }),
  traffic("the retries of two keys", 2, { retryDelay: 0, maxAttempts: 100 }, FAIL),
  traffic(
    "dead letters in total order",
    7,
    { order: "total", continuePastDeadLetters: true },
    PERMANENT,
  ),
  traffic(
    "batches of one key",
    1,
    { maxAttempts: 1, continuePastDeadLetters: true },
    { failAt: [0] },
    { batchSize: 10 },
  ),
];
