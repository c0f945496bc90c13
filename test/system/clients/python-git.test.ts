// @tiers release
// @runtimes node
// @needs python git

import { cpSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { checkGuide, install } from "./support/python-guide.ts";
import { runBuildStep } from "./support/test-client.ts";

test("an installation of the Python library from a git URL runs the guide", async (t) => {
  const place = await install(t, async (dir) => {
    // A repository of its own has the uncommitted changes too, and is quick to clone.
    const cwd = join(dir, "repository");
    mkdirSync(cwd);
    cpSync("clients/python", join(cwd, "clients/python"), { recursive: true });
    const git = ["git", "-c", "user.name=Test", "-c", "user.email=test@example.com"];
    await runBuildStep([...git, "init", "--quiet"], { cwd });
    await runBuildStep([...git, "add", "."], { cwd });
    await runBuildStep([...git, "commit", "--quiet", "--no-gpg-sign", "-m", "Test"], { cwd });
    return `git+${pathToFileURL(cwd)}#subdirectory=clients/python`;
  });
  await checkGuide(t, place);
});
