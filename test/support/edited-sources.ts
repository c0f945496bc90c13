import { readFileSync } from "node:fs";
// Bun has no `registerHooks`, so a named import would fail in the simulations that it runs without edits.
import module from "node:module";

/** The path is relative to the repository. The text must occur once in that file, and `$&` in its replacement stands for it. */
export type Edit = readonly [path: string, text: string, replacement: string];

/**
 * @returns the edited text of each file, by its URL
 * @throws unless the text of each edit occurs once, after the edits before it
 */
export function sourcesWith(edits: readonly Edit[]): ReadonlyMap<string, string> {
  const sources = new Map<string, string>();
  for (const [path, text, replacement] of edits) {
    const url = new URL(`../../${path}`, import.meta.url);
    const source = sources.get(url.href) ?? readFileSync(url, "utf8");
    const count = source.split(text).length - 1;
    if (count !== 1) throw new Error(`Update the edit of ${path}: "${text}" occurs ${count} times`);
    sources.set(url.href, source.replace(text, replacement));
  }
  return sources;
}

/**
 * Changes modules as this process loads them, to reach a state that would take billions of operations. The files stay
 * as they are. It needs Node.js, and has no effect on modules that are already loaded.
 * List the edits in `edited-sources.test.ts` too, so that `npm test` notices when a text changes.
 */
export function editSources(edits: readonly Edit[]): void {
  const sources = sourcesWith(edits);
  module.registerHooks({
    load(url, context, next) {
      const source = sources.get(url);
      return { ...next(url, context), ...(source !== undefined && { source }) };
    },
  });
}
