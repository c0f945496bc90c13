/**
 * Generates the messages of the Python library from the protos. It needs python3 with pip, because protoc comes from PyPI.
 * `--check` fails if the committed files differ.
 */
import { execFileSync } from "node:child_process";
import { existsSync, globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { installPython } from "../../test/system/clients/support/python-packages.ts";

const TARGET = "clients/python/src/proglog/_gen";
const PROTOC = resolve("dist/clients/python-protoc");

/**
 * protoc names a module after its proto file, and adds it to the pool of the whole process. Both would clash with a
 * program's own code for these protos, so the modules move into one private package with its own pool.
 */
function privatize(source: string): string {
  return source
    .replaceAll(/^from proglog\.v1 import/gm, "from . import")
    .replace(/^from google\.protobuf import descriptor_pool as .*$/m, "from . import POOL as _POOL")
    .replace("_descriptor_pool.Default()", "_POOL")
    .replace(/(?<=Messages\(DESCRIPTOR, ')[\w.]+\./, "proglog._gen.");
}

function generate(): Map<string, string> {
  const out = mkdtempSync("node_modules/.generate-");
  try {
    const args = ["generate", "--template", "clients/python/buf.gen.yaml", "--output", out];
    const env = { ...process.env, PYTHONPATH: PROTOC };
    execFileSync("node_modules/.bin/buf", args, { stdio: "inherit", env });
    const files = globSync(join(out, "**/*_pb2.*"));
    return new Map(
      files.map((file) => [join(TARGET, basename(file)), privatize(readFileSync(file, "utf8"))]),
    );
  } finally {
    rmSync(out, { recursive: true });
  }
}

const { values } = parseArgs({ options: { check: { type: "boolean" } } });
await installPython(PROTOC, "clients/python/tests/requirements-protoc.txt");
const wanted = generate();
for (const file of new Set([...wanted.keys(), ...globSync(join(TARGET, "*_pb2.*"))])) {
  const text = wanted.get(file);
  if (existsSync(file) && readFileSync(file, "utf8") === text) continue;
  if (values.check) {
    process.stderr.write(`${file} is outdated. Run "npm run generate -- python" and commit it.\n`);
    process.exitCode = 1;
  } else if (text === undefined) rmSync(file);
  else writeFileSync(file, text);
}
