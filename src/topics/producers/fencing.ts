import type { ByteReader, ByteWriter } from "../../base/bytes.ts";

/**
 * Scopes of one topic whose tokens are remembered one by one. One more takes the place of the one that was used least
 * recently.
 */
export const FENCING_SCOPES_MAX = 256;

/**
 * The highest fencing token of each scope, except the topic's own. Part of the topic's state: the same calls give the
 * same tokens on every replica.
 *
 * No fence is ever forgotten: a scope that is not in the map needs a token that is not below that of any scope which
 * was dropped. Tokens that rise with time, such as revisions of a lock service, are.
 */
export class ScopedTokens {
  /** In the order of last use. */
  readonly #tokens = new Map<string, number>();
  /** The highest token of the scopes that were dropped. */
  #droppedToken = 0;

  get isEmpty(): boolean {
    return this.#tokens.size === 0;
  }

  /** The lowest token that the scope may use now. */
  lowest(scope: string): number {
    return this.#tokens.get(scope) ?? this.#droppedToken;
  }

  /** @param token not below {@link lowest} */
  use(scope: string, token: number): void {
    if (!this.#tokens.delete(scope) && this.#tokens.size >= FENCING_SCOPES_MAX) {
      const [oldest = ["", 0] as const] = this.#tokens;
      this.#droppedToken = Math.max(this.#droppedToken, oldest[1]);
      this.#tokens.delete(oldest[0]);
    }
    this.#tokens.set(scope, token);
  }

  /**
   * Bytes: `[highest dropped token varint][count varint]`, then per scope, the least recently used one first,
   * `[scope][token varint]`.
   */
  encode(writer: ByteWriter): void {
    writer.varint(this.#droppedToken).varint(this.#tokens.size);
    for (const [scope, token] of this.#tokens) writer.text(scope).varint(token);
  }

  static decode(reader: ByteReader): ScopedTokens {
    const tokens = new ScopedTokens();
    tokens.#droppedToken = reader.varint();
    for (let left = reader.varint(); left > 0; left -= 1) {
      const scope = reader.text();
      tokens.#tokens.set(scope, reader.varint());
    }
    return tokens;
  }
}
