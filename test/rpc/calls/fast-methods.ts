import type { ClientHttp2Stream } from "node:http2";
import type { TestContext } from "node:test";
import { Wakeup } from "../../../src/base/wakeup.ts";
import type { Call } from "../../../src/rpc/calls/call.ts";
import type {
  Encoded,
  MessageSource,
  Messages,
  ResponseOutput,
  ServedMethod,
} from "../../../src/rpc/method.ts";
import { connect2 } from "../../support/in-process/ports.ts";

/** Head fields of a gRPC call. */
export const GRPC = { ":method": "POST", "content-type": "application/grpc", te: "trailers" };

/** An answer's message of so many bytes. */
export const message = (bytes: number) => ({
  parts: [new Uint8Array(bytes)],
  byteLength: bytes,
});

/** A call on a connection of its own, whose request is still open. */
export async function open(t: TestContext, port: number, path: string): Promise<ClientHttp2Stream> {
  const session = await connect2(t, port);
  const stream = session.request({ ...GRPC, ":path": path });
  stream.on("error", () => {});
  return stream;
}

/** Messages that a test writes at its own pace, each taken before the next one is asked for. */
class WrittenMessages implements MessageSource, ResponseOutput {
  readonly #waiting: Encoded[] = [];
  readonly #changed = new Wakeup();
  #room: () => void = () => {};
  #end: Promise<void> | undefined;
  #isOver = false;
  isClosed = false;

  /** Ends with what `run` does. */
  static by(run: (output: ResponseOutput) => Promise<void>): WrittenMessages {
    const messages = new WrittenMessages();
    messages.#end = run(messages).finally(() => {
      messages.#isOver = true;
      messages.#changed.wake();
    });
    messages.#end.catch(() => {}); // the response ends with it
    return messages;
  }

  write(message: Encoded): boolean {
    if (!this.isClosed) this.#waiting.push(message);
    this.#changed.wake();
    return false;
  }

  async whenRoom(): Promise<void> {
    if (this.isClosed || this.#waiting.length === 0) return;
    await new Promise<void>((resolve) => {
      this.#room = resolve;
    });
  }

  async next(): Promise<Encoded | undefined> {
    while (this.#waiting.length === 0 && !this.#isOver) {
      this.#room();
      await this.#changed.wait();
    }
    const message = this.#waiting.shift();
    if (message === undefined) await this.#end;
    return message;
  }

  close(): void {
    this.isClosed = true;
    this.#room();
  }
}

/** A ProduceStream that does what the test says. */
export function bidi(
  run: (input: AsyncIterable<Messages>, output: ResponseOutput, call: Call) => Promise<void>,
) {
  const method: ServedMethod = {
    kind: "bidi_streaming",
    isWrite: true,
    serve: async (input, call) => WrittenMessages.by((output) => run(input, output, call)),
  };
  return { methods: { produceStream: method } };
}

/** A ConsumeStream that does what the test says. */
export function serverStream(run: (output: ResponseOutput, call: Call) => Promise<void>) {
  const method: ServedMethod = {
    kind: "server_streaming",
    isWrite: false,
    serve: async (_body, call) => WrittenMessages.by((output) => run(output, call)),
  };
  return { methods: { consumeStream: method } };
}
