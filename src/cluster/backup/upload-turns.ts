import { PART_BYTES } from "../../archive/format/heads.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { MIB } from "../../base/units.ts";

/** Work that reads no more than this mostly waits for the store, so several such turns run at the same time. */
const SMALL_BYTES_MAX = MIB;
const SMALL_SIDE_BY_SIDE = 8;

/** The records in memory of all larger turns together. One large upload leaves half of it to the others. */
const LARGE_BYTES_MAX = 2 * PART_BYTES;

/** Ends the caller's turn, and waits for one in which it may read a part of about so many bytes. */
export type NextTurn = (bytes: number) => Promise<void>;

/**
 * Limits the concurrency and the memory of a server's uploads. A turn lasts for one part, after which a large upload
 * queues behind the others. Small uploads have a queue of their own, so they never wait for large ones.
 */
export class UploadTurns {
  readonly #small = new Semaphore(SMALL_SIDE_BY_SIDE);
  readonly #large = new Semaphore(LARGE_BYTES_MAX);

  /** Runs `work`, which begins in a small turn. */
  async run<T>(work: (nextTurn: NextTurn) => Promise<T>): Promise<T> {
    let end = await this.#small.take(1);
    let isSmall = true;
    try {
      return await work(async (bytes) => {
        if (isSmall && bytes <= SMALL_BYTES_MAX) return;
        end();
        isSmall = bytes <= SMALL_BYTES_MAX;
        end = await (isSmall ? this.#small.take(1) : this.#large.take(Math.min(bytes, PART_BYTES)));
      });
    } finally {
      end();
    }
  }
}
