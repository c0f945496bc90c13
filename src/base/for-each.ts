/**
 * Does `work` on all `items`, at most `sideBySideMax` at a time. After a failure it starts no more, and rejects with the first
 * error when the others have ended.
 *
 * @returns the results in the order of the items
 */
export async function forEachOf<Item, Result>(
  items: readonly Item[],
  sideBySideMax: number,
  work: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  const errors: unknown[] = [];
  const left = items.entries();
  const worker = async () => {
    for (const [at, item] of left) {
      if (errors.length > 0) return;
      await work(item).then(
        (result) => {
          results[at] = result;
        },
        (error: unknown) => errors.push(error),
      );
    }
  };
  await Promise.all(Array.from({ length: Math.min(sideBySideMax, items.length) }, worker));
  if (errors.length > 0) throw errors[0];
  return results;
}
