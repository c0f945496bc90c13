import type { Clock } from "../base/environment.ts";
import { type DecodedEntry, decodeEntry } from "./commands.ts";

interface Decoding {
  readonly payload: Uint8Array;
  entry: DecodedEntry | undefined;
}

/** Decodes the entries of one replica, and keeps what was decoded before its turn until it is applied. */
export class EntryDecoder {
  readonly #clock: Clock;
  /** Of the last {@link decodeSoon}, and of the last {@link peek}, until they are taken. */
  #soon: Decoding | undefined;
  #peeked: Decoding | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Decodes an entry that was just proposed in the next turn of the event loop: then it is being written. */
  decodeSoon(payload: Uint8Array): void {
    const decoding: Decoding = { payload, entry: undefined };
    this.#soon = decoding;
    this.#clock.schedule(0, () => {
      try {
        if (this.#soon === decoding) decoding.entry ??= decodeEntry(payload);
      } catch {
        // Applying it says why.
      }
    });
  }

  /** The entry that is applied next. @throws as `decodeEntry` */
  peek(payload: Uint8Array): DecodedEntry {
    const entry = this.take(payload);
    this.#peeked = { payload, entry };
    return entry;
  }

  /** The entry that is applied now. @throws as `decodeEntry` */
  take(payload: Uint8Array): DecodedEntry {
    let known = this.#peeked;
    this.#peeked = undefined;
    if (this.#soon?.payload === payload) {
      known = this.#soon;
      this.#soon = undefined;
    }
    return (known?.payload === payload ? known.entry : undefined) ?? decodeEntry(payload);
  }
}
