import type { TestContext } from "node:test";
import {
  type BodyReader,
  FieldSection,
  type HttpStream,
  type StreamHandler,
} from "../../../src/http/stream.ts";
import { eventually } from "../../support/eventually.ts";
import { Http2Port, type PortOptions } from "./ports.ts";
import { FrameClient } from "./raw-frames.ts";

export const OK = new FieldSection(200, {});

/** Keeps what came of a request's body. */
export class Body implements BodyReader {
  readonly pieces: Uint8Array[] = [];
  isWhole = false;
  readonly #onWhole: () => void;

  constructor(onWhole = () => {}) {
    this.#onWhole = onWhole;
  }

  get byteLength(): number {
    return this.pieces.reduce((sum, { length }) => sum + length, 0);
  }

  onData(bytes: Uint8Array): void {
    this.pieces.push(bytes);
  }

  onEnd(): void {
    this.isWhole = true;
    this.#onWhole();
  }
}

/** Answers when the request has come whole. */
export function answer(text = ""): StreamHandler {
  return (stream) =>
    stream.read(
      new Body(() => {
        stream.respond(OK);
        stream.end(Buffer.from(text));
      }),
    );
}

/** Keeps every request, and does nothing by itself. */
export class OpenStreams {
  readonly streams: HttpStream[] = [];
  /** How many of them are closed. */
  closed = 0;
  readonly handler: StreamHandler = (stream) => {
    this.streams.push(stream);
    stream.whenClosed({
      onClosed: () => {
        this.closed += 1;
      },
    });
  };

  async count(count: number): Promise<void> {
    await eventually("the streams to open", () => this.streams.length >= count);
  }
}

/** A port that is closed after the test, and a client that sends frame by frame. */
export async function openFrames(
  t: TestContext,
  onStream: StreamHandler,
  options: PortOptions = {},
  ca?: string,
): Promise<{ port: Http2Port; client: FrameClient }> {
  const port = await Http2Port.open(onStream, options);
  t.after(() => port.close());
  return { port, client: await FrameClient.open(t, port.port, ca) };
}
