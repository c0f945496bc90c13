import type { ListObjectsV2Output, ListObjectsV2Request } from "@aws-sdk/client-s3";

export type Page = ListObjectsV2Output & { readonly NextMarker?: string | undefined };

/**
 * Checks that the pages of one listing are complete. A missing key would be taken for a deleted object, and so shorten a
 * restore or a verification, or let a clean-up delete what is still needed.
 */
export class ListingCheck {
  readonly #prefix: string;
  readonly #isShallow: boolean;
  readonly #tokens = new Set<string>();
  readonly #firstKeys = new Set<string>();

  constructor({ Prefix = "", Delimiter }: ListObjectsV2Request) {
    this.#prefix = Prefix;
    this.#isShallow = Delimiter !== undefined;
  }

  /** Takes the next page. @returns what is wrong with it, as words that follow "a page that" */
  add(page: Page): string | undefined {
    const { Contents = [], CommonPrefixes = [], KeyCount = 0, NextContinuationToken } = page;
    const names = [
      ...Contents.map(({ Key }) => Key),
      ...CommonPrefixes.map(({ Prefix }) => Prefix),
    ];
    // Some services do not count directories, so a lower count is no fault.
    if (KeyCount > names.length) return `has only ${names.length} of its ${KeyCount} entries`;
    if (names.some((name) => !name)) return "has an entry without a key";
    // A service with real directories may list the one that the prefix names.
    const isRelated = (name = "") => name.startsWith(this.#prefix) || this.#prefix.startsWith(name);
    if (!names.every(isRelated)) return "has keys without the requested prefix";
    if (!this.#isShallow && CommonPrefixes.some(({ Prefix }) => Prefix !== this.#prefix))
      return "has a directory instead of its objects";
    const firstKey = Contents[0]?.Key;
    if (firstKey !== undefined && firstKey !== this.#prefix) {
      if (this.#firstKeys.has(firstKey)) return "repeats an earlier page";
      this.#firstKeys.add(firstKey);
    }
    if (page.IsTruncated !== true) return undefined;
    const token = NextContinuationToken || markerOf(page);
    if (!token) return "is truncated, but has no continuation token";
    if (this.#tokens.has(token)) return "repeats an earlier continuation token";
    this.#tokens.add(token);
    return undefined;
  }
}

/** Where version 1 of ListObjects continues. A service that has no other version sends no continuation token. */
export function markerOf(page: Page): string | undefined {
  const lasts = [page.Contents?.at(-1)?.Key, page.CommonPrefixes?.at(-1)?.Prefix];
  return page.NextMarker || lasts.filter(Boolean).sort().at(-1);
}
