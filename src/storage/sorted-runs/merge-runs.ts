// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { LeafCursor } from "./leaf-cursor.ts";
import { ENTRY_VALUES_MAX } from "./run-format.ts";
import type { RunWriter } from "./run-writer.ts";
import type { SortedRun } from "./sorted-run.ts";

interface Input {
  readonly cursor: LeafCursor;
  readonly leaves: AsyncGenerator<Uint8Array>;
  readonly base: number;
  /** Its place among the runs. */
  readonly age: number;
}

/** The values of one entry. Shared by all calls, which are synchronous. */
const values = new Float64Array(ENTRY_VALUES_MAX);
const marks = new Uint8Array(ENTRY_VALUES_MAX);

/**
 * Yields the bytes of one run with the values of all `runs`. It needs about 80 KiB for each of them.
 * @param runs each has higher values than the one before it
 * @param keeps which values are written. A key without any is left out
 * @throws DamagedRunError
 */
export async function* mergeRuns(
  runs: readonly SortedRun[],
  writer: RunWriter,
  keeps: (value: number) => boolean,
): AsyncGenerator<readonly Uint8Array[]> {
  const heap: Input[] = [];
  for (const [age, run] of runs.entries()) {
    const input = { cursor: new LeafCursor(), leaves: leavesOf(run), base: run.footer.base, age };
    if (await openNextLeaf(input)) heap.push(input);
  }
  heap.sort(compare);
  while (heap.length > 0) {
    copyToEndOfLeaf(heap, writer, keeps);
    if (!(await openNextLeaf(heap[0]!))) {
      const last = heap.pop()!;
      if (heap.length > 0) heap[0] = last;
    }
    if (heap.length > 0) sink(heap);
    if (writer.hasParts) yield writer.take();
  }
  yield writer.finish();
}

async function* leavesOf(run: SortedRun): AsyncGenerator<Uint8Array> {
  for (let section = 0; section < run.sectionCount; section += 1) yield* run.scan(section);
}

async function openNextLeaf({ cursor, leaves, base }: Input): Promise<boolean> {
  const { done, value } = await leaves.next();
  if (done) return false;
  cursor.open(value, base);
  return cursor.next();
}

/** Hot. Copies entries until the first input has reached the end of its leaf. */
function copyToEndOfLeaf(heap: Input[], writer: RunWriter, keeps: (value: number) => boolean) {
  for (;;) {
    const { cursor } = heap[0]!;
    let count = 0;
    for (; cursor.nextValue(); count += 1) {
      values[count] = cursor.value;
      marks[count] = cursor.isMarked ? 1 : 0;
    }
    writer.setKey(cursor.key, 0, cursor.keyBytes);
    for (let at = count - 1; at >= 0; at -= 1)
      if (keeps(values[at]!)) writer.add(values[at]!, marks[at] === 1);
    if (!cursor.next()) return;
    sink(heap);
  }
}

/** Restores the order of the heap after its first input has advanced. */
function sink(heap: Input[]): void {
  const moved = heap[0]!;
  let at = 0;
  for (let child = 1; child < heap.length; at = child, child = 2 * at + 1) {
    if (child + 1 < heap.length && compare(heap[child + 1]!, heap[child]!) < 0) child += 1;
    if (compare(moved, heap[child]!) < 0) break;
    heap[at] = heap[child]!;
  }
  heap[at] = moved;
}

function compare(one: Input, other: Input): number {
  const { key, keyBytes } = one.cursor;
  const { key: otherKey, keyBytes: otherBytes } = other.cursor;
  for (let at = 0, length = Math.min(keyBytes, otherBytes); at < length; at += 1)
    if (key[at] !== otherKey[at]) return key[at]! - otherKey[at]!;
  return keyBytes - otherBytes || one.age - other.age;
}
