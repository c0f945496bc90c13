import { parseArgs } from "node:util";
import { measureTests, OPTIONS, OPTIONS_HELP, readTargets, runCommand } from "./command-line.ts";
import { unexecutedSites } from "./reach.ts";
import { describeSite } from "./sources.ts";
import { overlaps } from "./targets.ts";

const HELP = `Usage: npm run suite -- coverage [OPTION]... [PATH]...

Lists the statements and branches that no related test executes, and exits with 1 if there are any.

${OPTIONS_HELP}`;

await runCommand(async () => {
  const { values, positionals } = parseArgs({ options: OPTIONS, allowPositionals: true });
  if (values.help) {
    process.stdout.write(HELP);
    return true;
  }
  const { targets, sources } = await readTargets(positionals, values);
  const reaches = measureTests(sources, values);
  const lines = sources.flatMap((source) =>
    unexecutedSites(source, reaches)
      .filter((site) => targets.some((target) => overlaps(target, source.path, site)))
      .map((site) => `${describeSite(source, site)}\n`),
  );
  process.stdout.write(
    `${lines.join("")}${lines.length} not executed ` +
      `(${sources.length} source files, ${reaches.length} test files)\n`,
  );
  return lines.length === 0;
});
