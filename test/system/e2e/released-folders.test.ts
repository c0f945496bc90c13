// @tiers ci release
// @runtimes node

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { extract } from "tar";
import {
  makeDirectory,
  removeDirectory,
  runCommand,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { isAtLeast } from "../../support/tier.ts";
import { compactOn, goOn, openTransport, readBack, readOn } from "../released/read-back.ts";
import { FOLDERS } from "../released/releases.ts";

// Goal: the executable opens the data directories of every released version. test/system/released/README.md describes them.

/** With these flags, neither retention nor compaction changes the records while they are compared. */
const FLAGS = ["--retention-interval", "1d"];

/**
 * These directories are read back without a restart. Each one was written to further and became a directory that is
 * restarted ("b5c9747, raised from 0486b7d" or "b5c9747, killed"), so that restart covers its contents.
 */
const NOT_RESTARTED = ["0486b7d, clean stop", "0486b7d, killed", "b5c9747, clean stop"];

for (const directory of FOLDERS) {
  // A killed server leaves both checkpoints and a journal. `open-folders.test.ts` verifies every directory offline.
  if (!isAtLeast("release") && !directory.name.endsWith("killed")) continue;
  test(`the executable opens a folder of ${directory.name}, and goes on`, async (t) => {
    const dir = makeDirectory("released");
    t.after(() => removeDirectory(dir));
    await extract({ file: fileURLToPath(directory.file), cwd: dir });
    const data = join(dir, "data");
    const start = async (flags: readonly string[]) => {
      const server = await ServerProcess.start(data, { flags });
      t.after(() => server.kill());
      return { server, transport: await openTransport(server.address, data) };
    };

    let { server, transport } = await start(FLAGS);
    await readBack(transport, directory);
    const featureLevel = await goOn(transport, directory);
    if (!NOT_RESTARTED.includes(directory.name)) {
      await server.kill();
      ({ server, transport } = await start(FLAGS));
    }
    await readOn(transport, directory, featureLevel);
    assert.equal(await server.stop(), 0, server.errors);
    const { code, stdout, stderr } = await runCommand(["log", "verify", data]);
    assert.equal(code, 0, `${stdout}${stderr}`);

    if (directory.topics.every(({ compaction }) => compaction === undefined)) return;
    ({ server, transport } = await start(["--retention-interval", "1s"]));
    await compactOn(transport, directory);
    assert.equal(await server.stop(), 0, server.errors);
  });
}
