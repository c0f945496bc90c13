// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { MalformedBytesError } from "../../../src/base/bytes.ts";
import type { TopicSettingName, TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { FENCING_SCOPES_MAX } from "../../../src/topics/producers/fencing.ts";
import { PRODUCERS_MAX } from "../../../src/topics/producers/producer-slots.ts";
import { IN_FLIGHT_MAX } from "../../../src/topics/producers/producers.ts";
import type { AppendCommand } from "../../../src/topics/state/batches.ts";
import type { PartitionCommand } from "../../../src/topics/state/commands.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import fc from "../../support/fast-check.ts";
import { runGolden } from "../../support/golden.ts";
import { applyCommand } from "./apply-command.ts";
import { TopicTwin } from "./topic-twin.ts";

/** A step whose numbers are near what the topic holds when its turn comes. */
interface Step {
  readonly kind: "append" | "open" | "trim" | "clock";
  readonly clockUs: number;
  readonly id: string | undefined;
  readonly epochBack: number;
  readonly sequenceShift: number;
  readonly expectedShift: number | undefined;
  readonly token: number | undefined;
  readonly scope: string | undefined;
  readonly recordCount: number;
  /** Skipped Raft indexes: entries of other kinds. */
  readonly gap: number;
}

function mostly<T>(usual: T, others: readonly T[]): fc.Arbitrary<T> {
  return fc.oneof(
    { weight: 4, arbitrary: fc.constant(usual) },
    { weight: 1, arbitrary: fc.constantFrom(...others) },
  );
}

const step: fc.Arbitrary<Step> = fc.record({
  kind: fc.oneof(
    { weight: 40, arbitrary: fc.constant("append" as const) },
    { weight: 1, arbitrary: fc.constant("open" as const) },
    { weight: 2, arbitrary: fc.constant("trim" as const) },
    { weight: 2, arbitrary: fc.constant("clock" as const) },
  ),
  clockUs: fc.nat({ max: 50 }),
  id: fc.constantFrom("a", "a", "a", "b", undefined),
  epochBack: mostly(0, [1, -1]),
  sequenceShift: mostly(0, [-1, -2, -31, -32, -33, -40, 1]),
  expectedShift: mostly(undefined, [0, 0, -1, 1]),
  token: mostly(undefined, [1, 2, 3]),
  scope: mostly(undefined, ["a", "b"]),
  recordCount: fc.integer({ min: 1, max: 3 }),
  gap: fc.nat({ max: 1 }),
});

/** Enough of them that a producer outruns the answers that are remembered. */
const manySteps = fc.array(step, { minLength: 50, maxLength: 250, size: "max" });

function commandOf(step: Step, twin: TopicTwin): PartitionCommand {
  const { clockUs } = step;
  switch (step.kind) {
    case "open":
      return { kind: "open", clockUs, producerId: step.id ?? "c" };
    case "clock":
      return { kind: "clock", clockUs };
    case "trim":
      return { kind: "trim", clockUs, beforeOffset: Math.max(0, twin.next + step.sequenceShift) };
    case "append": {
      const opened = twin.opens.filter((open) => open.id === step.id);
      const epoch = opened.at(-1 - step.epochBack)?.epoch ?? 1_000_000;
      const sequence = twin.ofProducer(step.id ?? "", epoch).length + step.sequenceShift;
      const expected =
        step.expectedShift === undefined ? undefined : twin.next + step.expectedShift;
      return {
        kind: "append",
        clockUs,
        expectedNextOffset: expected === undefined ? undefined : Math.max(0, expected),
        producer:
          step.id === undefined
            ? undefined
            : { id: step.id, epoch, sequence: Math.max(0, sequence) },
        fencingToken: step.token,
        fencingScope: step.token === undefined ? undefined : step.scope,
        recordCount: step.recordCount,
      };
    }
  }
}

// Goal: the state machine gives the answers that the history of a topic gives. Method: random
// commands whose conditions nearly hold, and a twin that looks everything up in the history.
test("a topic's state answers as its history does, and refuses for the first reason that counts", () => {
  const seen = new Set<string>();
  fc.assert(
    fc.property(manySteps, (steps) => {
      const state = PartitionState.empty({});
      const twin = new TopicTwin();
      let raftIndex = 1;
      for (const next of steps) {
        raftIndex += 1 + next.gap;
        const command = commandOf(next, twin);
        const reason = command.kind === "append" ? twin.reason(command) : "OFFSET_OUT_OF_RANGE";
        const wanted = twin.apply(command, raftIndex);
        const before = state.encode();
        const got = applyCommand(state, command, raftIndex);
        if (wanted === "refused") {
          assert.equal(got.kind === "refused" ? got.reason : got.kind, reason);
          assert.deepEqual(state.encode(), before, "a refused command changed the state");
          seen.add(reason ?? "");
        } else {
          assert.deepEqual(got, wanted);
          if (wanted.kind === "appended" && wanted.duplicate) {
            assert.deepEqual(state.encode(), before, "a retry changed the state");
            seen.add("retry");
          }
        }
        assert.equal(state.nextOffset, twin.next);
        assert.equal(state.startOffset, twin.start);
      }
    }),
    { numRuns: 100, seed: 7 },
  );
  const all = ["SEQUENCE_TOO_OLD", "FENCED", "PRODUCER_UNKNOWN", "PRODUCER_FENCED"];
  all.push("SEQUENCE_GAP", "OFFSET_MISMATCH", "OFFSET_OUT_OF_RANGE", "retry");
  for (const reason of all) assert.ok(seen.has(reason), `the commands never led to ${reason}`);
});

// Goal: replicas agree, whenever they last restarted. Method: one state applies everything, the other is taken
// through its snapshot before every command; both must give the same bytes all along.
test("the same commands make the same snapshot bytes, also through a snapshot", () => {
  fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const state = PartitionState.empty({ retentionBytes: 5 });
      let other = PartitionState.decode(state.encode());
      const twin = new TopicTwin();
      for (const [at, next] of steps.entries()) {
        const command = commandOf(next, twin);
        twin.apply(command, at + 2);
        other = PartitionState.decode(other.encode());
        assert.deepEqual(
          applyCommand(other, command, at + 2),
          applyCommand(state, command, at + 2),
        );
        assert.deepEqual(other.encode(), state.encode());
      }
    }),
    { numRuns: 100 },
  );
});

