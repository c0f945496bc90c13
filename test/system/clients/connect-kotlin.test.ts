// @tiers release
// @runtimes node
// @needs java
// @schedule own-process

import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { stripVTControlCharacters } from "node:util";
import { GuideUser } from "./support/connect-guide.ts";
import { MAVEN_LOCK, withLock } from "./support/install-once.ts";

/** By default, connect-kotlin ends a call after 10 seconds. A stall only makes the tail idle for longer. */
const IDLE_MS = 12_000;

test("the Kotlin program of the guide works, and its idle tail outlives the default timeout", async (t) => {
  const user = await GuideUser.create();
  t.after(() => user.close());
  await user.setUp();
  const { dir, install, program } = user.project("Generate and run", "kotlin");
  await withLock(MAVEN_LOCK, async () => {
    await user.run(install, dir);
    const running = user.start(program, dir);
    // Maven prints escape sequences, even if it is quiet.
    const output = () => stripVTControlCharacters(running.output().stdout);
    await user.checkOutput(output, () => sleep(IDLE_MS)).finally(running.stop);
  });
});
