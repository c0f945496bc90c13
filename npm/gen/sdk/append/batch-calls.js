// Generated from src/sdk/append/batch-calls.ts by "npm run generate -- code". Do not edit.
import { concat, varintSize, viewOf, writeVarint } from "../../base/bytes.js";
import { BatchLimits } from "../../client-core/append/batch-limits.js";
import { WINDOW_BATCHES } from "../../client-core/append/batch-queue.js";
import { FieldCursor } from "../../client-core/wire.js";
import { ENVELOPE_HEAD_BYTES, messagesIn } from "../transport/envelopes.js";
/**
 * Appends several batches with one call, so that the server does not idle between them. Batches that this call does not
 * append are sent with one call each, and retried. They keep their sequence numbers, so each is appended once.
 */
export class BatchCalls {
    #sender;
    #limits = new BatchLimits();
    /** A proxy may refuse a stream, and on a slow line several batches take too long for one call. */
    #isOneByOne = false;
    constructor(sender) {
        this.#sender = sender;
    }
    /**
     * Divides the batches that are too large for the server.
     * @param batches is left with the records that were not appended
     * @throws {LogError}
     */
    append(batches, onAppended) {
        const [sender, limits] = [this.#sender, this.#limits];
        const tell = (appended) => onAppended(appended, batches.shift());
        const endMs = sender.deadlineMs();
        return sender.inTurn(async () => {
            // A slow connection may delay these batches without limit. An outage may not.
            if (sender.isFailing && sender.calls.clock.monotonicMs() > endMs)
                throw sender.expired();
            while (batches.length > 0) {
                for (let at = 0; at < Math.min(batches.length, WINDOW_BATCHES); at += 1)
                    batches.splice(at, 1, ...limits.divide(batches[at]));
                try {
                    await this.#deliver(batches.slice(0, WINDOW_BATCHES), tell);
                }
                catch (thrown) {
                    const [refused] = batches;
                    if (!refused || !limits.learn(sender.calls.failureOf(thrown), refused))
                        throw thrown;
                }
            }
        });
    }
    async #deliver(batches, tell) {
        const sender = this.#sender;
        for (const batch of batches)
            sender.queue.push(batch);
        if (batches.length > 1 && !this.#isOneByOne)
            await this.#stream(tell);
        while (sender.queue.batches.length > 0) {
            const appended = await sender.deliver();
            try {
                tell(appended);
            }
            catch (thrown) {
                // The next caller would otherwise send the remaining batches in place of its own.
                const error = sender.calls.failureOf(thrown);
                sender.queue.giveUp(error);
                throw error;
            }
        }
    }
    /** Never rejects. */
    async #stream(tell) {
        const sender = this.#sender;
        const { calls, queue } = sender;
        const endMs = sender.deadlineMs();
        try {
            await sender.begin(endMs);
            const request = concat(queue.batches.flatMap(() => enveloped(...sender.take())));
            const leftMs = endMs - calls.clock.monotonicMs();
            const method = "LogService/ProduceStream";
            const answers = await calls.callOnce(method, request, leftMs, "connect+proto");
            for await (const answer of answersIn(answers))
                tell(sender.appended(answer));
        }
        catch (thrown) {
            const { code, isRetryable, mayBeDone, metadata } = calls.failureOf(thrown);
            const isRefused = metadata["httpStatus"] !== undefined && !isRetryable;
            this.#isOneByOne = isRefused || code === "deadline_exceeded";
            if (!mayBeDone)
                return;
        }
        queue.lost();
    }
}
/** The answers to single batches in the response of a stream. @throws the error with which it ends, after them */
async function* answersIn(response) {
    const field = new FieldCursor();
    const body = new Blob([response]).stream();
    for await (const message of messagesIn(body, "the server")) {
        field.reset(message);
        while (field.next()) {
            if (field.tag === /* PRODUCE_STREAM_RESPONSE_ACKNOWLEDGEMENTS_TAG */ 0x0a)
                yield message.subarray(field.start, field.end);
        }
    }
}
/** The parts of a stream's message with one batch. */
function enveloped(head, bytes) {
    const batchBytes = head.length + bytes.length;
    const result = new Uint8Array(ENVELOPE_HEAD_BYTES + 1 + varintSize(batchBytes) + head.length);
    viewOf(result).setUint32(1, result.length - ENVELOPE_HEAD_BYTES + bytes.length);
    result[ENVELOPE_HEAD_BYTES] = /* PRODUCE_STREAM_REQUEST_BATCHES_TAG */ 0x0a;
    result.set(head, writeVarint(result, ENVELOPE_HEAD_BYTES + 1, batchBytes));
    return [result, bytes];
}
