/** Archives of a release, and what lies beside them: the packages inside, changes, and the Homebrew formula. */
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { zipSync } from "fflate";
import { create } from "tar";
import { CODEC_LIBRARIES } from "../build/codec-sources.ts";
import { BUN_VERSION, revision, VERSION } from "../build/compile.ts";
import { IN_CONSOLE } from "./console-packages.ts";

interface SpdxPackage {
  readonly name: string;
  readonly SPDXID: string;
  readonly versionInfo: string;
  readonly packageFileName?: string;
  readonly licenseDeclared: string;
  readonly [field: string]: unknown;
}

interface SpdxDocument {
  readonly packages: readonly SpdxPackage[];
  readonly relationships: readonly object[];
  readonly [field: string]: unknown;
}

/**
 * Packs a directory with its name.
 * @param out the archive to write: `.tar.gz` or `.zip`
 * @param time of all files, so that the same sources give the same bytes
 * @param gzip true, or a level
 */
export async function writeArchive(
  dir: string,
  out: string,
  { time, gzip = true }: { time: Date; gzip?: true | { level: number } },
): Promise<void> {
  const parent = dirname(dir);
  if (out.endsWith(".tar.gz")) {
    const options = { file: out, cwd: parent, gzip, portable: true, mtime: time };
    await create(options, [basename(dir)]);
    return;
  }
  const entries: Record<string, Uint8Array> = {};
  const files = readdirSync(dir, { recursive: true, withFileTypes: true });
  for (const file of files.filter((entry) => entry.isFile())) {
    const path = join(file.parentPath, file.name);
    entries[path.slice(parent.length + 1).replaceAll("\\", "/")] = readFileSync(path);
  }
  writeFileSync(out, zipSync(entries, { mtime: time }));
}

/** The SBOM, in SPDX: the packages from npm, the runtime, and the libraries that are compiled to WebAssembly. */
export function billOfMaterials(time: Date): SpdxDocument {
  const npm = ["sbom", "--omit=dev", "--sbom-format=spdx"];
  const { packages, relationships, ...rest } = JSON.parse(
    execFileSync("npm", npm, { encoding: "utf8", maxBuffer: 2 ** 26 }),
  ) as SpdxDocument;
  const [product] = packages;
  const added = [spdxPackage("bun", BUN_VERSION, "MIT", `pkg:npm/bun@${BUN_VERSION}`)];
  for (const packageFileName of [
    ...IN_CONSOLE.map((name) => `node_modules/${name}`),
    ...productionPaths(),
  ]) {
    const { name, version, license } = JSON.parse(
      readFileSync(`${packageFileName}/package.json`, "utf8"),
    ) as Readonly<Record<"name" | "version" | "license", string>>;
    const isSame = (one: SpdxPackage) =>
      one.packageFileName === packageFileName || (one.name === name && one.versionInfo === version);
    if (packages.some(isSame) || added.some(isSame)) continue;
    const url = `pkg:npm/${name.replace("@", "%40")}@${version}`;
    added.push({ ...spdxPackage(name, version, license, url), packageFileName });
  }
  const build = readFileSync("src/raft/wasm/BUILD_INFO.txt", "utf8");
  for (const [, name = "", version = ""] of build.matchAll(/^(go|\S+\/\S+) v?(\d\S*)$/gm)) {
    const license = name.startsWith("go.etcd.io/") ? "Apache-2.0" : "BSD-3-Clause";
    const url = name === "go" ? `pkg:generic/go@${version}` : `pkg:golang/${name}@v${version}`;
    added.push(spdxPackage(name, version, license, url));
  }
  for (const { license, name, version } of CODEC_LIBRARIES)
    added.push(spdxPackage(name, version, license, `pkg:generic/${name}@${version}`));
  return {
    ...rest,
    documentNamespace: `http://spdx.org/spdxdocs/proglog-${VERSION}-${revision()}`,
    creationInfo: { created: time.toISOString().replace(".000", ""), creators: ["Tool: npm"] },
    packages: [...packages, ...added],
    relationships: [
      ...relationships,
      ...added.map(({ SPDXID }) => ({
        spdxElementId: product?.SPDXID,
        relatedSpdxElement: SPDXID,
        relationshipType: "CONTAINS",
      })),
    ],
  };
}

