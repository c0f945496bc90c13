import { Code, ConnectError } from "@connectrpc/connect";

const RETRY_MS = 1_000;
/** Twice the default interval of heartbeats. */
const SILENCE_MS = 8_000;

/**
 * Follows a topic, one `key` of it, or the keys with a `keyPrefix`. It starts at `cursor`, or else with the last
 * `count` records. `onMessage` gets the records of each message, the cursor after them, and whether they begin a new
 * list. `onError` gets each error after which the tail resumes. The promise resolves after `signal` is aborted, and
 * rejects with a final error.
 */
export async function tail(log, topic, options) {
  const { key, keyPrefix, count = 10, signal, onMessage, onError } = options;
  let { cursor } = options;
  const filter = { key: new TextEncoder().encode(keyPrefix || key), keyIsPrefix: !!keyPrefix };
  const start = { case: "lastRecords", value: BigInt(count) };
  while (!signal.aborted) {
    // A proxy can keep a stream open after the server has gone. Only the missing heartbeats show that.
    const silence = new AbortController();
    let timer;
    const expectMessage = () => {
      clearTimeout(timer);
      const error = new ConnectError("The server sends no heartbeats", Code.Unavailable);
      timer = setTimeout(() => silence.abort(error), SILENCE_MS);
    };
    const call = { signal: AbortSignal.any([signal, silence.signal]) };
    let hasBegun = false;
    try {
      expectMessage();
      for await (const message of log.consumeStream({ topic, ...filter, start, cursor }, call)) {
        if (signal.aborted) return;
        expectMessage();
        hasBegun = true;
        onMessage(message.records, message.cursor, !cursor);
        cursor = message.cursor;
      }
    } catch (thrown) {
      if (signal.aborted) return;
      const error = ConnectError.from(silence.signal.reason ?? thrown);
      // The topic was deleted, replaced or trimmed, so the cursor is no longer valid.
      if (cursor && [Code.NotFound, Code.OutOfRange].includes(error.code)) cursor = undefined;
      // A stream that has begun is always opened again, because its token may only have expired.
      else if (!hasBegun && isFinal(error)) throw error;
      onError(error);
    } finally {
      clearTimeout(timer);
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

/** Whether the server has refused the request, and would refuse it again. Errors of networks and proxies have no ErrorInfo. */
function isFinal({ code, details }) {
  const has = (name) => details.some(({ type }) => type === `google.rpc.${name}`);
  // A topic that is missing may be created, or restored.
  const isTemporary = [Code.Unavailable, Code.DeadlineExceeded, Code.NotFound].includes(code);
  return has("ErrorInfo") && !has("RetryInfo") && !isTemporary;
}
