// Generated from src/sdk/delete-keys.ts by "npm run generate -- code". Do not edit.
/** The code of `deleteKeys`, which is loaded on first use. */
import { Backoff } from "../base/backoff.js";
import { ByteWriter } from "../base/bytes.js";
import { BOOLEAN, checkKnown, SIGNAL } from "../base/option-names.js";
import { pause } from "../base/pause.js";
import { numberIn } from "../client-core/wire.js";
import { selectionOf } from "./arguments.js";
import { withMore } from "./log-error.js";
import { withRetries } from "./transport/retry.js";
/** How long the server may work on one call. An erasure starts again with each call, so short ones might never succeed. */
const CALL_MS = 600_000;
/** The server has run out of time, and the next call continues. */
const PENDING = ["DELETION_PENDING", "ERASURE_PENDING"];
/** @throws {LogError} @throws {TypeError} */
export async function deleteKeys(call) {
    const { log, options, sender, signal } = call;
    checkKnown(options, { key: 1, keyPrefix: 1, erase: BOOLEAN, signal: SIGNAL });
    const { key, isPrefix } = selectionOf(options);
    if (key.length === 0)
        throw new TypeError("Cannot delete keys without a key or a keyPrefix");
    const { calls, timeoutMs } = log;
    const head = new ByteWriter().u8(/* DELETE_KEYS_REQUEST_TOPIC_TAG */ 0x0a).text(sender.topic.name);
    head.u8(isPrefix ? /* DELETE_KEYS_REQUEST_KEY_PREFIX_TAG */ 0x1a : /* DELETE_KEYS_REQUEST_KEY_TAG */ 0x12).sized(key);
    if (options.erase)
        head.u8(/* DELETE_KEYS_REQUEST_ERASE_TAG */ 0x20).u8(1);
    let [resumeToken, mayBeDone] = ["", false];
    const attempt = () => {
        const request = new ByteWriter().raw(head.bytes);
        request.u8(/* DELETE_KEYS_REQUEST_RESUME_TOKEN_TAG */ 0x3a).text(resumeToken);
        // Every attempt may delete keys, so the transport must not repeat one unnoticed.
        return calls.callOnce("LogService/DeleteKeys", request.finish(), CALL_MS, "proto", signal, CALL_MS);
    };
    const mayRetry = (error) => {
        resumeToken = error.metadata["resumeToken"] ?? resumeToken;
        mayBeDone ||= error.mayBeDone;
        return !PENDING.includes(error.reason);
    };
    const backoff = new Backoff(calls.random);
    for (;;) {
        try {
            const response = await withRetries(calls, timeoutMs, signal, mayRetry, attempt);
            return {
                count: numberIn(response, /* DELETE_KEYS_RESPONSE_KEY_COUNT_TAG */ 0x08),
                canceledJobs: numberIn(response, /* DELETE_KEYS_RESPONSE_JOB_COUNT_TAG */ 0x10),
                keepsHistory: numberIn(response, /* DELETE_KEYS_RESPONSE_KEEPS_HISTORY_TAG */ 0x18) === 1,
            };
        }
        catch (thrown) {
            signal.throwIfAborted();
            const error = calls.failureOf(thrown);
            if (!PENDING.includes(error.reason))
                throw withMore(error, { mayBeDone: mayBeDone || error.mayBeDone });
            if (error.reason === "ERASURE_PENDING")
                await pause(calls.clock, backoff.nextDelayMs(), signal);
        }
    }
}
