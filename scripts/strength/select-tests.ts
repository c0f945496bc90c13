import { posix } from "node:path";
import type { TestFile } from "../test/files.ts";
import { relatedTests } from "../test/related-tests.ts";

/**
 * Returns the `nearestCount` most closely related tests of each source, and the tests of its
 * feature in all layers. These have the name of its directory in their path, so
 * `src/cluster/transactions/` also selects `test/rpc/services/transaction-service.test.ts`.
 */
export function selectTests(
  sources: readonly string[],
  files: readonly TestFile[],
  nearestCount: number,
): string[] {
  const selected = sources.flatMap((source) => {
    const singular = posix.basename(posix.dirname(source)).replace(/(?<=ch)es$|s$/, "");
    const names = [singular, `${singular}s`, `${singular}es`];
    const ofFeature = files.filter(({ path }) => {
      const words = path.replace(/\W/g, "-");
      return names.some((name) => words.includes(`-${name}-`));
    });
    return [...relatedTests([source], files).slice(0, nearestCount), ...ofFeature];
  });
  return [...new Set(selected.map(({ path }) => path))];
}
