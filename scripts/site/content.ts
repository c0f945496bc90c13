/** Collects the content of the site: every page and file that links lead to from the README. */
import { existsSync, readFileSync, statSync } from "node:fs";
import { convertPage, slugOf } from "./pages.ts";

/**
 * @param base the path at which the site is served, with a slash at both ends
 * @returns the text of each page by its file name, and the source of each other file by its path in the site
 * @throws if a page links to a file that does not exist
 */
export function collectContent(base: string) {
  const found = new Set(["README.md", "SECURITY.md"]);
  const files = new Map<string, string>();

  function urlOf(path: string): string | undefined {
    if (statSync(path).isDirectory()) {
      return existsSync(`${path}/README.md`) ? urlOf(`${path}/README.md`) : undefined;
    }
    if (path.endsWith(".md")) {
      found.add(path);
      return `${base}${slugOf(path)}/`.replace(/\/\/$/, "/");
    }
    // Browsers show a text file, but would download a source file. Many hosts hide names that begin with a dot.
    const name = `files/${path}${/\.(?:png|svg)$/.test(path) ? "" : ".txt"}`.replaceAll("/.", "/");
    files.set(name, path);
    return base + name;
  }

  const pages = new Map<string, string>();
  for (const path of found) pages.set(...convertPage(path, readFileSync(path, "utf8"), { urlOf }));
  if (pages.size < found.size) throw new Error("Two pages have the same URL");
  return { pages, files };
}
