import type { RecordHeader } from "../../client-core/records.ts";
import { isServerHeader } from "../../topics/records/record.ts";
import { NOT_BEFORE_HEADER } from "../../topics/records/server-headers.ts";
import type { OptionFields } from "./batch-options.ts";

/**
 * Prepares the headers of records that are copied from another topic. An append cannot set those that the server has
 * added. A due time becomes an option again, so that the copy is not delivered early. The others are dropped: the target
 * stamps the caller that makes the copy, and an ID would remove a record that repeated it after its window.
 */
export class CopiedHeaders {
  readonly #dropped = new Set<string>();

  /** What the user should know about the headers that were dropped so far; undefined if there were none. */
  get notice(): string | undefined {
    if (this.#dropped.size === 0) return undefined;
    const names = [...this.#dropped].sort().join(", ");
    return `Headers that only a server can set were not copied: ${names}. A backup and restore preserves them`;
  }

  split(all: readonly RecordHeader[]): { headers: RecordHeader[]; options?: OptionFields } {
    const headers: RecordHeader[] = [];
    let options: OptionFields | undefined;
    for (const header of all) {
      if (!isServerHeader(header.name)) {
        headers.push(header);
        continue;
      }
      const digits = header.name === NOT_BEFORE_HEADER ? `${Buffer.from(header.value)}` : "";
      if (!/^\d{1,16}$/.test(digits)) this.#dropped.add(header.name);
      else options = { due: { case: "notBeforeUnixUs", value: BigInt(digits) } };
    }
    return options === undefined ? { headers } : { headers, options };
  }
}
