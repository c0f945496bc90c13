import type { RequestContext } from "../service/context.ts";
import { bytesOf } from "./calls/envelope.ts";
import type { MessageSource, Messages } from "./method.ts";
import type { RecordCounter } from "./record-count.ts";

/*
 * Meters the messages of callers that have limits of their own. This front end counts all bytes. The service counts the
 * records, except in messages that are relayed without being decoded.
 */

export function countRecords(
  message: Uint8Array,
  { meter }: RequestContext,
  counter: RecordCounter | undefined,
): void {
  if (meter === undefined || counter === undefined) return;
  try {
    meter.use("records", counter(message));
  } catch {
    // The server that decodes the message reports the error.
  }
}

/** Passes on the messages of a request as fast as the caller's limits allow. */
export function meteredRequests(
  input: AsyncIterable<Messages>,
  context: RequestContext,
): AsyncIterable<Messages> {
  const { meter } = context;
  if (meter === undefined) return input;
  return (async function* () {
    let isFirst = true;
    for await (const messages of input) {
      // The first messages were admitted with the call, and the end of the stream costs nothing.
      if (!isFirst) {
        meter.checkFreeBy(context.giveUpMs);
        await meter.whenFree(context);
      }
      isFirst = false;
      // Other calls of the caller may have used the limit since this one began or woke.
      while (meter.isAhead) await meter.whenFreeOrThrow(context);
      for (const body of messages) meter.use("bytes", body.length);
      yield messages;
    }
  })();
}

/** Counts the acknowledgements of appends, but does not delay them: the client would time out with an unknown outcome. */
export function meteredAcknowledgements(
  source: MessageSource,
  { meter }: RequestContext,
): MessageSource {
  if (meter === undefined) return source;
  return {
    async next() {
      const message = await source.next();
      meter.use("bytes", message?.byteLength ?? 0);
      return message;
    },
    pause: () => source.pause?.(),
    close: () => source.close(),
  };
}

/** Returns the messages of a response as fast as the caller's limits allow. */
export function meteredResponses(
  source: MessageSource,
  context: RequestContext,
  counter?: RecordCounter,
): MessageSource {
  const { meter } = context;
  if (meter === undefined) return source;
  return {
    async next() {
      await meter.whenFree(context);
      const message = await source.next();
      if (message === undefined) return undefined;
      meter.use("bytes", message.byteLength);
      if (counter !== undefined) countRecords(bytesOf(message), context, counter);
      return message;
    },
    pause: () => source.pause?.(),
    close: () => source.close(),
  };
}
