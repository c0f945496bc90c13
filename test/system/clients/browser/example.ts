import assert from "node:assert/strict";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { removeDirectory } from "../../../support/child-process/server.ts";
import { runBuildStep } from "../support/test-client.ts";

/** Runs the script of examples/browser in a copy in `dir`, which finds its packages in the checkout. */
export async function generateExampleClient(dir: string): Promise<void> {
  removeDirectory(dir);
  for (const name of ["main.js", "tail.js"]) cpSync(`examples/browser/${name}`, join(dir, name));
  const { scripts, dependencies } = JSON.parse(
    readFileSync("examples/browser/package.json", "utf8"),
  );
  for (const [name, version] of Object.entries(dependencies)) {
    assert.equal(
      JSON.parse(readFileSync(`node_modules/${name}/package.json`, "utf8")).version,
      version,
      name,
    );
  }
  const path = `${resolve("dist")}:${resolve("node_modules/.bin")}:$PATH`;
  await runBuildStep(["sh", "-c", `cd ${dir} && export PATH="${path}" && ${scripts.generate}`]);
}

/** Bundles a script of `dir` as the `bundle.js` that the example's page loads. */
export async function bundleExample(dir: string, entry: string): Promise<void> {
  const flags = ["--target=browser", `--outfile=${join(dir, "bundle.js")}`];
  await runBuildStep(["node_modules/.bin/bun", "build", ...flags, join(dir, entry)]);
}

/** Bundles the README's program instead, for the server at `address`. @param prelude runs before it */
export async function bundleReadme(dir: string, address: string, prelude = ""): Promise<void> {
  const [, code = ""] = /^```js browser\n(.*?)^```/ms.exec(readFileSync("README.md", "utf8")) ?? [];
  writeFileSync(join(dir, "readme.js"), prelude + code.replace("127.0.0.1:8400", address));
  await bundleExample(dir, "readme.js");
}
