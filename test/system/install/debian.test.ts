// @tiers ci
// @runtimes node
// @needs dpkg root
// @schedule own-process

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { writeDeb } from "../../../scripts/release/debian.ts";
import { outside } from "./first-record.ts";

// Goal: the package's scripts leave systemd and the server as they should be. Method: dpkg, with a small program and
// with a systemctl that notes what it is told and keeps in a file whether the server runs.

const SYSTEMCTL = `#!/bin/sh
echo "$*" >>"$STATE/said"
case "$*" in
  "disable --now proglog.service" | "stop proglog.service") rm "$STATE/running" ;;
  "is-active --quiet proglog.service") test -e "$STATE/running" ;;
esac
`;

async function makePackage(dir: string): Promise<string> {
  const unpacked = join(dir, "unpacked");
  cpSync("deploy/systemd", join(unpacked, "examples"), { recursive: true });
  cpSync("deploy/proglog.toml", join(unpacked, "examples/proglog.toml"));
  const shells = ["bash", "zsh", "fish"].map((shell) => `completions/proglog.${shell}`);
  for (const name of ["NOTICE", "LICENSE", "LICENSES.txt", "api/buf.yaml", ...shells]) {
    mkdirSync(dirname(join(unpacked, name)), { recursive: true });
    writeFileSync(join(unpacked, name), "");
  }
  writeFileSync(join(unpacked, "proglog"), Buffer.alloc(100 * 1024), { mode: 0o755 });
  const file = join(dir, "proglog.deb");
  await writeDeb(unpacked, file, { version: "1.0.0", architecture: "all", time: new Date(0) });
  return file;
}

/** Runs dpkg on a root directory, as on a machine that systemd has booted. */
function makeDpkg(t: TestContext): (...args: readonly string[]) => string {
  const dir = outside(t);
  for (const name of ["root/var/lib/dpkg/info", "root/var/lib/dpkg/updates", "bin"])
    mkdirSync(join(dir, name), { recursive: true });
  writeFileSync(join(dir, "root/var/lib/dpkg/status"), "");
  writeFileSync(join(dir, "bin/systemctl"), SYSTEMCTL, { mode: 0o755 });
  const script = `mount -t tmpfs tmpfs /run && mkdir -p /run/systemd/system && exec dpkg "$@"`;
  const forced = ["--force-depends", "--force-script-chrootless"];
  const dpkg = [`--root=${join(dir, "root")}`, ...forced];
  const env = { ...process.env, STATE: dir, PATH: `${join(dir, "bin")}:${process.env["PATH"]}` };
  return (...args) => {
    writeFileSync(join(dir, "running"), "");
    writeFileSync(join(dir, "said"), "");
    const command = ["--mount", "sh", "-c", script, "sh", ...dpkg, ...args];
    execFileSync("unshare", command, { env, stdio: "ignore" });
    const state = existsSync(join(dir, "running")) ? "runs" : "is stopped";
    return `${readFileSync(join(dir, "said"), "utf8")}the server ${state}`;
  };
}

test("the server runs through an upgrade, and ends with its package", async (t) => {
  const file = await makePackage(outside(t));
  const dpkg = makeDpkg(t);
  assert.equal(dpkg("--install", file), "daemon-reload\nthe server runs");
  assert.equal(dpkg("--install", file), "daemon-reload\nthe server runs");
  const removed = dpkg("--remove", "proglog");
  assert.match(
    removed,
    /^disable --now proglog.service\ndisable --now proglog-relay.service\n(.*\n)*daemon-reload\nthe server is stopped$/,
  );
  // As after an upgrade that was given up at a question about the configuration.
  dpkg("--install", file);
  dpkg("--unpack", file);
  assert.match(dpkg("--purge", "proglog"), /\ndaemon-reload\nthe server is stopped$/);
});

test("the package says how much room it takes", async (t) => {
  const size = execFileSync("dpkg-deb", [
    "--field",
    await makePackage(outside(t)),
    "Installed-Size",
  ]);
  assert.ok(Number(size) >= 100 && Number(size) < 150, `${size}`);
});
