import type { Allocate, BufferPool, PooledBuffer } from "../base/buffer-pool.ts";

/** Buffers from the server's pool that return to it together (ADR 50). If they are never released, they are collected. */
export class BorrowedBuffers {
  readonly #pool: BufferPool;
  readonly #buffers: Pick<PooledBuffer, "release">[] = [];

  constructor(pool: BufferPool) {
    this.#pool = pool;
  }

  readonly allocate: Allocate = (byteCount) => {
    const buffer = this.#pool.take(byteCount);
    if (buffer !== undefined) this.#buffers.push(buffer);
    return buffer?.bytes;
  };

  /** Takes over a buffer that the caller holds. */
  add(buffer: Pick<PooledBuffer, "release">): void {
    this.#buffers.push(buffer);
  }

  /** No view of the buffers may be used afterwards. */
  readonly release = (): void => {
    for (const buffer of this.#buffers.splice(0)) buffer.release();
  };
}
