/** Builds the archive of one platform. */
import { copyFileSync, mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { COMPLETIONS } from "../../src/cli/commands/completion.ts";
import { protoFiles } from "../../src/cli/commands/proto.ts";
import { compileFor, type Target, VERSION } from "../build/compile.ts";
import { writeArchive } from "./archives.ts";

const DOCUMENTS = ["LICENSE", "NOTICE"] as const;

/** The repository's README assumes a clone, and links to files that an archive lacks. */
const README = "scripts/release/archive-readme.md";

type Packing = Parameters<typeof writeArchive>[2] & { readonly licences: string };

/** Writes the archive into `out`, beside the directory that it contains. @returns the paths of both, and of the executable */
export async function packTarget(target: Target, out: string, packing: Packing) {
  const dir = join(out, `proglog-${VERSION}-${target.triple}`);
  mkdirSync(dir, { recursive: true });
  const executable = compileFor(target, dir);
  await writeCompanions(dir, packing.licences);
  const archive = `${dir}.${target.archive}`;
  await writeArchive(dir, archive, packing);
  return { archive, dir, executable };
}

/** Writes the files beside the executable in every archive. `api/` is what `proglog proto` writes. */
async function writeCompanions(dir: string, licences: string): Promise<void> {
  for (const name of DOCUMENTS) copyFileSync(name, join(dir, name));
  copyFileSync(README, join(dir, "README.md"));
  writeFileSync(join(dir, "LICENSES.txt"), licences);
  mkdirSync(join(dir, "completions"));
  for (const [shell, text] of Object.entries(COMPLETIONS)) {
    writeFileSync(join(dir, "completions", `proglog.${shell}`), text);
  }
  mkdirSync(join(dir, "examples"));
  for (const unit of ["proglog.service", "proglog-relay.service"]) {
    copyFileSync(join("deploy/systemd", unit), join(dir, "examples", unit));
  }
  copyFileSync("deploy/prometheus/alerts.yml", join(dir, "examples/alerts.yml"));
  copyFileSync("deploy/proglog.toml", join(dir, "examples/proglog.toml"));
  for (const [name, text] of Object.entries(await protoFiles())) {
    const file = join(dir, "api", name);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, text);
  }
}
