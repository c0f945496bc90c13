/**
 * Finds the test files and reads the runtimes that each one declares on its first line.
 *
 * | first line              | meaning                                                     |
 * | ----------------------- | ----------------------------------------------------------- |
 * | no declaration          | The file runs on Bun, and before a release also on Node.js. |
 * | `// @runtimes bun node` | The file always runs on both.                               |
 * | `// @runtimes bun`      | The file runs only on Bun.                                  |
 * | `// @runtimes node`     | The file runs only on Node.js.                              |
 *
 * `own-process` at the end of the line keeps the file out of the process that the other files of its suite share, as in
 * `// @runtimes bun node own-process`.
 *
 * An empty line must follow the declaration. Otherwise Biome would attach the comment to the first import, and move it
 * when it sorts the imports. CONTRIBUTING.md explains which declaration a test needs.
 */
import { globSync, readFileSync } from "node:fs";

export type Runtime = "bun" | "node";

export interface TestFile {
  /** The path from the root of the repository. */
  readonly path: string;
  /** The runtimes on which the file runs. There is at least one, and Bun comes first. */
  readonly runtimes: readonly [Runtime, ...Runtime[]];
  /** Whether the file must stay out of the process that the other files of its suite share. */
  readonly needsOwnProcess: boolean;
  /** Its subject does not depend on the runtime, so `npm test` uses only the first one. */
  readonly isPortable?: true;
}

type Declaration = Omit<TestFile, "path">;

const DEFAULT: Declaration = {
  runtimes: ["bun", "node"],
  needsOwnProcess: false,
  isPortable: true,
};

const DECLARATIONS = new Map<string, Declaration>([
  ["// @runtimes bun", { runtimes: ["bun"], needsOwnProcess: false }],
  ["// @runtimes node", { runtimes: ["node"], needsOwnProcess: false }],
  ["// @runtimes bun node", { runtimes: ["bun", "node"], needsOwnProcess: false }],
  ["// @runtimes bun own-process", { runtimes: ["bun"], needsOwnProcess: true }],
  ["// @runtimes node own-process", { runtimes: ["node"], needsOwnProcess: true }],
  ["// @runtimes bun node own-process", { runtimes: ["bun", "node"], needsOwnProcess: true }],
]);

/** Matches every comment that is meant as a declaration, so that a misspelled or misplaced one is not ignored. */
const ATTEMPT = /^\s*\/?[/*]+\s*@\s*(?:run|own)/i;

/** Returns all test files under `test/`, sorted by path. */
export function findTestFiles(): TestFile[] {
  return globSync("test/**/*.test.ts", { exclude: ["**/node_modules"] })
    .toSorted()
    .map(readTestFile);
}

export function readTestFile(path: string): TestFile {
  return parseTestFile(path, readFileSync(path, "utf8"));
}

/** @throws if the declaration is malformed or is not on the first line */
export function parseTestFile(path: string, text: string): TestFile {
  const lines = text.split(/\r?\n/);
  const index = lines.findLastIndex((line) => ATTEMPT.test(line));
  if (index < 0) return { path, ...DEFAULT };
  const declaration = DECLARATIONS.get(lines[index] ?? "");
  if (declaration === undefined) {
    const valid = [...DECLARATIONS.keys()].map((line) => `"${line}"`).join(", ");
    throw new Error(
      `${path}:${index + 1}: "${lines[index]}" is not a valid declaration. ` +
        `Use one of ${valid}, or remove the line if the runtime does not matter.`,
    );
  }
  if (index > 0 || lines[1] !== "") {
    throw new Error(
      `${path}:${index + 1}: The declaration must be the first line, and an empty line must follow it.`,
    );
  }
  return { path, ...declaration };
}
