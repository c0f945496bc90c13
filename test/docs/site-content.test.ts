// @runtimes node

import assert from "node:assert/strict";
import { globSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { collectContent } from "../../scripts/site/content.ts";
import { deadLinks } from "../../scripts/site/dead-links.ts";
import { convertPage, slugOf } from "../../scripts/site/pages.ts";

// These tests need none of the site's packages. site.test.ts builds the site.

const convert = (body: string) =>
  convertPage("docs/guides/jobs.md", `# Title\n${body}`, {
    urlOf: (path) => (path === "src" ? undefined : `/${slugOf(path)}/`),
  });

test("the site has every page of the manual", () => {
  const { pages } = collectContent("/");
  const isPresent = (slug: string) => pages.has(`${slug}.md`) || pages.has(`${slug}.mdx`);
  assert.deepEqual(
    globSync("docs/**/*.md").filter((path) => !isPresent(slugOf(path))),
    [],
  );
});

test("the search covers only the manual", () => {
  const searched = [...collectContent("/").pages]
    .filter(([, text]) => text.includes('"pagefind":true'))
    .map(([name]) => name.split(/[/.]/)[0]);
  assert.deepEqual(
    new Set(searched),
    new Set(["start", "concepts", "guides", "operations", "reference"]),
  );
});

test("links become URLs, but code and other hosts are left alone", () => {
  const kept =
    "[c](https://example.com/c.md) [d](#d) `e[0](f)`\n\n```go\ng[int](h) <!-- $1 -->\n```\n";
  const [, text] = convert(`[\`a\`](go.md#x) [b](../../src/)<!-- note --> ${kept}`);
  assert.ok(text.endsWith(`[\`a\`](/guides/go/#x) b ${kept}`), text);
});

test("only adjacent sections of languages become tabs", () => {
  assert.equal(convert("## Go\n## Other\n## Python\n")[0], "guides/jobs.md");
  const [name, text] = convert("## Python\n## Go\n## Other\n");
  assert.equal(name, "guides/jobs.mdx");
  assert.match(text, /<Tabs .*label="Python".*label="Go".*<\/Tabs>\s+## Other/s);
});

test("a missing file, a missing anchor and a link outside the site's path are dead", (t) => {
  const dir = mkdtempSync(join(tmpdir(), "proglog-site-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const dead = ["/base/gone/", "#gone", "/else/", "gone.png"];
  const targets = ["/base/", "#here", "https://example.com/", ...dead];
  writeFileSync(
    join(dir, "index.html"),
    targets.map((to) => `<a id="here" href="${to}">`).join(""),
  );
  assert.deepEqual(
    deadLinks(dir, "/base/"),
    dead.map((to) => `index.html: ${to}`),
  );
});
