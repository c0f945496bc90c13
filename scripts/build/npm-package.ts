/**
 * Makes the npm package `dist/proglog-VERSION.tgz`: JavaScript in a few files, with all that it needs. Only the optional
 * addon is installed with it, and a command starts in half the time that hundreds of modules take. Publish
 * this file, never the checkout.
 */
import { execFileSync } from "node:child_process";
import { copyFileSync, cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { bundle, revision, VERSION } from "./compile.ts";
import { withOptionalPeers } from "./manifest.js";

const DIR = "dist/npm";
const DOCUMENTS = ["LICENSE", "NOTICE", "README.md", "CHANGELOG.md"] as const;
const CHECKOUT = JSON.parse(readFileSync("package.json", "utf8")) as {
  readonly files: readonly string[];
  readonly [field: string]: unknown;
};
const WASM = "raft/wasm/raft.wasm";

rmSync(DIR, { recursive: true, force: true });
// The server finds `npm/` from there, as from the directory of its source.
const program = [
  ...["src/main.ts", "src/server/start-server.ts", "src/server/server-thread.ts"],
  "src/testing/simulate.ts",
];
bundle(program, `${DIR}/lib/bin`);
mkdirSync(`${DIR}/lib/raft/wasm`, { recursive: true });
copyFileSync(`src/${WASM}`, `${DIR}/lib/${WASM}`);
mkdirSync(`${DIR}/npm`);
for (const name of ["proglog.js", "runtime.js"]) {
  copyFileSync(`npm/${name}`, `${DIR}/npm/${name}`);
}
writeFileSync(`${DIR}/npm/start.js`, 'import "../lib/bin/main.js";\n');
writeFileSync(`${DIR}/npm/server-thread.js`, 'import "../lib/bin/server-thread.js";\n');
writeEntry("server.js", "startServer", "start-server.js");
writeEntry("testing.js", "simulate", "simulate.js");
cpSync("npm/gen", `${DIR}/npm/gen`, { recursive: true });
for (const protos of CHECKOUT.files.filter((path) => path.startsWith("proto/"))) {
  cpSync(protos, `${DIR}/${protos}`, { recursive: true });
}
for (const name of DOCUMENTS) copyFileSync(name, `${DIR}/${name}`);
writeFileSync(`${DIR}/package.json`, `${JSON.stringify(manifest(), undefined, 2)}\n`);
const file = `dist/proglog-${VERSION}.tgz`;
rmSync(file, { force: true });
execFileSync("npm", ["pack", "--silent", `./${DIR}`, "--pack-destination", "dist"]);
process.stdout.write(`${file}\n`);

/** Writes a module that checks the runtime and exports a function of a bundle. */
function writeEntry(file: string, name: string, bundled: string): void {
  const lines = [
    'import { checkRuntime } from "./runtime.js";',
    `export { ${name} } from "../lib/bin/${bundled}";`,
    "checkRuntime();",
  ];
  writeFileSync(`${DIR}/npm/${file}`, `${lines.join("\n")}\n`);
}

/** That of the checkout without what developers need, and with the commit, for `proglog version`. */
function manifest(): object {
  const { scripts, devDependencies, dependencies, allowScripts, files, ...kept } = CHECKOUT;
  // The package has no sources for Bun and Deno to load.
  const exports: unknown = JSON.parse(JSON.stringify(kept["exports"]), (condition, target) =>
    condition === "bun" || condition === "deno" ? undefined : target,
  );
  return { ...withOptionalPeers(kept), exports, revision: revision() };
}
