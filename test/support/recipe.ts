import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

/** Returns the code blocks that are marked `recipe=NAME` on a page of the manual, such as `operations/cluster`. */
export function recipe(page: string, name: string): string {
  const text = readFileSync(`docs/${page}.md`, "utf8");
  const blocks = [...text.matchAll(/^```\w+ recipe=([\w-]+)\n([\s\S]*?)^```$/gm)];
  const found = blocks.filter(([, label]) => label === name).map(([, , code = ""]) => code);
  assert.notEqual(found.length, 0, `${page}: ${name}`);
  return found.join("");
}
