// @tiers ci release
// @runtimes node

import assert from "node:assert/strict";
import { renameSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { extract } from "tar";
import {
  makeDirectory,
  removeDirectory,
  runCommand,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { isAtLeast } from "../../support/tier.ts";
import * as AT_3AEF8F58 from "../released/3aef8f58/checks.ts";
import * as AT_4B74C3E2 from "../released/4b74c3e2/checks.ts";
import * as AT_4CF9629D from "../released/4cf9629d/checks.ts";
import * as AT_6E8FAF32 from "../released/6e8faf32/checks.ts";
import * as AT_7FF7D8C3 from "../released/7ff7d8c3/checks.ts";
import * as AT_37D99A6E from "../released/37d99a6e/checks.ts";
import * as AT_68F01D7E from "../released/68f01d7e/checks.ts";
import * as AT_579F2A18 from "../released/579f2a18/checks.ts";
import * as AT_688B55FD from "../released/688b55fd/checks.ts";
import * as AT_1898AF73 from "../released/1898af73/checks.ts";
import * as AT_7864CFCF from "../released/7864cfcf/checks.ts";
import * as AT_43390F5F from "../released/43390f5f/checks.ts";
import * as AT_926748B2 from "../released/926748b2/checks.ts";
import * as AT_E9E6049C from "../released/e9e6049c/checks.ts";
import * as AT_E32A5704 from "../released/e32a5704/checks.ts";
import * as AT_E094275A from "../released/e094275a/checks.ts";
import * as AT_ED8A2095 from "../released/ed8a2095/checks.ts";
import * as AT_F699ABC4 from "../released/f699abc4/checks.ts";
import { readExpected, runChecks, Session } from "../released/session.ts";

// Goal: the state of every feature that a release wrote is intact, in its data directory and in its archive. Method:
// the executable opens the one and restores the other. What it then returns is compared with what that release returned.

const RELEASES = [
  { version: "0.2.0", revision: "ed8a2095", ...AT_ED8A2095 },
  { version: "0.5.0", revision: "e9e6049c", ...AT_E9E6049C },
  { version: "0.6.0", revision: "f699abc4", ...AT_F699ABC4 },
  { version: "0.7.0", revision: "68f01d7e", ...AT_68F01D7E },
  { version: "0.8.0", revision: "579f2a18", ...AT_579F2A18 },
  { version: "0.9.0", revision: "4b74c3e2", ...AT_4B74C3E2 },
  { version: "0.10.0", revision: "926748b2", ...AT_926748B2 },
  { version: "0.11.0", revision: "3aef8f58", ...AT_3AEF8F58 },
  { version: "0.12.0", revision: "e32a5704", ...AT_E32A5704 },
  { version: "0.13.0", revision: "6e8faf32", ...AT_6E8FAF32 },
  { version: "0.14.0", revision: "e094275a", ...AT_E094275A },
  { version: "0.16.0", revision: "7ff7d8c3", ...AT_7FF7D8C3 },
  { version: "0.17.0", revision: "1898af73", ...AT_1898AF73 },
  { version: "0.18.0", revision: "37d99a6e", ...AT_37D99A6E },
  { version: "0.19.0", revision: "43390f5f", ...AT_43390F5F },
  { version: "0.20.0", revision: "4cf9629d", ...AT_4CF9629D },
  { version: "0.21.0", revision: "688b55fd", ...AT_688B55FD },
  { version: "0.22.0", revision: "7864cfcf", ...AT_7864CFCF },
];

for (const release of RELEASES) {
  const { version, revision, COMMON_CHECKS, OPENED_CHECKS, RESTORED_CHECKS } = release;
  const fixtures = join(import.meta.dirname, "../released", revision);
  const expected = readExpected(fixtures);

  test(`every expected output of release ${version} has a check`, () => {
    const titles = Object.keys({ ...COMMON_CHECKS, ...OPENED_CHECKS, ...RESTORED_CHECKS });
    assert.deepEqual(titles.sort(), [...expected.keys()].sort());
  });

  for (const { name, file, checks } of [
    { name: "the data directory", file: "crash.tar.gz", checks: OPENED_CHECKS },
    { name: "the restored archive", file: "archive.tar.gz", checks: RESTORED_CHECKS },
    { name: "a backup of the data directory", file: "crash.tar.gz", checks: RESTORED_CHECKS },
  ]) {
    const isBackup = file === "crash.tar.gz" && checks === RESTORED_CHECKS;
    // The other two cases cover both formats. `npm run suite -- release` also combines them for the older releases.
    if (isBackup && version !== RELEASES.at(-1)?.version && !isAtLeast("release")) continue;
    test(`${name} of release ${version}`, async (t) => {
      const dir = makeDirectory("released");
      t.after(() => removeDirectory(dir));
      await extract({ file: join(fixtures, file), cwd: dir });
      if (isBackup) {
        renameSync(join(dir, "data"), join(dir, "old"));
        const saved = await runCommand(["backup", "archive", "--from-dir", "old"], { cwd: dir });
        assert.equal(saved.code, 0, saved.stderr);
      }
      const flags =
        checks === OPENED_CHECKS && "OPENED_FLAGS" in release ? release.OPENED_FLAGS : [];
      const server = await ServerProcess.start(join(dir, "data"), { flags });
      t.after(() => server.kill());
      const session = new Session(dir, server.address);
      if (checks === RESTORED_CHECKS) await session.cli("restore", "archive");
      const own = isBackup && "BACKUP_CHECKS" in release ? release.BACKUP_CHECKS : checks;
      await runChecks(t, session, { ...COMMON_CHECKS, ...own }, expected);
      assert.equal(await server.stop(), 0, server.errors);
      await session.cli("log", "verify", "data");
    });
  }
}
