/** Converts a page from GitHub's Markdown to Starlight's. Paths are relative to the root of the repository. */
import { posix } from "node:path";

const LANGUAGES = ["TypeScript", "Python", "Go", "Java"];

/** Fenced blocks and code spans, whose text must not be rewritten. */
const CODE = /^ *(`{3,}).*?^ *\1 *$|(`+)(?:(?!\n\n).)+?\2/gms;

export interface Links {
  /** Returns the URL of a file or directory, or undefined if the site does not have it. */
  urlOf(path: string): string | undefined;
}

/** The path of a page's URL, without slashes at its ends. */
export function slugOf(path: string): string {
  if (path === "docs/README.md") return "contents";
  return path
    .replace(/^docs\//, "")
    .replace(/(?:\/?README)?\.md$/, "")
    .replaceAll(".", "-")
    .toLowerCase();
}

/** @returns the name and the text of the file for Starlight */
export function convertPage(path: string, markdown: string, links: Links): [string, string] {
  const [, title, source = ""] = /^# (.+)\n([\s\S]*)$/.exec(markdown) ?? [];
  if (title === undefined) throw new Error(`${path} does not begin with a title`);

  const code: string[] = [];
  const prose = source
    .replaceAll(CODE, (text) => `\uE000${code.push(text) - 1}\uE000`)
    .replaceAll(/<!--.*?-->/gs, "");
  const linked = withUrls(path, prose, links);
  const tabbed = withTabs(linked);
  const body = tabbed.replaceAll(/\uE000(\d+)\uE000/g, (_, index) =>
    convertCode(code[index] ?? ""),
  );

  // Pages for contributors and old releases would crowd the manual out of the search results.
  const isSearched = /^docs\/(?:start|concepts|guides|operations|reference)\//.test(path);
  const head = JSON.stringify({ title: title.replaceAll("`", ""), pagefind: isSearched });
  return [
    `${slugOf(path) || "index"}.${tabbed === linked ? "md" : "mdx"}`,
    `---\n${head}\n---\n\n${guideTabs(path, links)}${body}`,
  ];
}

function withUrls(page: string, prose: string, links: Links): string {
  return prose.replaceAll(/\[([^[\]]*)\]\(([^\s)#:]+)(#[^\s)]*)?\)/g, (_, text, target, anchor) => {
    const url = links.urlOf(posix.join(posix.dirname(page), target).replace(/\/$/, ""));
    return url === undefined ? text : `[${text}](${url}${anchor ?? ""})`;
  });
}

/** Turns adjacent sections that are named after languages into tabs. Their headings remain the targets of links. */
function withTabs(prose: string): string {
  const sections = prose.split(/^(?=## )/m);
  const labels = sections.map((text) => LANGUAGES.find((name) => text.startsWith(`## ${name}\n`)));
  const result = sections
    .map((text, index) => {
      const isFirst = labels[index - 1] === undefined;
      const isLast = labels[index + 1] === undefined;
      if (labels[index] === undefined || (isFirst && isLast)) return text;
      const tab = `<TabItem label="${labels[index]}">\n\n${text}\n</TabItem>\n`;
      return `${isFirst ? '<Tabs syncKey="language">\n' : ""}${tab}${isLast ? "</Tabs>\n\n" : ""}`;
    })
    .join("");
  if (result === prose) return prose;
  return `import { TabItem, Tabs } from "@astrojs/starlight/components";\n\n${result}`;
}

/** Returns tabs that link a guide of one library to the same guide of the other two. */
function guideTabs(page: string, links: Links): string {
  const ending = /^docs\/guides\/(?:typescript|python|go)((?:-jobs)?\.md)$/.exec(page)?.[1];
  if (ending === undefined) return "";
  const tabs = ["TypeScript", "Python", "Go"].map((language) => {
    const path = `docs/guides/${language.toLowerCase()}${ending}`;
    return `<a href="${links.urlOf(path)}"${path === page ? ' aria-current="page"' : ""}>${language}</a>`;
  });
  return `<nav class="languages not-content" aria-label="Language">${tabs.join("")}</nav>\n\n`;
}

function convertCode(code: string): string {
  const diagram = /^```mermaid\n(.*)```$/s.exec(code)?.[1];
  if (diagram === undefined) return code.replace(/^( *```\w+) file=(\S+)/, '$1 title="$2"');
  const escaped = diagram.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
  return `<pre class="mermaid not-content" data-pagefind-ignore>${escaped}</pre>`;
}
