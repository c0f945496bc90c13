/**
 * Makes the npm package `dist/proglog-VERSION.tgz`: JavaScript in a few files, with all that it needs. So nothing else
 * is installed, and a command starts in half the time that hundreds of modules take. Publish this file, never the
 * checkout.
 */
import { execFileSync } from "node:child_process";
import { copyFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { bundle, revision, VERSION } from "./lib-build.ts";

const DIR = "dist/npm";
const DOCUMENTS = ["LICENSE", "NOTICE", "README.md", "CHANGELOG.md"] as const;
const WASM = "raft/wasm/raft.wasm";

rmSync(DIR, { recursive: true, force: true });
// The server finds `npm/` from there, as from the folder of its source.
const program = [
  ...["src/main.ts", "src/server/start-server.ts", "src/server/server-thread.ts"],
  "src/testing/simulate.ts",
];
bundle(program, `${DIR}/lib/bin`);
bundle(["src/api/index.ts", "src/api/outbox.ts", "src/api/worker.ts"], `${DIR}/lib/client`);
mkdirSync(`${DIR}/lib/raft/wasm`, { recursive: true });
copyFileSync(`src/${WASM}`, `${DIR}/lib/${WASM}`);
mkdirSync(`${DIR}/npm`);
for (const name of ["proglog.js", "start-on-bun.js", "launcher.js"]) {
  copyFileSync(`npm/${name}`, `${DIR}/npm/${name}`);
}
writeFileSync(`${DIR}/npm/start.js`, 'import "../lib/bin/main.js";\n');
writeFileSync(`${DIR}/npm/server-thread.js`, 'import "../lib/bin/server-thread.js";\n');
for (const entry of ["index", "outbox", "server", "testing", "worker"]) {
  copyFileSync(`npm/${entry}.d.ts`, `${DIR}/npm/${entry}.d.ts`);
}
for (const name of DOCUMENTS) copyFileSync(name, `${DIR}/${name}`);
writeFileSync(`${DIR}/package.json`, `${JSON.stringify(manifest(), undefined, 2)}\n`);
const file = `dist/proglog-${VERSION}.tgz`;
rmSync(file, { force: true });
execFileSync("npm", ["pack", "--silent", `./${DIR}`, "--pack-destination", "dist"]);
process.stdout.write(`${file}\n`);

/** That of the checkout without what developers need, and with the commit, for `proglog version`. */
function manifest(): object {
  const { scripts, devDependencies, dependencies, allowScripts, files, ...kept } = JSON.parse(
    readFileSync("package.json", "utf8"),
  ) as Record<string, unknown>;
  const exports = {
    ".": { types: "./npm/index.d.ts", default: "./lib/client/index.js" },
    "./worker": { types: "./npm/worker.d.ts", default: "./lib/client/worker.js" },
    "./server": { types: "./npm/server.d.ts", default: "./lib/bin/start-server.js" },
    "./outbox": { types: "./npm/outbox.d.ts", default: "./lib/client/outbox.js" },
    "./testing": { types: "./npm/testing.d.ts", default: "./lib/bin/simulate.js" },
    "./package.json": "./package.json",
  };
  return { ...kept, exports, revision: revision() };
}
