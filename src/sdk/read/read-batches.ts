/** The code of `readBatches`, which is loaded on first use. */

import { READ_OPTIONS } from "../arguments.ts";
import { checkKnown } from "../input.ts";
import type { TopicCall } from "../session.ts";
import type { BatchReadOptions, LogRecord, RecordBatch, Resumable } from "../types.ts";
import { readMessages } from "./messages.ts";
import { isValid } from "./pages.ts";

const RECORDS_MAX = 1_000;

const { onCaughtUp: _, ...BATCH_OPTIONS } = READ_OPTIONS;

/** @throws {LogError} @throws {SchemaError} @throws {TypeError} */
export async function* readBatches(
  call: TopicCall<BatchReadOptions>,
): AsyncGenerator<RecordBatch, undefined> {
  const { log, options, schema, sender } = call;
  checkKnown(options, BATCH_OPTIONS);
  const signal = options.follow ? AbortSignal.any([call.signal, log.stopping]) : call.signal;
  let [lastCursor, wasCaughtUp] = ["", false];
  try {
    for await (const message of readMessages(log, sender.topic.name, options, signal)) {
      const all = message.records as readonly (LogRecord & Resumable)[];
      for (let start = 0; start === 0 || start < all.length; start += RECORDS_MAX) {
        const [part, records] = [all.slice(start, start + RECORDS_MAX), all.slice(0, 0)];
        const cut = start + RECORDS_MAX < all.length ? part.at(-1) : undefined;
        const cursor = cut?.cursor ?? message.cursor();
        const isCaughtUp: boolean = wasCaughtUp || (message.isCaughtUp && cut === undefined);
        if (part.length === 0 && cursor === lastCursor && isCaughtUp === wasCaughtUp) break;
        [lastCursor, wasCaughtUp] = [cursor, isCaughtUp];
        for (const record of part)
          if (schema === undefined || (await isValid(call, record))) records.push(record);
        signal.throwIfAborted();
        yield { records, cursor, isCaughtUp };
      }
    }
  } catch (thrown) {
    // What follows a topic has no end that it could miss.
    if (!options.follow || thrown !== log.stopping.reason) throw thrown;
  }
  return undefined;
}
