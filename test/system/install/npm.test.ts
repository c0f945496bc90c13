// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { list } from "tar";
import { VERSION } from "../../../scripts/build/compile.ts";
import { RELEASE } from "./release-directory.ts";

const PACKED_BYTES_MAX = 5_500_000;

test("the npm package is small, and has only what runs and the protos, with the licences of what is in it", async () => {
  const tarball = join(RELEASE, `proglog-${VERSION}.tgz`);
  assert.ok(statSync(tarball).size < PACKED_BYTES_MAX);
  const paths: string[] = [];
  let notice = "";
  await list({
    file: tarball,
    onEntry: async (entry) => {
      paths.push(entry.path.replace(/^package\//, ""));
      if (entry.path.endsWith("/NOTICE")) notice = await entry.text();
    },
  });
  const documents = ["LICENSE", "NOTICE", "README.md", "CHANGELOG.md", "package.json"];
  const others = paths.filter((path) => !documents.includes(path));
  assert.equal(others.length, paths.length - documents.length);
  for (const path of others)
    assert.match(path, /^(lib\/.*\.(js|wasm)|npm\/[\w/-]+\.(js|d\.ts)|proto\/.*\.proto)$/);
  assert.match(
    notice,
    /^The runtime and standard library of Go, in raft\.wasm:\n\nCopyright 2009/m,
  );
});
