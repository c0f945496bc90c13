// @tiers ci
// @runtimes node
// @needs root ip
// @schedule own-process

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { outside } from "./first-record.ts";
import { IMAGE } from "./image.ts";
import { checksums, RELEASE } from "./release-directory.ts";

// Goal: the image works: its files are where its commands look for them, and its health check needs no
// shell. Method: the instructions of the container file, carried out in a root directory that has nothing but
// the C library, in namespaces of its own.

/**
 * Starts the image's command, with all but its volume read-only, waits until its health check succeeds, and tails
 * a record.
 */
const SCRIPT = `
set -eu
ip link set lo up
mount --bind "$ROOT" "$ROOT"
mount --bind "$ROOT/var/lib/proglog" "$ROOT/var/lib/proglog"
mount -t proc proc "$ROOT/proc"
mount --rbind /dev "$ROOT/dev"
mount -o remount,bind,ro "$ROOT"
log="$ROOT/var/lib/proglog/log"
inside() { chroot --userspec="$IMAGE_USER" "$ROOT" "$@"; }
if inside $HEALTHCHECK 2>/dev/null; then echo "healthy without a server"; exit 1; fi
chroot --userspec="$IMAGE_USER" "$ROOT" $ENTRYPOINT $CMD 2>"$log" & server=$!
tries=0
until inside $HEALTHCHECK >/dev/null 2>&1; do
  tries=$((tries + 1))
  if [ $tries -gt 50 ]; then cat "$log" >&2; kill $server; exit 1; fi
  sleep 0.3
done
echo hello | inside $ENTRYPOINT produce default 2>/dev/null
inside $ENTRYPOINT consume default --follow -n 1
kill -TERM $server
wait $server
`;

/** All processes in it end with the first. */
const ISOLATED = ["--mount", "--net", "--pid", "--fork", "--kill-child"] as const;

test("the container's command serves, and its health check needs no shell", (t) => {
  const root = outside(t);
  const name = [...checksums().keys()].find((file) => file.endsWith(".deb")) ?? "";
  execFileSync("dpkg-deb", ["-x", join(RELEASE, name), root]);
  for (const dir of ["proc", "dev", "var/lib/proglog"])
    mkdirSync(join(root, dir), { recursive: true });
  const program = join(root, IMAGE.entrypoint[0] ?? "");
  const libraries = execFileSync("ldd", [program], { encoding: "utf8" });
  for (const [path] of libraries.matchAll(/\/lib\S+/g)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    copyFileSync(path, join(root, path));
  }
  const { user } = IMAGE;
  execFileSync("chown", [user, join(root, "var/lib/proglog")]);
  const said = spawnSync("unshare", [...ISOLATED, "sh", "-c", SCRIPT], {
    timeout: 180_000,
    encoding: "utf8",
    env: {
      PATH: process.env["PATH"],
      ...IMAGE.env,
      PROGLOG_ALLOW_INSECURE_PUBLIC: "on",
      ROOT: root,
      IMAGE_USER: user,
      ENTRYPOINT: IMAGE.entrypoint.join(" "),
      CMD: IMAGE.command.join(" "),
      HEALTHCHECK: IMAGE.healthCheck.join(" "),
    },
  });
  assert.equal(said.stdout, "hello\n", said.stderr);
  assert.equal(said.status, 0);
});
