/**
 * Builds the manual as a static site, and fails if it has a dead link. It first installs the packages of `site/`.
 *
 *   npm run site                        into dist/site, for the root of a host
 *   npm run site -- --base /proglog/    for that path of a host
 */
import { execFileSync } from "node:child_process";
import {
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { dirname, posix } from "node:path";
import { parseArgs } from "node:util";
import { VERSION } from "../build/compile.ts";
import { collectContent } from "./content.ts";
import { deadLinks } from "./dead-links.ts";
import { sidebar } from "./sidebar.ts";

const OUT = "dist/site";
const PAGES = "site/src/content/docs";
const GENERATED = "site/gen";

/** The site contains scripts or styles of these packages. */
const SHIPPED_PACKAGES =
  "{astro,@astrojs/starlight,@expressive-code/core,@mermaid-js/tiny,pagefind}";

function run(program: string, ...args: string[]): void {
  const env = { ...process.env, ASTRO_TELEMETRY_DISABLED: "1" };
  execFileSync(program, args, { cwd: "site", env, stdio: "inherit" });
}

function write(path: string, content: string | Buffer): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
}

function install(): void {
  const lock = readFileSync("site/package-lock.json");
  const installed = "site/node_modules/.installed-lock";
  if (existsSync(installed) && readFileSync(installed).equals(lock)) return;
  run("npm", "ci", "--ignore-scripts");
  write(installed, lock);
}

function writeSources(base: string): void {
  const { pages, files } = collectContent(base);
  files.set("favicon.svg", "site/src/favicon.svg");
  for (const path of globSync(`${SHIPPED_PACKAGES}/LICENSE*`, { cwd: "site/node_modules" })) {
    files.set(`licenses/${path}`, `site/node_modules/${path}`);
  }
  for (const [name, text] of pages) write(`${PAGES}/${name}`, text);
  for (const [name, source] of files)
    cpSync(source, `${GENERATED}/public/${name}`, { recursive: true });
  const settings = { base, version: VERSION, sidebar: sidebar() };
  write(`${GENERATED}/settings.json`, JSON.stringify(settings));
}

const { values } = parseArgs({ options: { base: { type: "string", default: "/" } } });
const base = posix.join("/", values.base, "/");
install();
for (const dir of [OUT, PAGES, GENERATED]) rmSync(dir, { recursive: true, force: true });
writeSources(base);
run(process.execPath, "node_modules/astro/bin/astro.mjs", "build");
cpSync(`${GENERATED}/out`, OUT, { recursive: true });
const dead = deadLinks(OUT, base);
if (dead.length > 0) throw new Error(`The site has dead links:\n${dead.join("\n")}`);
process.stdout.write(`Built ${OUT}\n`);
