/** Calls of one task at one time. A browser has six connections to a server without TLS, which the whole page shares. */
export const AT_ONCE = 3;

/** Calls `ask` for each item, a few at a time. @returns the results in the order of the items */
export async function askEach<Item, Result>(
  items: readonly Item[],
  ask: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  const next = items.entries();
  const work = async () => {
    for (const [at, item] of next) results[at] = await ask(item);
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));
  return results;
}
