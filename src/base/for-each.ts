/** Does `work` on all `items`, at most `sideBySideMax` at a time; rejects with the first error when all have ended. */
export async function forEachOf<T>(
  items: readonly T[],
  sideBySideMax: number,
  work: (item: T) => Promise<unknown>,
): Promise<void> {
  const errors: unknown[] = [];
  let next = 0;
  const worker = async () => {
    for (let item = items[next]; item !== undefined && errors.length === 0; item = items[next]) {
      next += 1;
      await work(item).catch((error: unknown) => errors.push(error));
    }
  };
  await Promise.all(Array.from({ length: Math.min(sideBySideMax, items.length) }, worker));
  if (errors.length > 0) throw errors[0];
}
