/** The largest set of items that have the same key. Of two equally large sets, it is the one that occurs first. */
export function mostFrequent<Item>(items: readonly Item[], keyOf: (item: Item) => string): Item[] {
  return [...Map.groupBy(items, keyOf).values()].toSorted((a, b) => b.length - a.length)[0] ?? [];
}
