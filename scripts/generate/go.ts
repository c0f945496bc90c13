/**
 * Generates the messages of the Go library with `buf generate`. It needs Go, so it is not part of scripts/generate/code.ts.
 * `--check` fails when the committed files differ.
 *
 * A Go program panics if it links two copies of a proto file or message. The library's copy therefore gets a package and
 * file names of its own, so that an application can also use its own stubs. The wire format does not contain these names.
 */
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { parseArgs } from "node:util";

const MODULE_DIR = "clients/go";
const TARGET = join(MODULE_DIR, "internal/pb");
const PACKAGE = "proglog_go";
const SOURCES = [
  "proto/proglog/v1/record.proto",
  "proto/proglog/v1/log_service.proto",
  "proto/proglog/v1/group_service.proto",
  "proto/proglog/v1/topic_service.proto",
  "proto/proglog/v1/transaction_service.proto",
  "node_modules/google-proto-files/google/rpc/error_details.proto",
];
const SERVICES = ["LogService", "GroupService", "TopicService", "TransactionService"];
const DETAILS = ["ErrorInfo", "RetryInfo"];

/** Comments are left out, since the package is internal and the protos have them. */
function renamed(source: string): string {
  return readFileSync(source, "utf8")
    .replace(/^ *\/\/.*\n/gm, "")
    .replace(/^option .*\n/gm, "")
    .replace(
      /^package .*/m,
      `package ${PACKAGE};\noption go_package = "example.com/proglog/internal/pb";`,
    )
    .replaceAll('import "proglog/v1/', `import "${PACKAGE}/`);
}

function generate(scratch: string): string {
  const input = join(scratch, "proto");
  mkdirSync(join(input, PACKAGE), { recursive: true });
  for (const source of SOURCES) {
    writeFileSync(join(input, PACKAGE, basename(source)), renamed(source));
  }
  const template = {
    version: "v2",
    inputs: [
      { directory: input, types: [...SERVICES, ...DETAILS].map((name) => `${PACKAGE}.${name}`) },
    ],
    plugins: [
      {
        local: ["go", "run", "google.golang.org/protobuf/cmd/protoc-gen-go"],
        out: join(scratch, "out"),
        opt: "paths=source_relative",
        include_imports: true,
      },
    ],
  };
  execFileSync(
    resolve("node_modules/.bin/buf"),
    ["generate", "--template", JSON.stringify(template)],
    {
      cwd: MODULE_DIR,
      stdio: "inherit",
    },
  );
  return join(scratch, "out", PACKAGE);
}

const { values } = parseArgs({ options: { check: { type: "boolean" } } });
const scratch = mkdtempSync(join(tmpdir(), "proglog-go-"));
try {
  const out = generate(scratch);
  if (values.check) {
    const stale = SOURCES.map((source) => basename(source).replace(".proto", ".pb.go")).filter(
      (name) => readFileSync(join(out, name), "utf8") !== readFileSync(join(TARGET, name), "utf8"),
    );
    if (stale.length > 0) {
      process.stderr.write(`${TARGET} is outdated: ${stale.join(", ")}\n`);
      process.stderr.write('Run "npm run generate -- go" and commit the result.\n');
      process.exitCode = 1;
    }
  } else {
    rmSync(TARGET, { recursive: true, force: true });
    cpSync(out, TARGET, { recursive: true });
  }
} finally {
  rmSync(scratch, { recursive: true });
}
