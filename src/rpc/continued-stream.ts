import { hasReason, ProglogError } from "../base/errors.ts";
import type { Encoded, MessageSource } from "./method.ts";

/** A response that continues with another source after some errors. */
export class ContinuedStream implements MessageSource {
  /** Undefined while the next one is being opened, and after {@link close}. */
  #source: MessageSource | undefined;
  readonly #reopen: (thrown: unknown) => Promise<MessageSource> | undefined;
  #isClosed = false;

  /** @param reopen returns undefined if the error ends the response */
  constructor(
    source: MessageSource,
    reopen: (thrown: unknown) => Promise<MessageSource> | undefined,
  ) {
    this.#source = source;
    this.#reopen = reopen;
  }

  next(): Encoded | undefined | Promise<Encoded | undefined> {
    try {
      const found = this.#source?.next();
      return found instanceof Promise ? found.catch(this.#continue) : found;
    } catch (thrown) {
      return this.#continue(thrown);
    }
  }

  pause(): void {
    this.#source?.pause?.();
  }

  close(): void {
    this.#isClosed = true;
    this.#closeSource();
  }

  readonly #continue = async (thrown: unknown): Promise<Encoded | undefined> => {
    this.#closeSource();
    const opening = this.#isClosed ? undefined : this.#reopen(thrown);
    if (opening === undefined) throw thrown;
    this.#source = await opening.catch((again: unknown) => {
      // The server has refused to continue, and the first error says more about the cause.
      throw again instanceof ProglogError && hasReason(thrown, again.reason) ? thrown : again;
    });
    if (this.#isClosed) this.#closeSource();
    return await this.next();
  };

  #closeSource(): void {
    this.#source?.close();
    this.#source = undefined;
  }
}