test("a snapshot that is cut, longer, or of an unknown version is malformed", () => {
  const state = PartitionState.empty({ maxRecordBytes: 2048 });
  applyCommand(state, { kind: "open", clockUs: 1, producerId: "p" }, 2);
  applyCommand(state, append({ id: "p", epoch: 2, sequence: 0 }, 5), 3);
  const bytes = state.encode();
  for (let cut = 0; cut < bytes.length; cut += 1) {
    assert.throws(() => PartitionState.decode(bytes.subarray(0, cut)), MalformedBytesError);
  }
  assert.throws(() => PartitionState.decode(Uint8Array.of(...bytes, 0)), /trailing bytes/);
  assert.throws(() => PartitionState.decode(Uint8Array.of(4, ...bytes.subarray(1))), /version 4/);
  // No time resets, and one section of a newer program.
  const newer = Uint8Array.of(3, ...bytes.subarray(1), 0, 1, 99, 2, 7, 7);
  assert.throws(() => PartitionState.decode(newer), /unknown section 99/);
});

test("the producer idle for longest is forgotten for one more, refused, and opened again with a new epoch", () => {
  const state = PartitionState.empty({});
  let index = 1;
  const open = (producerId: string) => {
    index += 1;
    applyCommand(state, { kind: "open", clockUs: 0, producerId }, index);
    return index;
  };
  const send = (id: string, epoch: number, sequence: number) => {
    index += 1;
    const outcome = applyCommand(state, append({ id, epoch, sequence }), index);
    return outcome.kind === "refused" ? outcome.reason : outcome.kind;
  };
  const epochs = Array.from({ length: PRODUCERS_MAX }, (_, at) => open(`p${at}`));
  assert.equal(send("p0", epochs[0] ?? 0, 0), "appended");
  open("one-more");
  assert.equal(state.producerCount, PRODUCERS_MAX);
  // p0 was opened first but used last, so p1 had to go; its retries are refused, not taken for new.
  assert.equal(send("p1", epochs[1] ?? 0, 0), "PRODUCER_UNKNOWN");
  assert.equal(send("p0", epochs[0] ?? 0, 1), "appended");
  const restored = PartitionState.decode(state.encode());
  applyCommand(restored, { kind: "open", clockUs: 0, producerId: "two-more" }, index + 1);
  const afterRestore = applyCommand(
    restored,
    append({ id: "p2", epoch: epochs[2] ?? 0, sequence: 0 }),
    1e6,
  );
  assert.equal(afterRestore.kind, "refused", "a snapshot kept another order of idleness");
  const again = open("p1");
  assert.ok(again > (epochs[1] ?? 0));
  assert.equal(send("p1", epochs[1] ?? 0, 0), "PRODUCER_FENCED");
  assert.equal(send("p1", again, 0), "appended");
});

test("of too many fencing scopes the least recently used is dropped, and its token still fences", () => {
  let state = PartitionState.empty({});
  const use = (fencingScope: string, fencingToken: number) => {
    const outcome = applyCommand(state, { ...append(), fencingToken, fencingScope }, 2);
    return outcome.kind === "refused" ? outcome.metadata["currentFencingToken"] : outcome.kind;
  };
  for (let scope = 0; scope < FENCING_SCOPES_MAX; scope += 1) use(`s${scope}`, 7 + scope);
  use("s0", 8);
  assert.equal(use("new", 3), "appended");
  state = PartitionState.decode(state.encode());
  // s1 had 8 and was dropped: nobody unknown can use less. s0 was used after it.
  assert.equal(use("s1", 7), "8");
  assert.equal(use("other", 7), "8");
  assert.equal(use("s0", 8), "appended");
  assert.equal(use("new", 2), "3");
});

