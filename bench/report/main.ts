/** `npm run bench -- publish` rewrites the published figures, and fails unless all come from one version. */
import { writeFileSync } from "node:fs";
import { findInconsistentResults, generatedFiles } from "./pages.ts";

for (const [path, content] of generatedFiles()) {
  writeFileSync(path, content);
  process.stdout.write(`Wrote ${path}\n`);
}
for (const problem of findInconsistentResults()) {
  process.stderr.write(`${problem}\n`);
  process.exitCode = 1;
}
