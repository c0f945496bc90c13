/** Builds and reads the archive of one platform. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { unzipSync } from "fflate";
import { extract, list } from "tar";
import type { Target } from "../../../scripts/build/compile.ts";
import { packTarget } from "../../../scripts/release/pack-target.ts";
import { protoFiles } from "../../../src/cli/commands/proto.ts";

/** Builds an archive in `out` as a release does, but without the texts of the dependencies' licences. */
export function buildArchive(target: Target, out: string) {
  return packTarget(target, out, { time: new Date(), gzip: { level: 0 }, licences: "" });
}

function topDirectoryOf(archive: string): string {
  return basename(archive).replace(/\.(zip|tar\.gz)$/, "");
}

function executableOf(archive: string): string {
  return archive.endsWith(".zip") ? "proglog.exe" : "proglog";
}

/** The files that docs/internals/releasing.md promises, sorted. */
export async function expectedFiles(archive: string): Promise<string[]> {
  return [
    ...[executableOf(archive), "LICENSE", "LICENSES.txt", "NOTICE", "README.md"],
    ...["bash", "fish", "zsh"].map((shell) => `completions/proglog.${shell}`),
    ...["examples/alerts.yml", "examples/proglog.toml"],
    ...["examples/proglog.service", "examples/proglog-relay.service"],
    ...Object.keys(await protoFiles()).map((name) => `api/${name}`),
  ]
    .map((name) => `${topDirectoryOf(archive)}/${name}`)
    .sort();
}

/** The files in an archive, sorted. */
export async function filesIn(archive: string): Promise<string[]> {
  const names: string[] = [];
  if (archive.endsWith(".zip")) names.push(...Object.keys(unzipSync(readFileSync(archive))));
  else await list({ file: archive, onEntry: ({ path }) => void names.push(path) });
  return names.filter((name) => !name.endsWith("/")).sort();
}

/** @returns the path of the executable */
export async function unpack(archive: string, cwd: string): Promise<string> {
  if (archive.endsWith(".zip")) {
    for (const [name, bytes] of Object.entries(unzipSync(readFileSync(archive)))) {
      mkdirSync(dirname(join(cwd, name)), { recursive: true });
      writeFileSync(join(cwd, name), bytes);
    }
  } else {
    await extract({ file: archive, cwd });
  }
  return join(cwd, topDirectoryOf(archive), executableOf(archive));
}