/** `npm sbom --omit=dev` also omits those of these packages that a development dependency uses. */
function productionPaths(): string[] {
  const { packages } = JSON.parse(readFileSync("package-lock.json", "utf8")) as {
    readonly packages: Record<string, { dev?: true; optional?: true; devOptional?: true }>;
  };
  return Object.entries(packages).flatMap(([path, { dev, optional, devOptional }]) =>
    path === "" || dev || optional || devOptional ? [] : path,
  );
}

function spdxPackage(name: string, version: string, license: string, url: string): SpdxPackage {
  return {
    name,
    SPDXID: `SPDXRef-Package-${name.replaceAll(/[^a-zA-Z0-9.]/g, ".")}-${version}`,
    versionInfo: version,
    downloadLocation: "NOASSERTION",
    filesAnalyzed: false,
    licenseDeclared: license,
    externalRefs: [
      { referenceCategory: "PACKAGE-MANAGER", referenceType: "purl", referenceLocator: url },
    ],
  };
}

/** The licence texts of the npm packages that the executable contains. */
export function licenceTexts({ packages }: SpdxDocument): string {
  const texts = packages.flatMap(({ name, versionInfo, packageFileName, licenseDeclared }) => {
    if (!packageFileName) return [];
    const text = licenceIn(packageFileName);
    return [`${"-".repeat(78)}\n${name} ${versionInfo}: ${licenseDeclared}\n\n${text.trim()}\n`];
  });
  return texts.join("\n");
}

/** Some packages have their licence only at the end of their README. */
function licenceIn(dir: string): string {
  const read = (name: RegExp) => {
    const file = (existsSync(dir) ? readdirSync(dir) : []).find((entry) => name.test(entry));
    return file === undefined ? undefined : readFileSync(join(dir, file), "utf8");
  };
  return read(/^licen[cs]e/i) ?? read(/^readme/i)?.split(/^#+ licen[cs]e$/im)[1] ?? "";
}

/** The section of this version in the changelog. */
export function changes(): string {
  const sections = readFileSync("CHANGELOG.md", "utf8").split(/^(?=## )/m);
  const section = sections.find((text) => text.split(/\s/, 2)[1] === VERSION);
  if (section === undefined) throw new Error(`CHANGELOG.md has no section "## ${VERSION}"`);
  return section;
}

/**
 * @param url where the release files will be
 * @param sums checksums by the names of files
 */
export function homebrewFormula(url: string, sums: ReadonlyMap<string, string>): string {
  const system = (name: string, ending: string): string => {
    const archives = [
      ["arm", `proglog-${VERSION}-aarch64-${ending}.tar.gz`],
      ["intel", `proglog-${VERSION}-x86_64-${ending}.tar.gz`],
    ] as const;
    const blocks = archives
      .filter(([, file]) => sums.has(file))
      .map(
        ([cpu, file]) =>
          `    on_${cpu} do\n      url "${url}/${file}"\n      sha256 "${sums.get(file)}"\n    end\n`,
      );
    return `  on_${name} do\n${blocks.join("")}  end\n`;
  };
  return `class Proglog < Formula
  desc "Durable, replicated commit log"
  homepage "${url}"
  version "${VERSION}"
  license "Apache-2.0"

${system("macos", "apple-darwin")}
${system("linux", "unknown-linux-gnu")}
  def install
    bin.install "proglog"
    bash_completion.install "completions/proglog.bash" => "proglog"
    zsh_completion.install "completions/proglog.zsh" => "_proglog"
    fish_completion.install "completions/proglog.fish"
    pkgshare.install "api"
  end

  service do
    run [opt_bin/"proglog", "serve", "--data-dir", var/"lib/proglog"]
    keep_alive crashed: true
    log_path var/"log/proglog.log"
    error_log_path var/"log/proglog.log"
  end

  test do
    assert_match version.to_s, shell_output("#{bin}/proglog version")
  end
end
`;
}
