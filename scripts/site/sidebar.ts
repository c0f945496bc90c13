/** Derives the site's navigation from the indexes of the manual, the API and the CLI. */
import { readFileSync } from "node:fs";
import { posix } from "node:path";
import { slugOf } from "./pages.ts";

type Entry =
  { label: string; link: string } | { label: string; collapsed: boolean; items: Entry[] };

const INDEX = "docs/README.md";

/** Each of these links to the pages in the directory of the same name. */
const SUBINDEXES = ["docs/reference/api.md", "docs/reference/cli.md"];

export function sidebar(): Entry[] {
  const [, ...sections] = readFileSync(INDEX, "utf8").split(/^## /m);
  const groups = sections.map((section, index) => ({
    label: section.slice(0, section.indexOf("\n")),
    collapsed: index > 0,
    items: pagesIn(INDEX, section).map(([label, path]) =>
      SUBINDEXES.includes(path) ? subgroup(label, path) : entry(label, path),
    ),
  }));
  return [
    entry("Overview", "README.md"),
    ...groups,
    entry("Changelog", "CHANGELOG.md"),
    entry("Security policy", "SECURITY.md"),
    entry("All pages", INDEX),
  ];
}

function subgroup(label: string, index: string): Entry {
  const pages = pagesIn(index, readFileSync(index, "utf8"))
    .filter(([, path]) => path.startsWith(index.replace(/\.md$/, "/")))
    .map((page) => entry(...page));
  return { label, collapsed: true, items: [entry(`${label} overview`, index), ...pages] };
}

/** The label and the path of each link to a whole page. */
function pagesIn(page: string, markdown: string): [string, string][] {
  return [...markdown.matchAll(/\[([^\]]+)\]\(([^)]+\.md)\)/g)].map(
    ([, label = "", target = ""]) => [label, posix.join(posix.dirname(page), target)],
  );
}

function entry(label: string, path: string): Entry {
  return { label: label, link: `/${slugOf(path)}` };
}
