import net, { type AddressInfo, type Socket } from "node:net";
import type { TestContext } from "node:test";
import * as h2 from "../../system/fuzz/support/http2-bytes.ts";

const PREFACE_BYTES = h2.PREFACE.length;
const HEAD_BYTES = 9;

export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly id: number;
  readonly body: Buffer;
}

/** One client of a {@link FrameServer}. */
export class FramePeer {
  readonly socket: Socket;
  readonly frames: Frame[] = [];
  #unread: Buffer = Buffer.alloc(0);
  #isBegun = false;
  #wake = () => {};

  constructor(socket: Socket) {
    this.socket = socket;
    socket.on("error", () => {});
    socket.on("close", () => this.#wake());
    socket.on("data", (bytes: Buffer) => {
      this.#unread = Buffer.concat([this.#unread, bytes]);
      this.#split();
      this.#wake();
    });
  }

  send(...frames: readonly Uint8Array[]): void {
    this.socket.write(Buffer.concat(frames));
  }

  /** Frames of `type` for the stream, as many as have come. */
  sent(type: number, id: number): Frame[] {
    return this.frames.filter((frame) => frame.type === type && frame.id === id);
  }

  /** Resolves when `condition` holds, or the connection is closed. */
  async until(condition: () => boolean): Promise<void> {
    while (!condition() && !this.socket.destroyed) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  #split(): void {
    if (!this.#isBegun) {
      if (this.#unread.length < PREFACE_BYTES) return;
      this.#isBegun = true;
      this.#unread = this.#unread.subarray(PREFACE_BYTES);
    }
    while (this.#unread.length >= HEAD_BYTES) {
      const end = HEAD_BYTES + this.#unread.readUIntBE(0, 3);
      if (this.#unread.length < end) return;
      this.frames.push({
        type: this.#unread[3] ?? 0,
        flags: this.#unread[4] ?? 0,
        id: this.#unread.readUInt32BE(5),
        body: this.#unread.subarray(HEAD_BYTES, end),
      });
      this.#unread = this.#unread.subarray(end);
    }
  }
}

/** A server of HTTP/2 that sends what it is told, frame by frame. */
export class FrameServer {
  readonly peers: FramePeer[] = [];
  readonly address: string;

  private constructor(server: net.Server, greeting: Uint8Array) {
    this.address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    server.on("connection", (socket) => {
      this.peers.push(new FramePeer(socket));
      socket.write(greeting);
    });
  }

  /** @param greeting what each client is sent at first */
  static async start(t: TestContext, greeting: Uint8Array = h2.settings()): Promise<FrameServer> {
    const listener = net.createServer({ noDelay: true });
    await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
    const server = new FrameServer(listener, greeting);
    t.after(() => {
      for (const { socket } of server.peers) socket.destroy();
      listener.close();
    });
    return server;
  }

  get last(): FramePeer {
    const peer = this.peers.at(-1);
    if (peer === undefined) throw new Error("nobody is connected");
    return peer;
  }
}
