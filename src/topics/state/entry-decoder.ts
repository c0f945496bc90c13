import { type DecodedEntry, decodeEntry } from "./commands.ts";

/** Decodes the entries of one replica. An entry that is inspected before it is applied is decoded only once. */
export class EntryDecoder {
  /** The result of the last {@link peek}, until the next {@link take}. */
  #peeked: { readonly payload: Uint8Array; readonly entry: DecodedEntry } | undefined;

  /** Returns the entry that is applied next, and keeps it. @throws as `decodeEntry` */
  peek(payload: Uint8Array): DecodedEntry {
    const entry = this.take(payload);
    this.#peeked = { payload, entry };
    return entry;
  }

  /** Returns the entry that is applied now. @throws as `decodeEntry` */
  take(payload: Uint8Array): DecodedEntry {
    const peeked = this.#peeked;
    this.#peeked = undefined;
    return peeked?.payload === payload ? peeked.entry : decodeEntry(payload);
  }
}
