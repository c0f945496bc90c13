/**
 * Generates src/gen from the protos and src/console, npm/gen from the sources of the client, and the retry tables of the
 * Python and Go libraries. `--check` fails when the committed files differ, so that nobody ships an outdated contract or client.
 *
 *   node scripts/generate/code.ts            everything
 *   node scripts/generate/code.ts npm/gen    only that one; the retry tables are `reasons`
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { parseArgs } from "node:util";
import { CLIENT_DIR, generateClient } from "./client.ts";
import { consoleModule, decoderModule } from "./console.ts";
import { fieldsModule } from "./fields.ts";
import { protoFilesModule } from "./proto-files.ts";

const SOURCE_DIR = "src/gen";

/** In this order, since the others import from the first. */
const GENERATORS = new Map<string, (isCheck: boolean) => void | Promise<void>>([
  [
    SOURCE_DIR,
    (isCheck) => (isCheck ? check(SOURCE_DIR, generateSources) : generateSources(SOURCE_DIR)),
  ],
  [
    CLIENT_DIR,
    (isCheck) => (isCheck ? check(CLIENT_DIR, generateClient) : generateClient(CLIENT_DIR)),
  ],
  ["reasons", generateReasons],
]);

function filesOf(dir: string): Map<string, string> {
  const names = readdirSync(dir, { recursive: true }).map(String);
  const files = names.filter((name) => /\.[jt]s$/.test(name));
  return new Map(files.sort().map((name) => [name, readFileSync(join(dir, name), "utf8")]));
}

function generateSources(out: string): void {
  const config = readFileSync("buf.gen.yaml", "utf8").replace(`out: ${SOURCE_DIR}`, `out: ${out}`);
  const scratch = mkdtempSync("node_modules/.generate-");
  try {
    const file = join(scratch, "buf.gen.yaml");
    writeFileSync(file, config);
    execFileSync("buf", ["generate", "--template", file], { stdio: "inherit" });
    writeFileSync(join(out, "fields.ts"), fieldsModule());
    writeFileSync(join(out, "proto-files.ts"), protoFilesModule());
    writeFileSync(join(out, "console.ts"), consoleModule());
    writeFileSync(join(out, "console-decoder.ts"), decoderModule());
  } finally {
    rmSync(scratch, { recursive: true });
  }
}

async function generateReasons(isCheck: boolean): Promise<void> {
  // Loaded only now, because it imports src/gen.
  const { goReasons, pythonReasons } = await import("./reasons.ts");
  for (const [file, text] of [
    ["clients/go/reasons_gen.go", goReasons()],
    ["clients/python/src/proglog/_reasons.py", pythonReasons()],
  ] as const) {
    if (!isCheck) {
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(file, text);
    } else if (readFileSync(file, "utf8") !== text) reportOutdated(`${file} is outdated`);
  }
}

function reportOutdated(message: string): void {
  process.stderr.write(`${message}\nRun "npm run generate -- code" and commit the result.\n`);
  process.exitCode = 1;
}

function check(target: string, generate: (out: string) => void): void {
  const out = mkdtempSync("node_modules/.generated-");
  try {
    generate(out);
    const want = filesOf(out);
    const have = filesOf(target);
    const stale = [...new Set([...want.keys(), ...have.keys()])].filter(
      (name) => want.get(name) !== have.get(name),
    );
    if (stale.length > 0) reportOutdated(`${target} is outdated: ${stale.join(", ")}`);
  } finally {
    rmSync(out, { recursive: true, force: true });
  }
}

const { values, positionals } = parseArgs({
  options: { check: { type: "boolean" } },
  allowPositionals: true,
});
for (const target of positionals.length > 0 ? positionals : GENERATORS.keys()) {
  const generate = GENERATORS.get(target);
  if (generate === undefined) {
    throw new Error(`Cannot generate ${target}: write ${[...GENERATORS.keys()].join(" or ")}`);
  }
  await generate(values.check === true);
}
