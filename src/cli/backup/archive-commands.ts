/* What the commands that work on an archive share. */

import type { ArchiveStore } from "../../archive/stores/store.ts";
import { openStore } from "../../archive/stores/target.ts";
import { EXIT, UsageError } from "../../base/command-errors.ts";
import { MIB } from "../../base/units.ts";
import { relieveMemory } from "../../platform/memory-relief.ts";
import { SystemClock } from "../../platform/runtime.ts";
import type { CommandContext } from "../context.ts";
import { endingOf } from "../errors.ts";
import type { TopicTurn } from "./topic-progress.ts";

export const ARCHIVE_HELP = "A local directory, or an S3 bucket as s3://BUCKET/PREFIX.";

/** The commands should fit where the smallest server fits. Without collections, used parts would take twice as much. */
const MEMORY_BYTES = 256 * MIB;

/** @throws {UsageError} when `target` names no place for an archive */
export async function withStore<T>(
  target: string,
  { interrupted }: CommandContext,
  work: (store: ArchiveStore) => Promise<T>,
): Promise<T> {
  const store = await openStore(target, interrupted).catch((cause) => {
    throw cause instanceof RangeError ? new UsageError(cause.message) : cause;
  });
  const endRelief = relieveMemory(new SystemClock(), undefined, MEMORY_BYTES);
  try {
    return await work(store);
  } finally {
    endRelief();
    await store.close();
  }
}

/** Runs `work` for one topic after the other. A failure does not keep it from the next ones. */
export async function each(
  topics: readonly string[],
  context: CommandContext,
  work: (topic: string, turn: TopicTurn) => Promise<void>,
): Promise<void> {
  for (const [at, topic] of topics.entries()) {
    try {
      await work(topic, { topic, number: at + 1, count: topics.length });
      await context.stdout.flush();
    } catch (thrown) {
      if (topics.length === 1 || context.interrupted.aborted) throw thrown;
      const ending = endingOf(thrown);
      context.say([`Topic ${topic} failed`, ...ending.lines].join("\n"));
      context.exitCode = context.exitCode === EXIT.fine ? ending.exitCode : EXIT.failed;
    }
  }
}
