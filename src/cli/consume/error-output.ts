/* Adds the end of a command's standard error to the reason of its failure. */
import { stripVTControlCharacters } from "node:util";
import { visibleText } from "../../base/visible-text.ts";
import type { Pipe } from "../../platform/pipe.ts";
import { REASON_BYTES_MAX, shortReason } from "../../topics/groups/failures.ts";
import { Output } from "../output.ts";
import type { JobFailure } from "./handler.ts";

const READ_BYTES = 65_536;
/** It is more than a reason can hold, because escape sequences are removed. */
const TAIL_BYTES = 4 * REASON_BYTES_MAX;
/** The most that a pipe holds. What follows that much after the command's end comes from a background process. */
const PIPE_BYTES_MAX = 1_048_576;
const POLL_MS_MAX = 50;
const SUMMARY_BYTES_MAX = 200;

/**
 * Copies a pipe to a descriptor until the command has ended, and closes the pipe. A slow reader slows the command down.
 * @returns the last bytes
 */
export async function copyErrorOutput(
  pipe: Pipe,
  descriptor: number,
  ended: Promise<unknown>,
): Promise<Buffer> {
  const buffer = Buffer.allocUnsafe(READ_BYTES);
  let output: Output | undefined;
  let tail = Buffer.alloc(0);
  let hasEnded = false;
  let wake = () => {};
  void ended.then(() => {
    hasEnded = true;
    wake();
  });
  let count: number | undefined;
  for (let lateBytes = 0, pollMs = 1; count !== 0 && lateBytes < PIPE_BYTES_MAX;) {
    count = pipe.read(buffer);
    if (count === undefined) {
      if (hasEnded) break;
      const { promise, resolve } = Promise.withResolvers<void>();
      const timer = setTimeout(resolve, pollMs);
      wake = resolve;
      await promise;
      clearTimeout(timer);
      pollMs = Math.min(2 * pollMs, POLL_MS_MAX);
    } else if (count > 0) {
      pollMs = 1;
      if (hasEnded) lateBytes += count;
      tail = Buffer.concat([tail, buffer.subarray(0, count)]).subarray(-TAIL_BYTES);
      output ??= new Output(descriptor);
      output.append(buffer, 0, count);
      // A closed standard error of the worker must not fail the job.
      await output.flush().catch(() => {});
    }
  }
  if (count !== 0) pipe.forwardTo(descriptor);
  pipe.close();
  return tail;
}

/** Lists show only the first line of a reason, so that line includes the last line of the output, which usually has the cause. */
export function storedReason({ reason, errorOutput }: JobFailure): string {
  const plain = stripVTControlCharacters(new TextDecoder().decode(errorOutput));
  const text = visibleText(plain.replaceAll(/\r\n?/g, "\n")).trim();
  if (text === "") return reason;
  const lastLine = text.slice(text.lastIndexOf("\n") + 1).trim();
  const summary = shortReason(lastLine, SUMMARY_BYTES_MAX);
  const head = `${reason}: ${summary}`;
  if (summary === text) return head;
  const bytes = Buffer.from(text);
  if (Buffer.byteLength(`${head}\n`) + bytes.length <= REASON_BYTES_MAX) return `${head}\n${text}`;
  const end = bytes.subarray(Buffer.byteLength(`${head}\n…`) - REASON_BYTES_MAX).toString();
  // The first character may be incomplete.
  return `${head}\n…${end.replace(/^\ufffd+/, "")}`;
}
