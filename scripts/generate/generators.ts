import type { ProgramName } from "../test/programs.ts";

type Generator = readonly [command: string, output: string, ...needs: ProgramName[]];

/** The generators whose input is in this repository. The first one writes src/gen, which others import. */
export const GENERATORS: Readonly<Record<string, Generator>> = {
  code: ["node scripts/generate/code.ts", "src/gen, npm/gen and the retry tables"],
  openapi: ["node scripts/generate/openapi.ts", "The OpenAPI description", "go"],
  go: ["node scripts/generate/go.ts", "The messages of the Go library", "go"],
  python: ["node scripts/generate/python.ts", "The messages of the Python library", "python"],
  docs: ["node scripts/docs/main.ts", "The reference pages and the dashboard"],
  rust: ["node scripts/generate/rust.ts", "The Rust client of the tests", "cargo", "cc"],
};
