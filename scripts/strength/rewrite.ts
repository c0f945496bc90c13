/** Produces the variants of a source that the tests load. Every line keeps its number. */
import type { Site, Source } from "./sources.ts";

/** Returns a text that calls `reachSite(sourceIndex, siteIndex)` at every site. */
export function instrument({ text, sites }: Source, sourceIndex: number): string {
  const insertions = sites.flatMap(({ kind, start, end }, index) => {
    const call = `globalThis.reachSite?.(${sourceIndex},${index})`;
    const [before, after] = {
      statement: [`${call};`, ""],
      body: [`{${call};`, "}"],
      expression: [`(${call},`, ")"],
      condition: ["(", `)&&(${call},true)`],
    }[kind];
    // At the same position, inner sites close first, and then outer sites open first.
    return [
      { position: start, order: index, code: before },
      { position: end, order: -index - 1, code: after },
    ];
  });
  insertions.sort((one, other) => one.position - other.position || one.order - other.order);
  let result = "";
  let copied = 0;
  for (const { position, code } of insertions) {
    result += text.slice(copied, position) + code;
    copied = position;
  }
  return result + text.slice(copied);
}

/** Returns a text in which the condition is never true. It keeps its side effects. */
export function disable({ text }: Source, { start, end }: Site): string {
  return `${text.slice(0, start)}(${text.slice(start, end)}) && false${text.slice(end)}`;
}