test("a larger window for conditions begins where the smaller one did", () => {
  let state = PartitionState.empty({ conflictWindowRecords: 10 });
  const change = (settings: TopicSettings, cleared: readonly TopicSettingName[] = []) =>
    applyCommand(state, { kind: "settings", clockUs: 1, changes: settings, cleared }, 2);
  applyCommand(state, { ...append(), recordCount: 100 }, 2);
  assert.equal(state.conflictWindowStart, 90);
  change({ conflictWindowRecords: 50 });
  assert.equal(state.conflictWindowStart, 90);
  state = PartitionState.decode(state.encode());
  applyCommand(state, { ...append(), recordCount: 30 }, 2);
  assert.equal(state.conflictWindowStart, 90);
  applyCommand(state, { ...append(), recordCount: 30 }, 2);
  assert.equal(state.conflictWindowStart, 110);
  change({ conflictWindowRecords: 5 });
  assert.equal(state.conflictWindowStart, 155);
  change({}, ["conflictWindowRecords"]);
  assert.equal(state.conflictWindowStart, 155);
  applyCommand(state, { kind: "trim", clockUs: 1, beforeOffset: 158 }, 2);
  assert.equal(state.conflictWindowStart, 158);
});

test("so many answers are remembered as may be in flight, and no more", () => {
  const state = PartitionState.empty({});
  applyCommand(state, { kind: "open", clockUs: 0, producerId: "p" }, 2);
  for (let sequence = 0; sequence <= IN_FLIGHT_MAX; sequence += 1) {
    applyCommand(state, append({ id: "p", epoch: 2, sequence }), 3 + sequence);
  }
  const first = applyCommand(state, append({ id: "p", epoch: 2, sequence: 0 }), 100);
  const second = applyCommand(state, append({ id: "p", epoch: 2, sequence: 1 }), 101);
  assert.equal(first.kind === "refused" && first.reason, "SEQUENCE_TOO_OLD");
  assert.equal(second.kind === "appended" && second.firstOffset, 1);
});

test("outcomes and state are those of the golden file", async () => {
  let state = PartitionState.empty({});
  await runGolden(new URL("testdata/topic-state.txt", import.meta.url), {
    new: (input) => {
      state = PartitionState.empty(JSON.parse(input === "" ? "{}" : input));
      return "ok";
    },
    apply: (input) =>
      input
        .trimEnd()
        .split("\n")
        .map((line) => applyLine(state, line))
        .join("\n"),
    snapshot: () => {
      const bytes = state.encode();
      assert.deepEqual(PartitionState.decode(bytes).encode(), bytes);
      return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
    },
  });
});

/** `INDEX KIND key=value ...`, such as `5 append clock=9 producer=p/2/0 expect=3 token=1 records=2`. */
function applyLine(state: PartitionState, line: string): string {
  const [index, kind, ...pairs] = line.split(" ");
  const values = new Map(pairs.map((pair) => pair.split("=") as [string, string]));
  const numberOf = (key: string) => (values.has(key) ? Number(values.get(key)) : undefined);
  const clockUs = numberOf("clock") ?? 0;
  const outcome = applyCommand(state, commandFrom(), Number(index));
  const { kind: what, ...rest } = outcome;
  return `${what} ${JSON.stringify(rest)}`;

  function commandFrom(): PartitionCommand {
    if (kind === "clock") return { kind, clockUs };
    if (kind === "compact") {
      const [endOffset = 0, cleanOffset = 0, removedTombstonesEnd = 0] = [
        "end",
        "clean",
        "marks",
      ].map(numberOf);
      return { kind, clockUs, endOffset, cleanOffset, removedTombstonesEnd };
    }
    if (kind === "open") return { kind, clockUs, producerId: values.get("id") ?? "" };
    if (kind === "trim") return { kind, clockUs, beforeOffset: numberOf("before") ?? 0 };
    if (kind === "settings") {
      const changes = JSON.parse(values.get("set") ?? "{}");
      return { kind, clockUs, changes, cleared: JSON.parse(values.get("clear") ?? "[]") };
    }
    assert.equal(kind, "append");
    const [id = "", epoch, sequence] = values.get("producer")?.split("/") ?? [];
    return {
      kind: "append",
      clockUs,
      expectedNextOffset: numberOf("expect"),
      fencingToken: numberOf("token"),
      fencingScope: values.get("scope"),
      unchanged: values.has("since") ? { since: numberOf("since") ?? 0, hashes: [5] } : undefined,
      producer: values.has("producer")
        ? { id, epoch: Number(epoch), sequence: Number(sequence) }
        : undefined,
      recordCount: numberOf("records") ?? 1,
    };
  }
}

function append(
  producer?: { id: string; epoch: number; sequence: number },
  fencingToken?: number,
): AppendCommand {
  return {
    kind: "append",
    clockUs: 0,
    expectedNextOffset: undefined,
    producer,
    fencingToken,
    recordCount: 1,
  };
}
