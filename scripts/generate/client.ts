/** Compiles the client to JavaScript, and the declarations of everything that the package exports. */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, posix, resolve } from "node:path";
import { exportedFiles, IMPORT, importedFile } from "../build/imports.js";
import { withFieldsInlined } from "./fields.ts";

/** Its layout is that of `src/`. */
export const CLIENT_DIR = "npm/gen";

/** The files of {@link CLIENT_DIR} that `exports` of package.json names. */
function entries(): string[] {
  return exportedFiles(JSON.parse(readFileSync("package.json", "utf8")).exports)
    .map((path) => posix.relative(CLIENT_DIR, path))
    .filter((path) => !path.startsWith(".."));
}

function sourceOf(file: string): string {
  return `src/${file.replace(/\.(?:js|d\.ts)$/, ".ts")}`;
}

/** Writes the entries and the files that they import into `out`, and nothing else. */
export function generateClient(out: string): void {
  const scratch = mkdtempSync("node_modules/.client-");
  try {
    const files = new Set(entries());
    const diagnostics = compile([...files].map(sourceOf), scratch);
    const texts = new Map<string, string>();
    // The set grows while it is iterated.
    for (const file of files) {
      if (!existsSync(join(scratch, file))) {
        throw new Error(`Cannot compile ${sourceOf(file)}:\n${diagnostics}`);
      }
      const compiled = withFieldsInlined(readFileSync(join(scratch, file), "utf8"));
      const text = compiled.replaceAll(IMPORT, (_, keyword: string, path: string) => {
        files.add(importedFile(file, path));
        return `${keyword}"${path}.js"`;
      });
      texts.set(file, text);
    }
    rmSync(out, { recursive: true, force: true });
    for (const [file, text] of texts) {
      mkdirSync(dirname(join(out, file)), { recursive: true });
      const notice = `// Generated from ${sourceOf(file)} by "npm run generate -- code". Do not edit.\n`;
      writeFileSync(join(out, file), notice + text);
    }
  } finally {
    rmSync(scratch, { recursive: true });
  }
}

/**
 * Compiles `sources` and all that they import. A file whose declarations cannot be generated is left out, which matters
 * only if the package needs that file.
 * @returns the compiler's diagnostics
 */
function compile(sources: readonly string[], outDir: string): string {
  const config = {
    extends: resolve("tsconfig.json"),
    compilerOptions: {
      noEmit: false,
      // `npm run check` checks the types.
      noCheck: true,
      declaration: true,
      stripInternal: true,
      rewriteRelativeImportExtensions: true,
      newLine: "lf",
      typeRoots: [resolve("node_modules/@types")],
      rootDir: resolve("src"),
      outDir: resolve(outDir),
    },
    files: [...new Set(sources)].map((source) => resolve(source)),
    include: [],
  };
  writeFileSync(join(outDir, "tsconfig.json"), JSON.stringify(config));
  const args = ["-p", outDir, "--singleThreaded"];
  const { error, stdout, stderr } = spawnSync("tsc", args, { encoding: "utf8" });
  if (error !== undefined) throw error;
  return stdout + stderr;
}
