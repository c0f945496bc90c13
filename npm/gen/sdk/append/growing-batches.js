// Generated from src/sdk/append/growing-batches.ts by "npm run generate -- code". Do not edit.
/**
 * Lets the batches of single appends grow with the link (ADR 92).
 *
 * A proxy may refuse or reset a request above the first size, so a grown batch gets one attempt. Its retries have the same
 * sequence number, but only the records that fit the first size. The server appends one of the two forms, and the offsets
 * in its response tell which. They would not for records with IDs, so a batch with record options does not grow.
 */
import { concat } from "../../base/bytes.js";
import { BATCH_BYTES_MAX } from "../../client-core/append/record-router.js";
import { nextWindow } from "../../client-core/link-window.js";
import { numberIn } from "../../client-core/wire.js";
import { withMore } from "../log-error.js";
/** After a grown batch has failed, those of its partition keep the first size for this long. */
const HOLD_MS = 60_000;
const heldUntilMs = new WeakMap();
/** Sends the records in flight. @returns also how many of them were appended; the others belong in the next batch */
export async function sendGrowing(queue, encode, conditions, endMs = queue.sender.deadlineMs()) {
    const { bytesMax, inFlight: records, sender } = queue;
    const { clock } = sender.calls;
    const startMs = clock.monotonicMs();
    let [count, byteCount, isPlain] = [0, 0, true];
    for (const { bytes, options } of records) {
        byteCount += bytes.length;
        if (count === 0 || byteCount <= BATCH_BYTES_MAX)
            count += 1;
        isPlain &&= options === undefined;
    }
    const [bytes, rest] = [encode(records.slice(0, count)), records.slice(count)];
    const isReady = sender.isIdle && sender.producer.isOpen && startMs < endMs;
    // This size remains if the batch fails.
    queue.bytesMax = BATCH_BYTES_MAX;
    let batch;
    if (rest.length > 0 && isPlain && isReady) {
        batch = await sender.inTurn(async () => {
            sender.queue.push({ bytes, conditions });
            return (await attemptWith(rest, queue, (startMs + endMs) / 2)) ?? sender.deliver(endMs);
        });
        const lastOffset = numberIn(batch.answer, /* PRODUCE_RESPONSE_LAST_OFFSET_TAG */ 0x10);
        if (lastOffset - batch.firstOffset + 1 === records.length)
            count = records.length;
    }
    else if (isReady) {
        // The batch does not wait for its turn, so it needs no timer for that.
        batch = await sender.inTurn(() => {
            sender.queue.push({ bytes, conditions });
            return sender.deliver(endMs);
        });
    }
    else {
        batch = await sender.send(bytes, conditions, endMs);
    }
    for (const one of records.slice(count))
        one.isSent = false;
    const nowMs = clock.monotonicMs();
    if (isPlain && nowMs >= (heldUntilMs.get(queue) ?? nowMs))
        queue.bytesMax = nextWindow(bytesMax, byteCount, nowMs - startMs, BATCH_BYTES_MAX);
    return { ...batch, count };
}
/** Sends the sender's batch once, followed by more records. @returns undefined if the batch has to be sent again */
async function attemptWith(rest, queue, endMs) {
    const { sender } = queue;
    const { clock, failureOf } = sender.calls;
    try {
        await sender.begin(endMs);
        const request = concat([...sender.take(), ...rest.map(({ bytes }) => bytes)]);
        return sender.appended(await sender.call("LogService/Produce", request, endMs));
    }
    catch (thrown) {
        const error = failureOf(thrown);
        heldUntilMs.set(queue, clock.monotonicMs() + HOLD_MS);
        if (error.mayBeDone)
            sender.queue.lost();
        if (!queue.isReleased)
            return undefined;
        throw withMore(error, { mayBeDone: sender.queue.giveUp(error).unknown.length > 0 });
    }
}
