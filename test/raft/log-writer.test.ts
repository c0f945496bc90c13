// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../src/base/errors.ts";
import type { ReplicaJournal } from "../../src/journal/types.ts";
import { RaftLogWriter } from "../../src/raft/raft-log-writer.ts";

const FULL = new ProglogError("DISK_FULL", "Cannot append: no room");

/** A writer, what the journal has of it, and the terms that were answered. A write is told apart by its term. */
function setUp() {
  const handed: { term: number; done: (error?: ProglogError) => void }[] = [];
  const answered: string[] = [];
  const journal: Pick<ReplicaJournal, "appendRaft"> = {
    appendRaft: ({ hardState }, done) => handed.push({ term: hardState?.term ?? 0, done }),
  };
  const writer = new RaftLogWriter<never>(journal, 1, false, (write, error) => {
    answered.push(`${write.hardState.term} ${error?.reason ?? write.state}`);
    if (error === undefined) write.state = "done";
  });
  const write = (term: number, job = term) => {
    const hardState = { term, vote: 0, commit: 0 };
    writer.add({ appendJob: job }, [], hardState, false);
  };
  /** The core's jobs that are done, in the order in which it is told. */
  const takeDone = () => {
    const jobs: number[] = [];
    for (let job = writer.takeDone(); job !== undefined; job = writer.takeDone()) jobs.push(job);
    return jobs;
  };
  return { writer, write, handed, answered, takeDone };
}

test("the core is told of its jobs in their order, whatever order they end in", () => {
  const { writer, write, handed, takeDone } = setUp();
  for (const term of [1, 2, 3]) write(term);
  const [first, second, third] = handed;
  second?.done();
  assert.deepEqual(takeDone(), []);
  first?.done();
  assert.deepEqual(takeDone(), [1, 2]);
  // Nothing is to be written for this one, but it comes after what is before it.
  write(3, 4);
  assert.equal(handed.length, 3);
  assert.deepEqual(takeDone(), []);
  third?.done();
  assert.deepEqual(takeDone(), [3, 4]);
  assert.ok(writer.isIdle);
});

test("what a full disk refused waits, and everything behind it, in the same order", () => {
  const { writer, write, handed, answered, takeDone } = setUp();
  for (const term of [1, 2, 3]) write(term);
  const [first, second, third] = handed.splice(0);
  second?.done(FULL);
  assert.ok(writer.isHeld);
  write(4);
  assert.equal(handed.length, 0, "it would come before what was refused");
  third?.done(FULL);
  first?.done();
  assert.deepEqual(answered.splice(0), ["2 DISK_FULL", "3 DISK_FULL", "1 writing"]);
  assert.deepEqual(takeDone(), [1]);
  writer.retry();
  assert.deepEqual(
    handed.map(({ term }) => term),
    [2, 3, 4],
  );
  assert.ok(!writer.isHeld);
  for (const { done } of handed.splice(0)) done();
  assert.deepEqual(takeDone(), [2, 3, 4]);
  write(5);
  handed[0]?.done(new ProglogError("DISK_FAILED", "broken"));
  assert.equal(answered.at(-1), "5 DISK_FAILED");
});

test("after its end no answer is heard", () => {
  const { writer, write, handed, answered, takeDone } = setUp();
  write(1);
  writer.close();
  handed[0]?.done();
  assert.deepEqual([answered, takeDone()], [[], []]);
});
