// @tiers ci
// @runtimes node
// @needs dpkg

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { outside } from "./first-record.ts";
import { IMAGE } from "./image.ts";

test("of several releases, the image gets the newest one or the chosen one", (t) => {
  const dir = outside(t);
  const own = execFileSync("dpkg", ["--print-architecture"], { encoding: "utf8" }).trim();
  for (const name of ["tree/DEBIAN", "packages"])
    mkdirSync(join(dir, name), { recursive: true, mode: 0o755 });
  const control =
    "Package: proglog\nVersion: 1\nArchitecture: all\nMaintainer: a\nDescription: a\n";
  writeFileSync(join(dir, "tree/DEBIAN/control"), control);
  for (const name of [`0.9.0_${own}`, `0.10.0_${own}`, "0.11.0_other"]) {
    writeFileSync(join(dir, "tree/name"), name);
    execFileSync("dpkg-deb", ["--build", "tree", `packages/proglog_${name}.deb`], { cwd: dir });
  }
  const unpacked = (VERSION: string) => {
    const command = IMAGE.unpack.replaceAll(/ \/(?=packages|files)/g, " ./");
    const env = { PATH: process.env["PATH"], VERSION };
    const { status } = spawnSync("sh", ["-c", command], { cwd: dir, env });
    return status === 0 ? readFileSync(join(dir, "files/name"), "utf8") : undefined;
  };
  assert.equal(unpacked(IMAGE.version), `0.10.0_${own}`);
  assert.equal(unpacked("0.9.0"), `0.9.0_${own}`);
  assert.equal(unpacked("0.11.0"), undefined);
});
