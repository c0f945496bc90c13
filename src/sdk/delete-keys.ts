/** The code of `deleteKeys`, which is loaded on first use. */

import { Backoff } from "../base/backoff.ts";
import { ByteWriter } from "../base/bytes.ts";
import { BOOLEAN, checkKnown, SIGNAL } from "../base/option-names.ts";
import { pause } from "../base/pause.ts";
import { numberIn } from "../client-core/wire.ts";
import {
  DELETE_KEYS_REQUEST_ERASE_TAG,
  DELETE_KEYS_REQUEST_KEY_PREFIX_TAG,
  DELETE_KEYS_REQUEST_KEY_TAG,
  DELETE_KEYS_REQUEST_RESUME_TOKEN_TAG,
  DELETE_KEYS_REQUEST_TOPIC_TAG,
  DELETE_KEYS_RESPONSE_JOB_COUNT_TAG,
  DELETE_KEYS_RESPONSE_KEEPS_HISTORY_TAG,
  DELETE_KEYS_RESPONSE_KEY_COUNT_TAG,
} from "../gen/fields.ts";
import { selectionOf } from "./arguments.ts";
import { type LogError, withMore } from "./log-error.ts";
import type { TopicCall } from "./session.ts";
import { withRetries } from "./transport/retry.ts";
import type { DeletedKeys, DeleteKeysOptions, ReadOptions } from "./types.ts";

/** How long the server may work on one call. An erasure starts again with each call, so short ones might never succeed. */
const CALL_MS = 600_000;

/** The server has run out of time, and the next call continues. */
const PENDING: readonly unknown[] = ["DELETION_PENDING", "ERASURE_PENDING"];

/** @throws {LogError} @throws {TypeError} */
export async function deleteKeys(call: TopicCall<DeleteKeysOptions>): Promise<DeletedKeys> {
  const { log, options, sender, signal } = call;
  type Options = Pick<ReadOptions, "key" | "keyPrefix"> &
    Pick<DeleteKeysOptions, "erase" | "signal">;
  checkKnown<Options>(options, { key: 1, keyPrefix: 1, erase: BOOLEAN, signal: SIGNAL });
  const { key, isPrefix } = selectionOf(options);
  if (key.length === 0) throw new TypeError("Cannot delete keys without a key or a keyPrefix");
  const { calls, timeoutMs } = log;
  const head = new ByteWriter().u8(DELETE_KEYS_REQUEST_TOPIC_TAG).text(sender.topic.name);
  head.u8(isPrefix ? DELETE_KEYS_REQUEST_KEY_PREFIX_TAG : DELETE_KEYS_REQUEST_KEY_TAG).sized(key);
  if (options.erase) head.u8(DELETE_KEYS_REQUEST_ERASE_TAG).u8(1);
  let [resumeToken, mayBeDone] = ["", false];
  const attempt = () => {
    const request = new ByteWriter().raw(head.bytes);
    request.u8(DELETE_KEYS_REQUEST_RESUME_TOKEN_TAG).text(resumeToken);
    // Every attempt may delete keys, so the transport must not repeat one unnoticed.
    return calls.callOnce(
      "LogService/DeleteKeys",
      request.finish(),
      CALL_MS,
      "proto",
      signal,
      CALL_MS,
    );
  };
  const mayRetry = (error: LogError) => {
    resumeToken = error.metadata["resumeToken"] ?? resumeToken;
    mayBeDone ||= error.mayBeDone;
    return !PENDING.includes(error.reason);
  };
  const backoff = new Backoff(calls.random);
  for (;;) {
    try {
      const response = await withRetries(calls, timeoutMs, signal, mayRetry, attempt);
      return {
        count: numberIn(response, DELETE_KEYS_RESPONSE_KEY_COUNT_TAG),
        canceledJobs: numberIn(response, DELETE_KEYS_RESPONSE_JOB_COUNT_TAG),
        keepsHistory: numberIn(response, DELETE_KEYS_RESPONSE_KEEPS_HISTORY_TAG) === 1,
      };
    } catch (thrown) {
      signal.throwIfAborted();
      const error = calls.failureOf(thrown);
      if (!PENDING.includes(error.reason))
        throw withMore(error, { mayBeDone: mayBeDone || error.mayBeDone });
      if (error.reason === "ERASURE_PENDING")
        await pause(calls.clock, backoff.nextDelayMs(), signal);
    }
  }
}
