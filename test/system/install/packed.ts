// Checks of a package that has been installed in a project outside the checkout.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import {
  existsSync,
  globSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import { promisify } from "node:util";
import { VERSION } from "../../../scripts/build/compile.ts";
import { productionPackages } from "../../../scripts/build/pins.ts";
import { protoFiles } from "../../../src/cli/commands/proto.ts";

const execute = promisify(execFile);

/** These entries start servers, so they cannot be bundled for a browser. */
const NOT_FOR_BROWSERS = ["./server", "./testing", "./test-helpers"];

/** Imports every entry with Node.js, as it is installed and as Bun bundles it. Also bundles for browsers and workerd. */
export async function loadAndBundleEntries(cwd: string): Promise<void> {
  const node = process.execPath;
  const { exports, peerDependencies } = JSON.parse(
    readFileSync(join(cwd, "node_modules/proglog/package.json"), "utf8"),
  );
  // An application that imports `proglog/cron` or `proglog/opentelemetry` installs their optional peers.
  for (const name of Object.keys(peerDependencies)) {
    const peer = join(cwd, "node_modules", name);
    mkdirSync(dirname(peer), { recursive: true });
    if (!existsSync(peer)) symlinkSync(resolve("node_modules", name), peer);
  }
  const entries = Object.keys(exports).filter((entry) => entry !== "./package.json");
  const write = (file: string, imported: readonly string[]) => {
    const lines = imported.map(
      (entry, at) =>
        `import * as entry${at} from "${join("proglog", entry)}";\nconsole.log(Object.keys(entry${at}).join());\n`,
    );
    writeFileSync(join(cwd, file), lines.join(""));
  };
  const bundle = (file: string, ...flags: string[]) =>
    execute(resolve("node_modules/.bin/bun"), ["build", file, "--outdir=bundled", ...flags], {
      cwd,
    });

  write("entries.mjs", entries);
  const loaded = await execute(node, ["entries.mjs"], { cwd });
  assert.equal(loaded.stdout.match(/^\w.*$/gm)?.length, entries.length, loaded.stdout);
  await bundle("entries.mjs", "--target=node");
  assert.equal((await execute(node, ["bundled/entries.js"], { cwd })).stdout, loaded.stdout);

  write(
    "page.mjs",
    entries.filter((entry) => !NOT_FOR_BROWSERS.includes(entry)),
  );
  await bundle("page.mjs", "--target=browser");
  await bundle("page.mjs", "--target=browser", "--conditions=workerd");
}

/** Checks that every package in `root/node_modules` is in the lock file with that version, and is not for development. */
export function checkVersions(root: string): void {
  const tested = new Set(productionPackages().map(({ name, version }) => `${name}@${version}`));
  const manifests = globSync("**/node_modules/{[!@]*,@*/*}/package.json", { cwd: root });
  const installed = manifests.map((path) => {
    const { version } = JSON.parse(readFileSync(join(root, path), "utf8"));
    return `${dirname(path).split("node_modules/").at(-1)}@${version}`;
  });
  assert.deepEqual(
    installed.filter((one) => !tested.has(one)),
    [`proglog@${VERSION}`],
  );
}

/** Checks the protos in the package, and those that its command has written. */
export async function checkProtos(packageDir: string, writtenDir: string): Promise<void> {
  const files = await protoFiles();
  assert.deepEqual(textsIn(writtenDir), files);
  const ours = Object.entries(files).flatMap(([path, text]) =>
    /^proto\/(?!google\/).*\.proto$/.test(path) ? [[relative("proto", path), text]] : [],
  );
  assert.deepEqual(textsIn(join(packageDir, "proto")), Object.fromEntries(ours));
}

/** The contents of all files below a directory, by their relative paths. */
export function textsIn(dir: string): Record<string, string> {
  const paths = readdirSync(dir, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));
  return Object.fromEntries(paths.map((path) => [relative(dir, path), readFileSync(path, "utf8")]));
}
