import { EMPTY_BYTES, viewOf } from "../../base/bytes.ts";
import { decodeError, LogError } from "../log-error.ts";

/** Connect's envelope: flags, the length of the message, and the message. */
export const ENVELOPE_HEAD_BYTES = 5;
const LAST = 2;

/** Far above any record; what claims to be larger is no answer of a proglog server. */
const MESSAGE_BYTES_MAX = 2 ** 28;

export function envelope(message: Uint8Array): Uint8Array {
  const result = new Uint8Array(ENVELOPE_HEAD_BYTES + message.length);
  viewOf(result).setUint32(1, message.length);
  result.set(message, ENVELOPE_HEAD_BYTES);
  return result;
}

/**
 * The messages of a stream, each as soon as all of it is there.
 * @param source who sends it, for messages
 * @throws the error with which it ends, or when it ends before the last message, which says how the call went
 */
export async function* messagesIn(
  body: ReadableStream<Uint8Array> | null,
  source: string,
): AsyncGenerator<Uint8Array> {
  if (body === null) throw lost(source);
  const reader = body.getReader();
  let chunk: Uint8Array = EMPTY_BYTES;
  const cut = (size: number) => {
    const part = chunk.subarray(0, size);
    chunk = chunk.subarray(size);
    return part;
  };
  const take = async (size: number) => {
    if (chunk.length >= size) return cut(size);
    const result = new Uint8Array(size);
    for (let at = 0; at < size;) {
      if (chunk.length === 0) {
        const { done, value } = await reader.read();
        if (done) throw new Error("the connection was lost");
        chunk = value;
      }
      const part = cut(size - at);
      result.set(part, at);
      at += part.length;
    }
    return result;
  };
  try {
    for (;;) {
      const head = await take(ENVELOPE_HEAD_BYTES);
      const size = viewOf(head).getUint32(1);
      if (size > MESSAGE_BYTES_MAX) throw new Error(`${source} is not a proglog server`);
      const message = await take(size);
      if (((head[0] ?? 0) & LAST) === 0) {
        yield message;
        continue;
      }
      const { error } = JSON.parse(new TextDecoder().decode(message)) as { error?: unknown };
      if (error === undefined) return;
      throw decodeError(error) ?? lost(source);
    }
  } finally {
    // Ends the call. It fails when the connection is lost, which is known by then.
    void reader.cancel().catch(() => {});
  }
}

function lost(server: string): LogError {
  return new LogError(`Lost the connection to ${server}`, {
    code: "unavailable",
    isRetryable: true,
    mayBeDone: true,
  });
}
