import type { HttpConnection, HttpStream } from "../http/stream.ts";

/** The open requests of a connection. Each promise resolves when its requests have been answered. */
interface Pipeline {
  readonly all: Promise<void>;
  /** Those up to the last write. */
  readonly writes: Promise<void> | undefined;
}

/** Orders the pipelined requests of HTTP/1.1 connections. Only reads may run in parallel (RFC 9112, section 9.3.2). */
export class Pipelines {
  readonly #open = new Map<HttpConnection, Pipeline>();

  /** @param serve is called at once. It must wait for `turn`, which is undefined if the request may begin, and never reject */
  add(
    stream: HttpStream,
    isRead: boolean,
    serve: (turn: Promise<void> | undefined) => Promise<void>,
  ): void {
    const { connection, isHttp2 } = stream;
    const before = this.#open.get(connection);
    const served = serve(isRead ? before?.writes : before?.all);
    if (isHttp2) return;
    // A refused request is answered before its turn.
    const all = before?.all.then(() => served) ?? served;
    const pipeline = { all, writes: isRead ? before?.writes : all };
    this.#open.set(connection, pipeline);
    void all.then(() => {
      if (this.#open.get(connection) === pipeline) this.#open.delete(connection);
    });
  }
}
