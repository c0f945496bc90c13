import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { after, test } from "node:test";
import { gzipSync } from "node:zlib";

const BYTES_MAX = 16_400;

const PROGRAM = `import { connect } from ${JSON.stringify(resolve("npm/gen/sdk/index.js"))};
const topic = connect(location.origin).topic("t");
await topic.append({ key: "k", value: 1 });
for await (const record of topic.read()) console.log(record.json());
`;

const dir = mkdtempSync(join(tmpdir(), "proglog-bundle-"));
after(() => rmSync(dir, { recursive: true, force: true }));

test("append and read take about 16 KB in a page", () => {
  // What a page loads at once. The code of the other methods, and of schemas and record options, comes when it is used.
  const later = ["extras", "bulk", "create-topic", "follow", "group", "keys", "schema"];
  later.push("partitioned-read", "layouts", "create-queue", "run", "health-checks", "control");
  later.push("list-keys", "read-page", "read-batches", "delete-keys");
  const flags = ["--minify", "--target=browser", "--outfile=page.js"];
  const externals = later.map((name) => `--external=*/${name}.js`);
  writeFileSync(join(dir, "main.js"), PROGRAM);
  const bun = resolve("node_modules/.bin/bun");
  execFileSync(bun, ["build", ...flags, ...externals, "main.js"], { cwd: dir, stdio: "pipe" });
  const script = readFileSync(join(dir, "page.js"));
  assert.match(`${script}`, /import\("[^"]*\/group\.js"\)/, "groups come later");
  assert.doesNotMatch(`${script}`, /\b(?:node|bun):|AccessService|body-part|WebSocketPair/);
  const { length } = gzipSync(script, { level: 9 });
  assert.ok(length < BYTES_MAX, `${length} bytes`);
});
