// @tiers ci
// @runtimes node
// @needs git

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { posix } from "node:path";
import { test } from "node:test";
import { anchorsIn, linksIn } from "./markdown.ts";

// Goal: no link or message sends a reader to a page or section that does not exist, and every page is in an index.
// Method: targets are resolved against the files that Git tracks, since only those exist in a reader's copy.

const FILES = execFileSync("git", ["ls-files", "-z"], { encoding: "utf8", maxBuffer: 2 ** 24 })
  .split("\0")
  .filter((file) => existsSync(file));
const PAGES = FILES.filter((file) => file.endsWith(".md"));

const read = (file: string) => readFileSync(file, "utf8");
const ANCHORS = new Map(PAGES.map((page) => [page, anchorsIn(read(page))]));

/** @param target a path from the root of the repository, with an optional `#anchor` */
function resolves(target: string): boolean {
  const [path = "", anchor] = target.split("#");
  const anchors = ANCHORS.get(path);
  if (anchors !== undefined) return anchor === undefined || anchors.has(anchor);
  return path === "." || FILES.some((file) => file === path || file.startsWith(`${path}/`));
}

/** The targets of a page's relative links, as paths from the root of the repository. */
function targetsOf(page: string): string[] {
  return linksIn(read(page))
    .filter((link) => !/^(?:[a-z][a-z0-9+.-]*:|\/\/)/i.test(link))
    .map((link) => {
      const [path = "", ...anchor] = decodeURI(link).split("#");
      const base = path.startsWith("/") ? "." : posix.dirname(page);
      const target = path === "" ? page : posix.join(base, path).replace(/\/$/, "");
      return [target, ...anchor].join("#");
    });
}

function notLinkedFrom(index: string, pages: readonly string[]): string[] {
  const linked = new Set(targetsOf(index).map((target) => target.split("#")[0]));
  return pages.filter((page) => page !== index && !linked.has(page));
}

test("links are found in every form, but not in code", () => {
  const text = [
    '[a](a.md#x) ![b](b.png "title") [two\nlines](c.md) [![d](d.png)](e.md) [`f`](f.md)',
    '<img src="g.png"> `[no](span.md)` <!-- [no](comment.md) -->',
    "[h]: h.md",
    "  ```ts\n  handlers[0](block)\n  ```",
  ].join("\n\n");
  const expected = ["a.md#x", "b.png", "c.md", "d.png", "e.md", "f.md", "g.png", "h.md"];
  assert.deepEqual(linksIn(text).toSorted(), expected);
});

test("anchors are derived from headings as on GitHub", () => {
  const text = '# A `b_c`, [d](e.md)!\n## Same\n## Same\n```sh\n# comment\n```\n<a id="own"></a>';
  assert.deepEqual([...anchorsIn(text)], ["a-b_c-d", "same", "same-1", "own"]);
});

test("every relative link in a Markdown file resolves, including its anchor", () => {
  const links = PAGES.flatMap((page) => targetsOf(page).map((target) => ({ page, target })));
  assert.ok(links.length > 200, `found only ${links.length} links`);
  const broken = links.filter(({ target }) => !resolves(target));
  assert.deepEqual(
    broken.map(({ page, target }) => `${page}: ${target}`),
    [],
  );
});

test("every page that the sources name exists, including its anchor", () => {
  const sources = FILES.filter((file) => /^(?:src|proto|deploy|scripts|npm|examples)\//.test(file));
  const mentions = sources.flatMap((file) =>
    [...read(file).matchAll(/\bdocs\/[\w./-]+\.md(?:#[\w-]+)?/g)].map(([target]) => ({
      file,
      target,
    })),
  );
  assert.ok(mentions.length > 10, `found only ${mentions.length} paths`);
  const broken = mentions.filter(({ target }) => !resolves(target));
  assert.deepEqual(
    broken.map(({ file, target }) => `${file}: ${target}`),
    [],
  );
});

test("the index of the manual links to every page", () => {
  const manual = PAGES.filter((page) => /^docs\/(?!adr\/|reference\/(?:api|cli)\/)/.test(page));
  assert.deepEqual(notLinkedFrom("docs/README.md", manual), []);
});

test("the indexes of the API and the CLI link to all of their pages", () => {
  for (const directory of ["docs/reference/api", "docs/reference/cli"]) {
    const pages = PAGES.filter((page) => page.startsWith(`${directory}/`));
    assert.deepEqual(notLinkedFrom(`${directory}.md`, pages), []);
  }
});

test("the index of the architecture decisions links to every ADR", () => {
  const decisions = PAGES.filter((page) => page.startsWith("docs/adr/"));
  assert.deepEqual(notLinkedFrom("docs/adr/README.md", decisions), []);
});

test("every ADR that a file cites exists, and a link to one shows its number", () => {
  const decisions = PAGES.filter((page) => /^docs\/adr\/\d/.test(page));
  const numbers = new Set(decisions.map((page) => Number.parseInt(posix.basename(page), 10)));
  assert.equal(numbers.size, decisions.length, "two ADRs have the same number");

  const broken: string[] = [];
  let citationCount = 0;
  for (const file of FILES.filter((file) => !file.startsWith("test/system/released/"))) {
    const text = read(file);
    // A citation can list several numbers, and can continue on the next line of a comment.
    for (const [citation] of text.matchAll(/\bADRs?\s[\s*/#]*\d+(?:(?:,| and) \d+)*/g)) {
      citationCount += 1;
      const cited = citation.match(/\d+/g) ?? [];
      if (cited.some((number) => !numbers.has(Number(number)))) broken.push(`${file}: ${citation}`);
    }
    for (const [path] of text.matchAll(/\bdocs\/adr\/\d[\w-]*(?:\.md)?/g)) {
      if (!decisions.includes(path)) broken.push(`${file}: ${path}`);
    }
    for (const [link, shown, target] of text.matchAll(/\[ADR (\d+)\]\([^)\d]*(\d+)[^)]*\)/g)) {
      if (Number(shown) !== Number(target)) broken.push(`${file}: ${link}`);
    }
  }
  assert.ok(citationCount > 100, `found only ${citationCount} citations`);
  assert.deepEqual(broken, []);
});
