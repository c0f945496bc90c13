/**
 * Generates the reference pages from the protos and from the tables that the program itself uses, and generates the
 * Grafana dashboard. With `--check`, it writes nothing and fails if a committed file is out of date. It always
 * fails if a handwritten page states another limit than the code.
 */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { apiPages } from "./api.ts";
import { cliPages } from "./cli.ts";
import { dashboard } from "./dashboard.ts";
import { errorsPage } from "./errors.ts";
import { limitsPage } from "./limits.ts";
import { linkPaths } from "./markdown.ts";
import { memoryBudgetsPage } from "./memory-budgets.ts";
import { metricsPage } from "./metrics.ts";
import { staleQuotes } from "./quoted-limits.ts";
import { settingsPage } from "./settings.ts";

const FILES: Readonly<Record<string, string>> = {
  ...apiPages(),
  ...cliPages(),
  "docs/reference/errors.md": errorsPage(),
  "docs/reference/limits.md": limitsPage(),
  "docs/reference/memory-budgets.md": memoryBudgetsPage(),
  "docs/reference/metrics.md": metricsPage(),
  "docs/reference/settings.md": settingsPage(),
  "deploy/grafana/proglog.json": dashboard(),
};

const stale: string[] = [];
for (const [path, source] of Object.entries(FILES)) {
  const text = path.endsWith(".md") ? linkPaths(path, source) : source;
  if (!process.argv.includes("--check")) writeFileSync(path, text);
  else if (!existsSync(path) || readFileSync(path, "utf8") !== text) stale.push(path);
}
if (stale.length > 0) {
  process.stderr.write(
    `Out of date: ${stale.join(", ")}. Run "npm run generate -- docs" and commit the result.\n`,
  );
  process.exitCode = 1;
}
for (const problem of staleQuotes((path) => readFileSync(path, "utf8"))) {
  process.stderr.write(`${problem}\n`);
  process.exitCode = 1;
}
