import { forEachOf } from "../base/for-each.ts";

/** Calls of one task at one time. A browser has six connections to a server without TLS, which the whole page shares. */
const AT_ONCE = 3;

/** Calls `ask` for each item, a few at a time. @returns the results in the order of the items */
export async function askEach<Item, Result>(
  items: readonly Item[],
  ask: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  return await forEachOf(items, AT_ONCE, ask);
}
