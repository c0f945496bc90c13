/**
 * Makes a release in `dist/release/`: an archive for each platform, Debian packages, the npm packages, the Python wheel,
 * the site, `install.sh`, the container file, the SBOM, the changes, and `SHA256SUMS` of them all. The runtimes are
 * those that npm publishes, of the version in package.json.
 *
 *   npm run release                                for all platforms
 *   npm run release -- linux darwin                for those whose triple contains a word
 *   npm run release -- --url https://HOST/DIRECTORY   with a Homebrew formula that takes the archives from there
 *   npm run release -- --quick                     for tests: of this machine alone, not compressed, and with its
 *                                                  executable as dist/proglog
 */
import { execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  copyFileSync,
  existsSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { basename, join } from "node:path";
import { parseArgs } from "node:util";
import { TARGETS, type Target, VERSION, versionOf } from "../build/compile.ts";
import {
  billOfMaterials,
  changes,
  homebrewFormula,
  licenceTexts,
  writeArchive,
} from "./archives.ts";
import { writeDeb } from "./debian.ts";
import { packTarget } from "./pack-target.ts";

const OUT = "dist/release";
/** One time for all files of an archive, so that the same sources give the same bytes. */
const FILE_TIME = new Date("2026-01-01T00:00:00Z");

const DEBIAN_ARCHITECTURES: ReadonlyMap<string, string> = new Map([
  ["x86_64-unknown-linux-gnu", "amd64"],
  ["aarch64-unknown-linux-gnu", "arm64"],
]);

const { values: options, positionals: words } = parseArgs({
  options: { url: { type: "string" }, quick: { type: "boolean" } },
  allowPositionals: true,
});
const GZIP = options.quick === true ? { level: 0 } : (true as const);
const SBOM = billOfMaterials(FILE_TIME);
const LICENCES = licenceTexts(SBOM);

async function release(target: Target): Promise<void> {
  const packing = { time: FILE_TIME, gzip: GZIP, licences: LICENCES };
  const { dir, executable: outfile } = await packTarget(target, OUT, packing);
  if (options.quick === true && isOfThisMachine(target)) {
    const executable = join("dist", basename(outfile));
    rmSync(executable, { force: true });
    linkSync(outfile, executable);
    versionOf(executable);
  }
  const architecture = DEBIAN_ARCHITECTURES.get(target.triple);
  if (architecture !== undefined) {
    const file = join(OUT, `proglog_${VERSION}_${architecture}.deb`);
    await writeDeb(dir, file, { version: VERSION, architecture, time: FILE_TIME, gzip: GZIP });
  }
  rmSync(dir, { recursive: true });
}

/** Only a quick release may lack the wheel, on a machine without pip. */
function buildWheel(): void {
  if (options.quick === true && spawnSync("python3", ["-c", "import pip"]).status !== 0) return;
  const flags = ["--quiet", "--disable-pip-version-check", "--no-deps", "--wheel-dir", OUT];
  // Nothing is compiled, so an older Python builds the same wheel.
  flags.push("--ignore-requires-python");
  execFileSync("python3", ["-m", "pip", "wheel", ...flags, "./clients/python"], {
    stdio: ["ignore", "ignore", "inherit"],
    env: { ...process.env, SOURCE_DATE_EPOCH: `${FILE_TIME.getTime() / 1_000}` },
  });
  if (!existsSync(join(OUT, `proglog_client-${VERSION}-py3-none-any.whl`))) {
    throw new Error(`The version in clients/python/pyproject.toml must be ${VERSION}`);
  }
}

async function buildSite(): Promise<void> {
  execFileSync("node", ["scripts/site/main.ts"], { stdio: ["ignore", "ignore", "inherit"] });
  await writeArchive("dist/site", join(OUT, `proglog-${VERSION}-site.tar.gz`), { time: FILE_TIME });
}

/** SHA-256 of all files of the release, by their names. */
function checksums(): Map<string, string> {
  const sum = (name: string) =>
    createHash("sha256")
      .update(readFileSync(join(OUT, name)))
      .digest("hex");
  return new Map(
    readdirSync(OUT)
      .toSorted()
      .map((name) => [name, sum(name)]),
  );
}

const isOfThisMachine = ({ bunTarget }: Target) =>
  bunTarget === `bun-${process.platform.replace("win32", "windows")}-${process.arch}`;
const chosen = TARGETS.filter((target) => {
  if (words.length > 0) return words.some((word) => target.triple.includes(word));
  return options.quick !== true || isOfThisMachine(target);
});
if (chosen.length === 0) throw new Error(`No platform is named by ${words.join(" ")}`);
rmSync(OUT, { recursive: true, force: true });
mkdirSync(OUT, { recursive: true });
for (const target of chosen) await release(target);
execFileSync("node", ["scripts/build/npm-package.ts"], { stdio: ["ignore", "ignore", "inherit"] });
copyFileSync(`dist/proglog-${VERSION}.tgz`, join(OUT, `proglog-${VERSION}.tgz`));
execFileSync("node", ["scripts/build-client.js"], { stdio: ["ignore", "ignore", "inherit"] });
copyFileSync(`dist/proglog-client-${VERSION}.tgz`, join(OUT, `proglog-client-${VERSION}.tgz`));
buildWheel();
if (options.quick !== true) await buildSite();
copyFileSync("deploy/install.sh", join(OUT, "install.sh"));
for (const name of ["Containerfile", "compose.yaml", "compose.cluster.yaml"])
  copyFileSync(join("deploy", name), join(OUT, name));
writeFileSync(join(OUT, `proglog-${VERSION}.spdx.json`), `${JSON.stringify(SBOM, undefined, 2)}\n`);
writeFileSync(join(OUT, "CHANGES.md"), changes());
if (options.url !== undefined) {
  writeFileSync(join(OUT, "proglog.rb"), homebrewFormula(options.url, checksums()));
}
const sums = [...checksums()].map(([name, sum]) => `${sum}  ${name}\n`).join("");
writeFileSync(join(OUT, "SHA256SUMS"), sums);
process.stdout.write(sums);
