// Generated from src/base/for-each.ts by "npm run generate -- code". Do not edit.
/**
 * Does `work` on all `items`, at most `sideBySideMax` at a time. After a failure it starts no more, and rejects with the first
 * error when the others have ended.
 *
 * @returns the results in the order of the items
 */
export async function forEachOf(items, sideBySideMax, work) {
    const results = [];
    const errors = [];
    const left = items.entries();
    const worker = async () => {
        for (const [at, item] of left) {
            if (errors.length > 0)
                return;
            await work(item).then((result) => {
                results[at] = result;
            }, (error) => errors.push(error));
        }
    };
    await Promise.all(Array.from({ length: Math.min(sideBySideMax, items.length) }, worker));
    if (errors.length > 0)
        throw errors[0];
    return results;
}
