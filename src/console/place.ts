/* The address of the page, after its "#". It has the route, and the filters and pages of the list that is shown. */
import { signal } from "@preact/signals";

const hash = signal(location.hash);
addEventListener("hashchange", () => {
  hash.value = location.hash;
});

function split(address: string): { path: string; query: string } {
  const [path = "", query = ""] = address.replace(/^#\/?/, "").split("?", 2);
  return { path, query };
}

/** A component that calls this is rendered again when the address changes. */
export function currentPlace(): { readonly parts: readonly string[]; readonly query: string } {
  const { path, query } = split(hash.value);
  const parts = path.split("/").filter((part) => part !== "");
  return { parts: parts.map(decode), query };
}

/** Returns a parameter of the current address, or an empty text. */
export function parameter(name: string): string {
  return new URLSearchParams(currentPlace().query).get(name) ?? "";
}

/** Changes parameters without a new entry in the browser's history. An empty text removes one. */
export function setParameters(changes: Readonly<Record<string, string>>): void {
  const { path, query } = split(location.hash);
  const all = Object.entries({ ...Object.fromEntries(new URLSearchParams(query)), ...changes });
  const next = `${new URLSearchParams(all.filter(([, value]) => value !== ""))}`;
  history.replaceState(null, "", `#/${path}${next && `?${next}`}`);
  hash.value = location.hash;
}

/** Changes what a list contains, or its order. That resets its pages, whose parameters begin with `page`. */
export function setFilter(changes: Readonly<Record<string, string>>): void {
  const names = [...new URLSearchParams(currentPlace().query).keys()];
  const pages = names.filter((name) => name.startsWith("page")).map((name) => [name, ""]);
  setParameters({ ...Object.fromEntries(pages), ...changes });
}

/** Returns the page that a parameter selects, and its setter. Both count from 0, whereas the address counts from 1. */
export function pageParameter(name = "page"): readonly [number, (page: number) => void] {
  const text = parameter(name);
  const turn = (page: number) => setParameters({ [name]: page === 0 ? "" : `${page + 1}` });
  return [/^[1-9]\d{0,8}$/.test(text) ? Number(text) - 1 : 0, turn];
}

/** An address that was typed may have invalid escapes. */
function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}
